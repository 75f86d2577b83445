package exchange

import (
	"fmt"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
)

// reading describes the view that answers a read: how fresh the client wants it, and how
// fresh it is.
type reading struct {
	Level       backend.Consistency
	MinRevision uint64
	MaxStaleMS  uint64
	always      bool // see PrepareReading

	Status      backend.Status // taken before the view, which is therefore at least as fresh
	known       bool           // Status was taken
	stalenessMS uint64
	Revision    uint64
	Viewed      bool // Revision is set
}

// parse reads the three parameters of every read.
func (rd *reading) parse(q *params.Query) error {
	if name, there := q.Get(params.Consistency); there {
		level, known := backend.ParseConsistency(name)
		if !known {
			return problem.Invalid(params.Consistency, "consistency %s: want local, leader or linearizable", problem.Quote(name))
		}
		rd.Level = level
	}
	rd.MinRevision = q.Integer(params.MinRevision, 0, wire.Unknown, 0)
	rd.MaxStaleMS = q.Integer(params.MaxStale, 0, wire.Unknown, wire.Unknown)
	return q.Err()
}

// PrepareReading waits until this node's replica is as fresh as the request
// asks, and refuses it otherwise. With always, the read is served even while too many
// renewals wait, or before the node has caught up.
func (r *Request) PrepareReading(always bool) error {
	if err := r.Reading.parse(&r.Query); err != nil {
		return err
	}
	r.Reading.always = always
	return r.awaitReplica()
}

// Confirm makes the rest of a read linearizable, whatever the request asked for.
func (r *Request) Confirm() error {
	r.Reading.Level, r.Reading.Viewed = backend.Linearizable, false
	return r.awaitReplica()
}

func (r *Request) awaitReplica() error {
	if !r.Reading.always {
		if err := r.service.RefuseWhenCrowded(); err != nil {
			return err
		}
	}
	if r.Reading.Level != backend.Local || r.Reading.MinRevision > 0 {
		tenant := r.Caller.Tenant()
		if err := r.service.Shares.Acquire(tenant, ops.ReadPool, 1); err != nil {
			return err
		}
		defer r.service.Shares.Release(tenant, ops.ReadPool, 1)
	}
	if err := r.service.AwaitConsistency(r.HTTP.Context(), r.Reading.Level); err != nil {
		return err
	}
	if r.Reading.MinRevision > 0 { // do not wait on a node that will refuse anyway
		if status := r.service.Node.Status(); r.needsCaughtUp(&status) {
			return status.CatchUpError()
		}
	}
	if err := r.service.AwaitRevision(r.HTTP.Context(), r.Reading.MinRevision); err != nil {
		return err
	}
	if err := r.CheckStaleness(); err != nil {
		return err
	}
	err := r.service.Access.RecheckCaller(r.Caller)
	r.Refused = err != nil
	return err
}

// The staleness of a healthy node grows to 100 ms, and falls with the leader's next pulse. A read whose
// max_stale_ms lies between leastKeptStaleness and pulsedStaleness waits for that pulse instead of failing.
const (
	leastKeptStaleness = 50  // ms
	pulsedStaleness    = 250 // ms
	pulsePoll          = 5 * time.Millisecond
	pulseWait          = 120 * time.Millisecond
)

func (r *Request) awaitPulse() {
	limit := r.Reading.MaxStaleMS
	if limit < leastKeptStaleness || limit >= pulsedStaleness || r.Reading.Level == backend.Linearizable {
		return
	}
	for range pulseWait / pulsePoll {
		stale := ops.StalenessOf(r.service.Node.Status())
		if stale < limit || stale >= pulsedStaleness || !backoff.Sleep(r.HTTP.Context(), pulsePoll) {
			return
		}
	}
}

// needsCaughtUp tells whether backend.ErrNeverCaughtUp refuses a read. It does not when the route
// always answers, or when a leader vouched for a view whose rules level is high enough.
func (r *Request) needsCaughtUp(status *backend.Status) bool {
	if r.Reading.always {
		return false
	}
	return status.BelowRules || status.NeverCaughtUp && r.Reading.Level == backend.Local
}

// CheckPoll calls CheckQuiet for a long poll without a result: when its wait is over, and
// every wire.BookmarkEvery before that.
func (r *Request) CheckPoll(over bool) error {
	if !over && time.Since(r.Start) < wire.BookmarkEvery {
		return nil
	}
	return r.service.CheckQuiet(r.Reading.MaxStaleMS)
}

// CheckStaleness refuses a read for which the replica is too stale.
func (r *Request) CheckStaleness() error {
	r.awaitPulse()
	rd := &r.Reading
	rd.noteStatus(r.service.Node.Status(), r.Start)
	if r.needsCaughtUp(&rd.Status) {
		return rd.Status.CatchUpError()
	}
	if rd.stalenessMS > rd.MaxStaleMS {
		return fmt.Errorf("%w: the view may be %s old, max_stale_ms is %d", backend.ErrTooStale, ops.StaleText(rd.stalenessMS), rd.MaxStaleMS)
	}
	return nil
}

// noteStatus stores the status of the node from before the view, and computes how stale
// the view may be. A view that a quorum confirmed is not older than the request.
func (rd *reading) noteStatus(status backend.Status, arrived time.Time) {
	rd.Status, rd.known, rd.stalenessMS = status, true, ops.StalenessOf(status)
	if rd.Level == backend.Linearizable {
		rd.stalenessMS = min(rd.stalenessMS, uint64(time.Since(arrived).Milliseconds()))
	}
}

// View calls f with the replica. The revision of the first view of a request is the one
// that the headers of the answer name.
func (r *Request) View(f func(replica *registry.Replica, mono time.Duration)) {
	r.service.Node.View(func(replica *registry.Replica, mono time.Duration) {
		if !r.Reading.Viewed {
			r.SetRevision(replica.Revision())
		}
		f(replica, mono)
	})
}

// DescribeView sets the headers that every read has, refused ones included.
func (r *Request) DescribeView() {
	rd := &r.Reading
	if !rd.known {
		level := rd.Level
		rd.Level = backend.Local // nobody vouched for it
		rd.noteStatus(r.service.Node.Status(), r.Start)
		rd.Level = level
	}
	if !rd.Viewed {
		r.View(func(*registry.Replica, time.Duration) {})
	}
	h := r.Header
	h[wire.HeaderRevision] = []string{strconv.FormatUint(rd.Revision, 10)}
	h[wire.HeaderLeader] = []string{rd.Status.Leader}
	h[wire.HeaderStaleness] = []string{strconv.FormatUint(rd.stalenessMS, 10)}
	h[wire.HeaderConsistency] = []string{rd.Level.String()}
}

// SetRevision sets the revision that the headers of the response name.
func (r *Request) SetRevision(revision uint64) { r.Reading.Revision, r.Reading.Viewed = revision, true }
