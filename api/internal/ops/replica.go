package ops

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// RefuseWhenCrowded returns ErrOverloaded while renewals leave no time for other requests.
func (s *Service) RefuseWhenCrowded() error {
	if s.Node.Overloaded() {
		return fmt.Errorf("%w: too many renewals are waiting", backend.ErrOverloaded)
	}
	return nil
}

// AwaitConsistency waits until the replica is as fresh as level requires.
func (s *Service) AwaitConsistency(ctx context.Context, level backend.Consistency) error {
	if level == backend.Local {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	return s.Node.Await(ctx, level)
}

// AwaitRevision waits for min_revision, at most wire.MaxMinRevWait.
func (s *Service) AwaitRevision(ctx context.Context, revision uint64) error {
	if revision == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wire.MaxMinRevWait)
	defer cancel()
	switch err := s.Node.AwaitRevision(ctx, revision); {
	case err == nil || errors.Is(err, backend.ErrOverloaded):
		return err
	default:
		return fmt.Errorf("%w: this node has not reached revision %d after %v", backend.ErrTooStale, revision, wire.MaxMinRevWait)
	}
}

// AwaitPosition waits for a revision that a client has from an earlier answer: the
// position of a watch or a cursor, or at_revision. A replica that lags behind the leader
// reaches it within moments. When the leader does not know the revision either, it comes
// from another cluster, perhaps from one that had this address before. The error is then
// a [watch.CompactedError], as for a position that is no longer kept. The same holds for a
// revision that the cluster has lost, because its only voter started from an older copy.
func (s *Service) AwaitPosition(ctx context.Context, revision uint64) error {
	if revision == 0 {
		return nil
	}
	if has, _ := s.Revisions(); revision <= has {
		return s.checkPosition(revision)
	}
	ctx, cancel := context.WithTimeout(ctx, wire.MaxMinRevWait)
	defer cancel()
	switch err := s.Node.Await(ctx, backend.Linearizable); {
	case errors.Is(err, backend.ErrOverloaded):
		return err
	case err != nil:
		return fmt.Errorf("%w: this node has not reached revision %d, and no leader can confirm that it exists", backend.ErrTooStale, revision)
	}
	return s.checkPosition(revision)
}

// checkPosition returns a [watch.CompactedError] for a revision that the replica has never had.
func (s *Service) checkPosition(revision uint64) (err error) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if revision > r.Revision() || r.WasSkipped(revision) {
			err = &watch.CompactedError{After: revision, Oldest: r.History().OldestEvent()}
		}
	})
	return err
}

// Revisions returns the replica's revision, and that of the oldest event kept.
func (s *Service) Revisions() (has, oldest uint64) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) { has, oldest = r.Revision(), r.History().OldestEvent() })
	return has, oldest
}

// CheckQuiet returns an error instead of "nothing has happened" when no leader has vouched
// for the replica for a while: the node may be cut off from a cluster that goes on. The
// client then asks another node. When there is no leader anywhere, the client comes back
// and waits here again.
func (s *Service) CheckQuiet(maxStaleMS uint64) error {
	limit := uint64(backend.QuietStalenessMS)
	if maxStaleMS != wire.Unknown {
		limit = max(limit, maxStaleMS)
	}
	if stale := s.StalenessMS(); stale > limit {
		return fmt.Errorf("%w: no leader has confirmed this node's view, which may be %s old; try another node", backend.ErrTooStale, StaleText(stale))
	}
	return nil
}

// StalenessMS returns how stale this node's view may be, wire.Unknown when it cannot tell.
func (s *Service) StalenessMS() uint64 { return StalenessOf(s.Node.Status()) }

// StalenessOf returns the staleness of a status in milliseconds, or wire.Unknown.
func StalenessOf(status backend.Status) uint64 {
	if !status.StalenessKnown {
		return wire.Unknown
	}
	return uint64(max(0, status.Staleness).Milliseconds())
}

// StaleText formats a staleness for an error message.
func StaleText(ms uint64) string {
	if ms == wire.Unknown {
		return "arbitrarily"
	}
	return strconv.FormatUint(ms, 10) + " ms"
}

// EpochEnded reports whether the lease of an epoch has ended. An epoch beyond the
// revision of this replica has not: the replica has yet to apply its grant.
func (s *Service) EpochEnded(epoch uint64) (ended bool) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		_, _, lives := r.Leases().Holder(epoch)
		ended = !lives && epoch <= r.Revision()
	})
	return ended
}

// HolderOf returns the id that holds a live epoch.
func (s *Service) HolderOf(epoch uint64) (id core.Identity, lives bool) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) { id.NS, id.ID, lives = r.Leases().Holder(epoch) })
	return id, lives
}

// EndRecordOf returns the end record of an epoch that has ended, or nil if it is no
// longer kept.
func (s *Service) EndRecordOf(epoch uint64) (certificate *lease.EndRecord) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) {
		if c, ok := r.History().EndRecordOf(epoch); ok {
			certificate = &c
		}
	})
	return certificate
}

// ViewPage calls f with a page as of a revision. When much has happened since, it takes
// several short views of the replica, so that writes do not wait for long. The error is
// a [watch.CompactedError].
func (s *Service) ViewPage(q query.Query, revision uint64, f func(page *query.Page, replica *registry.Replica, mono time.Duration)) (err error) {
	at := query.NewPageAt(q, revision)
	for done := false; !done && err == nil; {
		s.Node.View(func(replica *registry.Replica, mono time.Duration) {
			var page query.Page
			var kept bool
			if page, done, kept = replica.Query().StepAt(at); !kept {
				err = &watch.CompactedError{After: revision, Oldest: replica.History().OldestEvent()}
			} else if done {
				f(&page, replica, mono)
			}
		})
	}
	return err
}

// ShowLive returns a lease with the hints that this node has about it.
func (s *Service) ShowLive(l *lease.Lease, replica *registry.Replica, mono time.Duration) wire.Lease {
	shown := render.Lease(l, replica.Expiry().Remaining(l.Slot, mono), s.RTTs.Of(l.Epoch))
	shown.Flapping = replica.History().Flapping(l.NS, l.ID, replica.ClusterNow(mono))
	return shown
}
