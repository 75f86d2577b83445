package session

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// renewLease begins to renew one lease. It is the hot path: the node calls BeatDone
// with the result, so no goroutine waits.
func (c *session) renewLease(q *call) {
	if !c.admitCall(q, access.OpRenew, q.id) {
		return
	}
	lapsed, err := c.server.AdmitRenewal(c.caller, q.ns, q.id, q.beat.Epoch)
	if err != nil {
		c.sendError(q, err)
		return
	}
	switch token, ok := c.beginCall(*q); {
	case ok && (len(lapsed) > 0 || c.server.Access.MustConfirmRenewal(c.caller)):
		c.renewAfter(lapsed, *q, token)
	case ok:
		c.server.Node.BeatLater(q.ns, q.id, q.beat.Epoch, q.beat.Seq, c.waiterOf(q.beat), token)
	}
}

// waiterOf returns the waiter of a heartbeat, which tells the node whether the heartbeat may wait.
func (c *session) waiterOf(b params.Beat) backend.BeatWaiter {
	switch {
	case b.Background:
		c.choosesWaits = true
		return backend.BackgroundWaiter{BeatWaiter: c}
	case c.caller.HasTicket() && !c.choosesWaits && c.wasIdle():
		return backend.BackgroundWaiter{BeatWaiter: struct{ backend.BeatWaiter }{c}} // hides BeatWaited, which keeps the wait short and unreported
	}
	return c
}

// renewDecoded is renewLease for a heartbeat that scanHeartbeat did not recognize.
func (c *session) renewDecoded(q *call, f *params.Members) {
	q.id = f.LeaseID("id")
	q.beat = f.FrameBeat()
	if err := f.Done(); err != nil {
		c.sendError(q, err)
		return
	}
	c.renewLease(q)
}

// BeatWaited is called by the node, see backend.BackgroundWaiter.
func (c *session) BeatWaited(token uint64, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls.slots[token].waited = d
}

// BeatDone answers a heartbeat. The node calls it, and it must not wait for the node,
// so whatever has to read from the node runs on the writer.
func (c *session) BeatDone(token uint64, r registry.BeatResult, revision uint64, err error) {
	s := c.server
	c.mu.Lock()
	q := c.calls.finish(token, false)
	// After an error the client may renew with the same seq elsewhere, which must prevent a leave on close.
	if err == nil && (r.Code == core.OK || r.Code == core.Duplicate) {
		c.leases.noteSeq(q.beat.Epoch, q.beat.Seq)
	}
	c.mu.Unlock()
	switch {
	case s.CountBeat(q.ns, q.beat, r.Code, err):
		c.answerRenewed(&q, &r, revision)
	case err != nil:
		c.sendError(&q, err)
	default:
		c.refuseBeat(q, r)
	}
}

// refuseBeat answers a heartbeat that was refused. It runs on the writer, because the
// problem needs details from the node.
func (c *session) refuseBeat(q call, r registry.BeatResult) {
	c.runOnWriter(func() { c.sendError(&q, c.server.RefusedBeat(q.ns, q.id, q.beat, r)) })
}

// answerRenewed answers a heartbeat that was accepted. If the session does not own the lease
// yet, it will.
func (c *session) answerRenewed(q *call, r *registry.BeatResult, revision uint64) {
	renewed := render.Renewed(q.id, q.beat.Epoch, q.beat.Seq, r, revision)
	renewed.WaitedMS = q.waited.Milliseconds()
	// The functions are called by name, and not through c.format, so that these two
	// arrays stay on the stack.
	var body, frame [512]byte
	var payload []byte
	var err error
	if c.format == jsonFrames {
		payload, err = appendJSONAnswer(frame[:0], wire.OpOK, q.rid, render.AppendRenewed(body[:0], &renewed))
	} else {
		payload, err = appendCBORAnswer(frame[:0], wire.OpOK, q.rid, render.AppendRenewedCBOR(body[:0], &renewed))
	}
	if err != nil {
		c.fail(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueFrameLocked(c.format.opcode, payload, q.weight)
	if c.leases.byEpoch[q.beat.Epoch] == nil && c.closing == nil {
		epoch, seq, id := q.beat.Epoch, q.beat.Seq, core.Identity{NS: q.ns, ID: q.id}
		c.writerTasks = append(c.writerTasks, func() { c.leases.claim(epoch, seq, id) })
	}
}

// renewLeases renews many leases of one namespace.
func (c *session) renewLeases(ctx context.Context, q *call, f *params.Members) (any, func(), error) {
	beats, options, err := f.FrameBeats()
	if err != nil {
		return nil, nil, err
	}
	batch, results, err := c.server.RenewBatch(ctx, c.caller, q.ns, beats, options)
	if err != nil {
		return nil, nil, err
	}
	return batch, func() { c.leases.claimRenewed(beats, results) }, nil
}
