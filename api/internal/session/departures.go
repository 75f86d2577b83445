package session

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const (
	// maxDepartures limits the leases that wait for their grace period on one node, for each
	// backend.DefaultSessions. Further ones, like those of a node that stops, end with their TTL.
	maxDepartures = 50_000
	// A leave that cannot be committed, as during an election, is tried again.
	departureAttempts   = 20
	departureRetryAfter = 250 * time.Millisecond
)

// departures ends leases with leave_on_close_ms after their clients have closed their sessions.
type departures struct {
	maxWaiting int
	ctx        context.Context
	cancel     context.CancelFunc
	running    sync.WaitGroup

	mu      sync.Mutex // guards the field below, and orders running.Go before running.Wait
	waiting int
}

func newDepartures(maxWaiting int) *departures {
	d := &departures{maxWaiting: maxWaiting}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

func (d *departures) stop() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.running.Wait()
}

// schedule commits a leave after a delay.
func (d *departures) schedule(s *Server, leave *registry.LeaveIdle, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil || d.waiting >= d.maxWaiting {
		return
	}
	d.waiting++
	d.running.Go(func() {
		defer problem.LogPanic(s.Log, "ending the lease of a closed session")
		d.commit(s, leave, delay)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.waiting--
	})
}

func (d *departures) commit(s *Server, leave *registry.LeaveIdle, delay time.Duration) {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for range departureAttempts {
		select {
		case <-d.ctx.Done():
			return
		case <-timer.C:
		}
		ctx, cancel := context.WithTimeout(d.ctx, backend.WriteTimeout)
		_, err := s.Commit(ctx, leave)
		cancel()
		if err == nil {
			return
		}
		timer.Reset(departureRetryAfter)
	}
}

// depart schedules the leaves of a session whose client closed it at that time.
func (c *session) depart(closed time.Time) {
	s := c.server
	for _, leave := range c.leases.idleLeaves() {
		var onClose registry.OnClose
		s.Node.View(func(r *registry.Replica, _ time.Duration) { onClose = r.OnCloseOf(leave.Leave.Epoch) })
		if onClose.Leaves {
			s.departures.schedule(s, leave, time.Until(closed.Add(time.Duration(onClose.GraceMS)*time.Millisecond)))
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
