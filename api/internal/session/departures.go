package session

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/admission"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	// maxDepartures limits the leases that wait for their grace period on one node, for each
	// backend.DefaultSessions. Further ones, like those of a node that stops, end with their TTL.
	maxDepartures = 50_000
	// A leave that cannot be committed, as during an election, is tried again.
	departureAttempts   = 20
	departureRetryAfter = 250 * time.Millisecond
	// maxLeaving limits the leaves in flight, so that they neither fill the queue of commands nor make
	// entries that take long to apply.
	maxLeaving = 128
	// A leave counts for at most leavingFor, so that slow commits do not limit the rate.
	leavingFor = 100 * time.Millisecond
	// crowdSize sessions that close within crowdWindow are a crowd. Until crowdGap after its last session
	// has ended, leaves wait, up to maxCrowdDelay. Otherwise each would be pushed to hundreds of
	// sessions that are about to end.
	crowdSize     = 32
	crowdWindow   = 30 * time.Millisecond
	crowdGap      = 200 * time.Millisecond
	maxCrowdDelay = 2 * time.Second
)

// departures ends leases with leave_on_close_ms after their clients have closed their sessions.
type departures struct {
	maxWaiting int
	ctx        context.Context
	cancel     context.CancelFunc
	running    sync.WaitGroup
	leaving    chan struct{} // has an element for each leave in flight

	mu      sync.Mutex // guards the fields below, and orders running.Go before running.Wait
	waiting int
	closes  int // since window
	window  time.Time
	crowded time.Time // when the latest session of a crowd closed or was admitted
}

func newDepartures(maxWaiting int) *departures {
	d := &departures{maxWaiting: maxWaiting, leaving: make(chan struct{}, maxLeaving)}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

func (d *departures) stop() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.running.Wait()
}

// admitClose returns when a session that its client has closed may be ended.
func (d *departures) admitClose(gate admission.Gate) {
	inCrowd := d.countClose()
	if gate.Wait(); inCrowd {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.crowded = time.Now()
	}
}

func (d *departures) countClose() (inCrowd bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if now.Sub(d.window) > crowdWindow {
		d.window, d.closes = now, 0
	}
	if d.closes++; d.closes >= crowdSize {
		d.crowded = now
	}
	return d.closes >= crowdSize
}

func (d *departures) isCrowded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.crowded) < crowdGap
}

// schedule commits a leave after a delay.
func (d *departures) schedule(s *Server, who access.Caller, leave *registry.LeaveIdle, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil || d.waiting >= d.maxWaiting {
		return
	}
	d.waiting++
	d.running.Go(func() {
		defer problem.LogPanic(s.Log, "ending the lease of a closed session")
		d.commit(s, who, leave, delay)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.waiting--
	})
}

func (d *departures) commit(s *Server, who access.Caller, leave *registry.LeaveIdle, delay time.Duration) {
	for range departureAttempts {
		if !backoff.Sleep(d.ctx, delay) || d.attempt(func(ctx context.Context) error {
			result, err := s.Commit(ctx, leave)
			if err == nil && result.Code == core.OK && hadAddress(result.EndRecord) {
				// A heartbeat is enough to tie another holder's instance to a session.
				s.Access.AuditLease(who, "leave", leave.Leave.NS, leave.Leave.ID, leave.Leave.Epoch, nil)
			}
			return err
		}) == nil {
			return
		}
		delay = departureRetryAfter
	}
}

func hadAddress(end *lease.EndRecord) bool {
	if end == nil {
		return false
	}
	spec, _ := end.Spec()
	return spec.Address != "" || spec.Port != 0
}

// attempt calls commit when it is the turn of a leave that is due.
func (d *departures) attempt(commit func(context.Context) error) error {
	due, release := time.Now(), sync.OnceFunc(func() { <-d.leaving })
	select {
	case d.leaving <- struct{}{}:
		defer release()
	case <-d.ctx.Done():
		return d.ctx.Err()
	}
	for d.isCrowded() && time.Since(due) < maxCrowdDelay {
		if !backoff.Sleep(d.ctx, crowdGap/4) {
			return d.ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(d.ctx, backend.WriteTimeout)
	defer cancel()
	defer time.AfterFunc(leavingFor, release).Stop()
	return commit(ctx)
}

// depart schedules the leaves of a session whose client closed it at that time.
func (c *session) depart(closed time.Time) {
	s := c.server
	for _, leave := range c.leases.idleLeaves() {
		var onClose lease.OnClose
		s.Node.View(func(r *registry.Replica, _ time.Duration) { onClose = r.Leases().OnCloseOf(leave.Leave.Epoch) })
		if onClose.Leaves {
			s.departures.schedule(s, c.caller, leave, time.Until(closed.Add(time.Duration(onClose.GraceMS)*time.Millisecond)))
		}
	}
}

// idleLeaves returns a leave for each lease of the session, with the last seq that the session sent
// for it. The seq of the replica would not do: it may be from another session, which lives on.
func (o *ownedLeases) idleLeaves() (leaves []*registry.LeaveIdle) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()
	for i := range o.session.calls.slots {
		if q := &o.session.calls.slots[i]; q.op == wire.OpHeartbeat {
			o.noteSeq(q.beat.Epoch, q.beat.Seq)
		}
	}
	for epoch, l := range o.byEpoch {
		id := l.bell.ID()
		leaves = append(leaves, &registry.LeaveIdle{Leave: registry.Leave{NS: id.NS, ID: id.ID, Epoch: epoch}, Seq: l.seq})
	}
	return leaves
}

// noteSeq records a heartbeat of the session. The caller holds mu.
func (o *ownedLeases) noteSeq(epoch, seq uint64) {
	if l := o.byEpoch[epoch]; l != nil {
		l.seq = max(l.seq, seq)
	}
}
