package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// reading describes the view that answers a read: how fresh the client wants it, and how
// fresh it is.
type reading struct {
	level       Consistency
	minRevision uint64
	maxStaleMS  uint64

	status      Status // taken before the view, which is therefore at least as fresh
	known       bool   // status was taken
	stalenessMS uint64
	revision    uint64
	viewed      bool // revision is set
}

// parse reads the three parameters of every read.
func (rd *reading) parse(q query) (err error) {
	if name, there := q.get(paramConsistency); there {
		i := slices.Index(consistencyNames[:], name)
		if i < 0 {
			return invalid(paramConsistency, "consistency %s: want local, leader or linearizable", quote(name))
		}
		rd.level = Consistency(i)
	}
	if rd.minRevision, err = q.integer(paramMinRevision, 0, wire.Unknown, 0); err != nil {
		return err
	}
	rd.maxStaleMS, err = q.integer(paramMaxStale, 0, wire.Unknown, wire.Unknown)
	return err
}

// prepareReading waits until this node's replica is as fresh as the request
// asks, and refuses it otherwise.
func (s *Server) prepareReading(r *request) error {
	if err := r.reading.parse(r.query); err != nil {
		return err
	}
	if !r.route.Always {
		if err := s.refuseWhenCrowded(); err != nil {
			return err
		}
	}
	if r.reading.level != Local || r.reading.minRevision > 0 {
		tenant := r.caller.tenant()
		if err := s.shares.Acquire(tenant, readPool, 1); err != nil {
			return err
		}
		defer s.shares.Release(tenant, readPool, 1)
	}
	if err := s.awaitConsistency(r.http.Context(), r.reading.level); err != nil {
		return err
	}
	if r.reading.minRevision > 0 { // do not wait on a node that will refuse anyway
		if status := s.node.Status(); r.needsCaughtUp(&status) {
			return errNeverCaughtUp
		}
	}
	if err := s.awaitRevision(r.http.Context(), r.reading.minRevision); err != nil {
		return err
	}
	if err := s.judgeStaleness(r); err != nil {
		return err
	}
	err := s.recheckCaller(r.caller)
	r.refused = err != nil
	return err
}

// refuseWhenCrowded returns ErrOverloaded while renewals leave no time for other requests.
func (s *Server) refuseWhenCrowded() error {
	if s.node.Crowded() {
		return fmt.Errorf("%w: too many renewals wait", ErrOverloaded)
	}
	return nil
}

// errNeverCaughtUp refuses reads of a replica that has never caught up with a leader: it
// might answer that nobody is alive. Clients then ask another node.
var errNeverCaughtUp = fmt.Errorf("%w: this node has not caught up with a leader yet; ask another", ErrTooStale)

// needsCaughtUp tells whether errNeverCaughtUp refuses a read. It does not when a leader
// vouched for the view, or when the route always answers.
func (r *request) needsCaughtUp(status *Status) bool {
	return status.NeverCaughtUp && r.reading.level == Local && !r.route.Always
}

func (s *Server) awaitConsistency(ctx context.Context, level Consistency) error {
	if level == Local {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	return s.node.Await(ctx, level)
}

// awaitRevision waits for min_revision, at most wire.MaxMinRevWait.
func (s *Server) awaitRevision(ctx context.Context, revision uint64) error {
	if revision == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wire.MaxMinRevWait)
	defer cancel()
	switch err := s.node.AwaitRevision(ctx, revision); {
	case err == nil || errors.Is(err, ErrOverloaded):
		return err
	default:
		return fmt.Errorf("%w: revision %d is not here after %v", ErrTooStale, revision, wire.MaxMinRevWait)
	}
}

// awaitPosition waits for a revision that a client has from an earlier answer: the
// position of a watch or a cursor, or at_revision. A replica that lags behind the leader
// reaches it within moments. When the leader does not know the revision either, it comes
// from another cluster, perhaps from one that had this address before. The error is then
// a [watch.CompactedError], as for a position that is no longer kept.
func (s *Server) awaitPosition(ctx context.Context, revision uint64) error {
	if revision == 0 {
		return nil
	}
	if has, _ := s.revisions(); revision <= has {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wire.MaxMinRevWait)
	defer cancel()
	switch err := s.node.Await(ctx, Linearizable); {
	case errors.Is(err, ErrOverloaded):
		return err
	case err != nil:
		return fmt.Errorf("%w: revision %d is not here, and no leader says whether there is one", ErrTooStale, revision)
	}
	if has, oldest := s.revisions(); revision > has {
		return &watch.CompactedError{After: revision, Oldest: oldest}
	}
	return nil
}

// revisions returns the replica's revision, and that of the oldest event kept.
func (s *Server) revisions() (has, oldest uint64) {
	s.node.View(func(r *registry.Replica, _ time.Duration) { has, oldest = r.Revision(), r.OldestEvent() })
	return has, oldest
}

// quietStalenessMS is how stale this node may be when a watch or a long poll reports that
// nothing has happened. Clients allow more with max_stale_ms.
const quietStalenessMS = 5_000

// judgeQuiet returns an error instead of "nothing has happened" when no leader has vouched
// for the replica for a while: the node may be cut off from a cluster that goes on. The
// client then asks another node. When there is no leader anywhere, the client comes back
// and waits here again.
func (s *Server) judgeQuiet(maxStaleMS uint64) error {
	limit := uint64(quietStalenessMS)
	if maxStaleMS != wire.Unknown {
		limit = max(limit, maxStaleMS)
	}
	if stale := s.stalenessMS(); stale > limit {
		return fmt.Errorf("%w: no leader vouches for this node, whose view may be %s old; ask another", ErrTooStale, staleText(stale))
	}
	return nil
}

// stalenessMS returns how stale this node's view may be, wire.Unknown when it cannot tell.
func (s *Server) stalenessMS() uint64 {
	var rd reading
	rd.noteStatus(s.node.Status(), time.Time{})
	return rd.stalenessMS
}

// judgePoll calls judgeQuiet for a long poll without a result: when its wait is over, and
// every wire.BookmarkEvery before that.
func (s *Server) judgePoll(r *request, over bool) error {
	if !over && time.Since(r.start) < wire.BookmarkEvery {
		return nil
	}
	return s.judgeQuiet(r.reading.maxStaleMS)
}

func (s *Server) judgeStaleness(r *request) error {
	rd := &r.reading
	rd.noteStatus(s.node.Status(), r.start)
	if r.needsCaughtUp(&rd.status) {
		return errNeverCaughtUp
	}
	if rd.stalenessMS > rd.maxStaleMS {
		return fmt.Errorf("%w: the view may be %s old, max_stale_ms is %d", ErrTooStale, staleText(rd.stalenessMS), rd.maxStaleMS)
	}
	return nil
}

func staleText(ms uint64) string {
	if ms == wire.Unknown {
		return "of unknown age, that is arbitrarily"
	}
	return strconv.FormatUint(ms, 10) + " ms"
}

// noteStatus stores the status of the node from before the view, and computes how stale
// the view may be. A view that a quorum confirmed is not older than the request.
func (rd *reading) noteStatus(status Status, arrived time.Time) {
	rd.status, rd.known = status, true
	stale, known := max(0, status.Staleness), status.StalenessKnown
	if rd.level == Linearizable {
		if asked := time.Since(arrived); !known || asked < stale {
			stale, known = asked, true
		}
	}
	rd.stalenessMS = wire.Unknown
	if known {
		rd.stalenessMS = uint64(stale.Milliseconds())
	}
}

// view calls f with the replica. The revision of the first view of a request is the one
// that the headers of the answer name.
func (s *Server) view(r *request, f func(replica *registry.Replica, mono time.Duration)) {
	s.node.View(func(replica *registry.Replica, mono time.Duration) {
		if !r.reading.viewed {
			r.reading.revision, r.reading.viewed = replica.Revision(), true
		}
		f(replica, mono)
	})
}

// describeView sets the headers that every read has, refused ones included.
func (s *Server) describeView(r *request) {
	rd := &r.reading
	if !rd.known {
		level := rd.level
		rd.level = Local // nobody vouched for it
		rd.noteStatus(s.node.Status(), r.start)
		rd.level = level
	}
	if !rd.viewed {
		s.view(r, func(*registry.Replica, time.Duration) {})
	}
	h := r.header
	h[wire.HeaderRevision] = []string{strconv.FormatUint(rd.revision, 10)}
	h[wire.HeaderLeader] = []string{rd.status.Leader}
	h[wire.HeaderStaleness] = []string{strconv.FormatUint(rd.stalenessMS, 10)}
	h[wire.HeaderConsistency] = []string{rd.level.String()}
}
