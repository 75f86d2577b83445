package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

const (
	// ownRestoreWithin is how long this node may take to apply a restore that is
	// committed.
	ownRestoreWithin = 5 * time.Minute
	// doubtWithin is the same for a restore that may not be committed.
	doubtWithin = time.Minute
	// askQuorumWithin is how long a quorum may take to confirm the present state.
	askQuorumWithin = 2 * time.Second
)

// Restore reads a backup, checks all of it, and then makes it the state of the
// cluster. It returns when this node has it.
func (m *Manager) Restore(ctx context.Context, r io.Reader, force bool) (wire.Restored, error) {
	own := m.cfg.Dir.Identity().ClusterID
	if own == "" || m.cfg.Node.Status().Leader == "" {
		return wire.Restored{}, notRestoredError("no leader is known")
	}
	u, err := m.cfg.Store.Upload(r)
	if err != nil {
		return wire.Restored{}, uploadError(err)
	}
	defer u.Close() //nolint:errcheck // it removes a temporary file
	if err := m.checkSpace(ctx, uint64(u.Info.Bytes)); err != nil {
		return wire.Restored{}, uploadError(err)
	}
	if u.Info.ClusterID != own && !force {
		// Once before all is sent, and once after: leases may be granted meanwhile.
		u.BeforeCommit = func(ctx context.Context) error { return m.refuseForeign(ctx, u.Info.ClusterID, own) }
		if err := u.BeforeCommit(ctx); err != nil {
			return wire.Restored{}, err
		}
	}
	m.cfg.Logger.Warn("a backup is being restored", "cluster_id", u.Info.ClusterID, "made", u.Info.Made, "revision", u.Info.Revision)
	revision, err := m.sendBackup(ctx, u, own)
	if err != nil {
		m.cfg.Logger.Warn("the backup was not restored", "error", err)
		return wire.Restored{}, err
	}
	m.cfg.Logger.Warn("the backup was restored", "revision", revision)
	return wire.Restored{ClusterID: own, Revision: revision, Backup: backup.Describe(u.Info)}, nil
}

// checkSpace returns raftstore.ErrNoRoom if a voter lacks the space for a backup.
func (m *Manager) checkSpace(ctx context.Context, bytes uint64) error {
	if link := m.cfg.Uplink.Link(); link != nil { // in a new cluster, the last response may lack nodes
		ctx, cancel := context.WithTimeout(ctx, askQuorumWithin)
		defer cancel()
		m.cfg.Space.ReportOnce(ctx, link)
	}
	return m.cfg.Space.CheckRestore(bytes)
}

// refuseForeign refuses a backup of another cluster unless this cluster is empty. It asks
// a quorum, since this replica may lag.
func (m *Manager) refuseForeign(ctx context.Context, backup, own string) error {
	ctx, cancel := context.WithTimeout(ctx, askQuorumWithin)
	defer cancel()
	switch err := m.cfg.Node.Await(ctx, api.Linearizable); {
	case errors.Is(err, api.ErrOverloaded):
		return err
	case err != nil:
		return notRestoredError(err.Error())
	}
	var revision uint64
	unchanged := false
	m.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { revision, unchanged = r.Revision(), r.Unchanged() })
	if !unchanged {
		return foreignBackupError(backup, own, revision)
	}
	return nil
}

// sendBackup proposes a backup piece by piece and waits until this replica has restored
// it.
func (m *Manager) sendBackup(ctx context.Context, u *raftstore.Upload, own string) (revision uint64, err error) {
	r, err := u.Send(ctx, own, m.proposePiece)
	patience := ownRestoreWithin
	switch {
	case errors.Is(err, raftstore.ErrIndeterminate):
		patience = doubtWithin
	case isProblem(err):
		return 0, err
	case err != nil:
		return 0, notRestoredError(err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	revision, _, lost := m.cfg.Store.AwaitRestore(ctx, r)
	if lost != nil {
		return 0, fmt.Errorf("%w: %w", api.ErrNoLeader, errors.Join(err, lost))
	}
	return revision, nil
}

// notRestoredError is returned if nothing was changed and the same request may succeed
// later.
func notRestoredError(why string) error {
	return wire.NewProblem(wire.CodeNoLeader, "the backup was not restored, and nothing was changed: "+why)
}

// foreignBackupError refuses a backup of another cluster. A second attempt gets it, too,
// if the first one succeeded and its response was lost.
func foreignBackupError(backup, own string, revision uint64) error {
	p := wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf(
		"the backup is of cluster %q, but this is cluster %q, which has changes up to revision %d, possibly from an earlier restore of this backup; nothing was changed. "+
			"To discard those changes, restore with force=true (rollcall cluster restore --force)", backup, own, revision))
	p.Field = "force"
	return p
}

// uploadError maps errors of an upload to those of the API. Errors of the request's body
// stay as they are.
func uploadError(err error) error {
	switch {
	case errors.Is(err, raftstore.ErrTooLarge):
		p := wire.NewProblem(wire.CodeTooLarge, err.Error())
		p.LimitBytes = raftstore.MaxBackup
		return p
	case errors.Is(err, raftstore.ErrBackup), errors.Is(err, raftstore.ErrNoMemory):
		p := wire.NewProblem(wire.CodeInvalidRequest, err.Error()+"; nothing was changed")
		p.Field = "body"
		return p
	case errors.Is(err, raftstore.ErrNoRoom):
		return fmt.Errorf("%w: %w; nothing was changed", api.ErrOverloaded, err)
	}
	return err
}

// isProblem says that an error is one of the API already.
func isProblem(err error) bool {
	_, is := errors.AsType[*wire.Problem](err)
	return is
}
