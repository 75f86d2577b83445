package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// askPiece is the question by which a follower has the leader propose a piece of a backup.
const askPiece = "piece"

const (
	// ownRestoreWithin is how long this node may take to apply a restore that is
	// committed.
	ownRestoreWithin = 5 * time.Minute
	// doubtWithin is the same for a restore that may not be committed.
	doubtWithin = time.Minute
	// askQuorumWithin is how long a quorum may take to confirm the present state.
	askQuorumWithin = 2 * time.Second
)

// Backup returns a copy of this node's replica.
func (n *Node) Backup() (api.Backup, error) {
	b, err := n.copyReplica()
	if err != nil {
		return api.Backup{}, fmt.Errorf("%w: %w", api.ErrOverloaded, err)
	}
	return api.Backup{ReadCloser: b, Info: DescribeBackup(b.Info)}, nil
}

// copyReplica makes one copy at a time. A scheduled and a requested backup would otherwise
// both count on the same free space.
func (n *Node) copyReplica() (*raftstore.Backup, error) {
	n.copying <- struct{}{}
	defer func() { <-n.copying }()
	return n.store.Backup()
}

// DescribeBackup returns the header of a backup as the API shows it.
func DescribeBackup(b raftstore.BackupInfo) wire.Backup {
	return wire.Backup{
		ClusterID: b.ClusterID, Node: b.Node, MadeAt: wire.Time(b.Made.UnixMilli()),
		Revision: b.Revision, Leases: b.Leases, Messages: b.Messages, Bytes: b.Bytes,
	}
}

// Restore reads a backup, checks all of it, and then makes it the state of the
// cluster. It returns when this node has it.
func (n *Node) Restore(ctx context.Context, backup io.Reader, force bool) (wire.Restored, error) {
	own := n.dir.Identity().ClusterID
	if s := n.raftStatus.Load(); own == "" || s == nil || s.leader == "" {
		return wire.Restored{}, notRestoredError("no leader is known")
	}
	u, err := n.store.Upload(backup)
	if err != nil {
		return wire.Restored{}, uploadError(err)
	}
	defer u.Close() //nolint:errcheck // it removes a temporary file
	if err := n.checkRestoreSpace(ctx, uint64(u.Info.Bytes)); err != nil {
		return wire.Restored{}, uploadError(err)
	}
	if u.Info.ClusterID != own && !force {
		// Once before all is sent, and once after: leases may be granted meanwhile.
		u.BeforeCommit = func(ctx context.Context) error { return n.refuseForeign(ctx, u.Info.ClusterID, own) }
		if err := u.BeforeCommit(ctx); err != nil {
			return wire.Restored{}, err
		}
	}
	n.log.Warn("a backup is being restored", "cluster_id", u.Info.ClusterID, "made", u.Info.Made, "revision", u.Info.Revision)
	revision, err := n.sendBackup(ctx, u, own)
	if err != nil {
		n.log.Warn("the backup was not restored", "error", err)
		return wire.Restored{}, err
	}
	n.log.Warn("the backup was restored", "revision", revision)
	return wire.Restored{ClusterID: own, Revision: revision, Backup: DescribeBackup(u.Info)}, nil
}

// refuseForeign refuses a backup of another cluster unless this cluster is empty. It asks
// a quorum, since this replica may lag.
func (n *Node) refuseForeign(ctx context.Context, backup, own string) error {
	ctx, cancel := context.WithTimeout(ctx, askQuorumWithin)
	defer cancel()
	switch err := n.Await(ctx, api.Linearizable); {
	case errors.Is(err, api.ErrOverloaded):
		return err
	case err != nil:
		return notRestoredError(err.Error())
	}
	var revision uint64
	unchanged := false
	n.View(func(r *registry.Replica, _ time.Duration) { revision, unchanged = r.Revision(), r.Unchanged() })
	if !unchanged {
		return foreignBackupError(backup, own, revision)
	}
	return nil
}

// sendBackup proposes a backup piece by piece and waits until this replica has restored
// it.
func (n *Node) sendBackup(ctx context.Context, u *raftstore.Upload, own string) (revision uint64, err error) {
	r, err := u.Send(ctx, own, n.proposePiece)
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
	revision, _, lost := n.store.AwaitRestore(ctx, r)
	if lost != nil {
		return 0, fmt.Errorf("%w: %w", api.ErrNoLeader, errors.Join(err, lost))
	}
	return revision, nil
}

// proposePiece proposes a piece of a backup, here or on the leader.
func (n *Node) proposePiece(ctx context.Context, piece []byte) (registry.Outcome, error) {
	if n.store.IsLeader() {
		return n.proposeOwnPiece(ctx, piece)
	}
	link := n.link.Load()
	if link == nil {
		return registry.Outcome{}, fmt.Errorf("%w: this node has no connection to the leader", raftstore.ErrNotLeader)
	}
	var a pieceAnswer
	switch err := link.Ask(ctx, askPiece, piece, &a); {
	case errors.Is(err, collector.ErrNotSent), errors.Is(err, collector.ErrOverloaded):
		return registry.Outcome{}, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	case err != nil:
		return registry.Outcome{}, fmt.Errorf("%w: %w", raftstore.ErrIndeterminate, err)
	}
	return a.outcome()
}

// proposeOwnPiece proposes a piece on this node, the leader. After ErrIndeterminate it may
// still be committed.
func (n *Node) proposeOwnPiece(ctx context.Context, piece []byte) (registry.Outcome, error) {
	if n.serving.Load() == 0 {
		return registry.Outcome{}, fmt.Errorf("%w: %s is not serving as leader", raftstore.ErrNotLeader, n.cfg.NodeID)
	}
	p := n.store.ProposePiece(piece)
	select {
	case <-p.Done():
		return p.Wait()
	case <-n.stopping:
	case <-ctx.Done():
	}
	return registry.Outcome{}, fmt.Errorf("%w: the piece was not applied in time", raftstore.ErrIndeterminate)
}

// pieceAnswer is the leader's answer to a piece.
type pieceAnswer struct {
	Index, Revision uint64
	Failure         pieceFailure
	Detail          string
}

type pieceFailure string

// Why a piece was not applied.
const (
	pieceApplied   pieceFailure = ""
	pieceNotLeader pieceFailure = "not_leader"
	pieceRefused   pieceFailure = "refused"
	pieceInDoubt   pieceFailure = "in_doubt"
)

func (n *Node) answerPiece(ctx context.Context, body []byte) (pieceAnswer, error) {
	var piece []byte
	if err := json.Unmarshal(body, &piece); err != nil {
		return pieceAnswer{}, fmt.Errorf("malformed piece of a backup: %w", err)
	}
	out, err := n.proposeOwnPiece(ctx, piece)
	a := pieceAnswer{Index: out.Index, Revision: out.Revision}
	refused, isRefused := errors.AsType[*raftstore.RefusedError](err)
	switch {
	case err == nil:
		return a, nil
	case isRefused:
		a.Failure, a.Detail = pieceRefused, refused.Reason
	case errors.Is(err, raftstore.ErrNotLeader):
		a.Failure, a.Detail = pieceNotLeader, err.Error()
	default:
		a.Failure, a.Detail = pieceInDoubt, err.Error()
	}
	return a, nil
}

func (a pieceAnswer) outcome() (registry.Outcome, error) {
	switch a.Failure {
	case pieceApplied:
		return registry.Outcome{Index: a.Index, Revision: a.Revision}, nil
	case pieceRefused:
		return registry.Outcome{}, &raftstore.RefusedError{Reason: a.Detail}
	case pieceNotLeader:
		return registry.Outcome{}, fmt.Errorf("%w: the leader says: %s", raftstore.ErrNotLeader, a.Detail)
	}
	return registry.Outcome{}, fmt.Errorf("%w: the leader says: %s", raftstore.ErrIndeterminate, a.Detail)
}

// notRestoredError is returned if nothing was changed and the same request may succeed
// later.
func notRestoredError(why string) error {
	return wire.NewProblem(wire.CodeNoLeader, "the backup was not restored, and nothing was changed: "+why)
}

// foreignBackupError refuses a backup of another cluster. A second attempt gets it, too,
// if the first one succeeded and its answer was lost.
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
	case errors.Is(err, raftstore.ErrBackup):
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

// ErrNotRecovered is returned if a recovery is refused, because it is not needed or
// because this node cannot do it. Nothing was changed.
var ErrNotRecovered = errors.New("not recovered")

// probeWithin is how long another voter has to answer.
const probeWithin = 3 * time.Second

// methodProbe is the name of a call that no node has. A node that says so is alive.
const methodProbe = "probe"

// Recovery is a stopped node that may become the only voter of a new cluster, because
// the majority of its old one is lost.
type Recovery struct {
	*raftstore.Recovery
	Votes   bool     // false for a spare or an edge
	Voters  []string // node ids of all voters, including this one if it votes
	Answers []string // node ids of the other voters that answered
}

// OpenRecovery reads the data directory of a stopped node and asks the other voters
// whether they are alive; a nil network means TCP. It returns ErrNotRecovered if a
// recovery is not needed or would be dangerous; other errors are those of
// raftstore.OpenRecovery. The caller must close the Recovery.
func OpenRecovery(ctx context.Context, dataDir string, network peer.Network) (*Recovery, error) {
	stored, err := raftstore.OpenRecovery(dataDir)
	if err != nil {
		return nil, err
	}
	r := &Recovery{Recovery: stored}
	if err := r.checkNeeded(ctx, network); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// checkNeeded returns ErrNotRecovered unless this node is a member whose cluster has
// lost its majority, or the only voter and unable to start. A node that finds itself in its own
// Raft configuration has the cluster's state at least up to the entry that added it.
func (r *Recovery) checkNeeded(ctx context.Context, network peer.Network) error {
	own := r.Info().ServerID()
	member := false
	var others []raftstore.Server
	for _, s := range r.Servers() {
		member = member || s.ID == own
		if !s.Voter {
			continue
		}
		r.Voters = append(r.Voters, nodeOf(s.ID))
		r.Votes = r.Votes || s.ID == own
		if s.ID != own {
			others = append(others, s)
		}
	}
	switch {
	case !member:
		return fmt.Errorf("%w: %s has not received the state of its cluster, or was removed from it; recover another node, or restore a backup in a new cluster", ErrNotRecovered, nodeOf(own))
	case len(others) == 0 && r.SnapshotDamaged():
		return nil
	case len(others) == 0:
		return fmt.Errorf("%w: %s is the only voter already; just start it", ErrNotRecovered, nodeOf(own))
	}
	if err := r.probeVoters(ctx, network, others); err != nil {
		return err
	}
	switch majority := len(r.Voters)/2 + 1; {
	case !r.Votes && len(r.Answers) >= majority:
		return fmt.Errorf("%w: these voters respond: %s; they are a majority of %s: start this node as usual, and nothing is lost",
			ErrNotRecovered, strings.Join(r.Answers, ", "), strings.Join(r.Voters, ", "))
	case r.Votes && len(r.Answers)+1 >= majority:
		return fmt.Errorf("%w: these voters respond: %s; with %s they are a majority of %s: start this node as usual, and nothing is lost",
			ErrNotRecovered, strings.Join(r.Answers, ", "), nodeOf(own), strings.Join(r.Voters, ", "))
	}
	return nil
}

// probeVoters finds out which of the other voters are alive.
func (r *Recovery) probeVoters(ctx context.Context, network peer.Network, others []raftstore.Server) error {
	id := peer.Identity(r.Info().Identity)
	port, err := peer.Open(peer.Config{
		Network: network, Addr: "127.0.0.1:0", Identity: func() peer.Identity { return id },
		Rules: func() peer.Rules { return peer.Rules{Knows: registry.LatestRules} },
	})
	if err != nil {
		return fmt.Errorf("open a port to ask the other voters: %w", err)
	}
	defer port.Close() //nolint:errcheck // the port accepted no connection
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	var asking sync.WaitGroup
	answers := make([]bool, len(others))
	for i, s := range others {
		asking.Go(func() {
			err := port.Call(ctx, s.Addr, s.ID, methodProbe, nil, nil)
			// A secured voter refuses this probe, which has no secret, and names itself.
			refusal, refused := errors.AsType[*peer.RefusedError](err)
			answers[i] = err == nil || errors.As(err, new(*peer.RemoteError)) ||
				refused && refusal.By.ServerID() == s.ID && refusal.By.ClusterID == id.ClusterID
		})
	}
	asking.Wait()
	for i, s := range others {
		if answers[i] {
			r.Answers = append(r.Answers, nodeOf(s.ID))
		}
	}
	slices.Sort(r.Answers)
	return nil
}
