package session

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// renewLease begins to renew one lease. It is the hot path: the node calls finishHeartbeat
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
		c.beginHeartbeat(q, token, c.chooseWait(q.beat))
	}
}

// chooseWait returns whether the node may delay a heartbeat. Only the reader calls it.
func (c *session) chooseWait(b params.Beat) backend.Wait {
	switch {
	case b.Background:
		c.choosesWaits = true
		return backend.ReportedWait
	case c.caller.HasTicket() && !c.choosesWaits && c.wasIdle():
		return backend.UnreportedWait
	}
	return backend.NoWait
}

// beginHeartbeat passes an admitted heartbeat to the node.
func (c *session) beginHeartbeat(q *call, token uint64, wait backend.Wait) {
	renewal := backend.Renewal{NS: q.ns, ID: q.id, Epoch: q.beat.Epoch, Seq: q.beat.Seq, Wait: wait, Token: token}
	c.server.Node.Renew(renewal, c.onRenewed)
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

// finishHeartbeat responds to a heartbeat. The node calls it, and it must not wait for the node,
// so whatever has to read from the node runs on the writer.
func (c *session) finishHeartbeat(result backend.RenewalResult) {
	c.mu.Lock()
	q := c.calls.finish(result.Token, false)
	// After an error the client may renew with the same seq elsewhere, which must prevent a leave on close.
	if result.Accepted() {
		c.leases.noteSeq(q.beat.Epoch, q.beat.Seq)
	}
	c.mu.Unlock()

	c.server.CountBeat(q.ns, q.beat, &result)
	switch {
	case result.Accepted():
		c.sendRenewed(&q, &result)
	case result.Err != nil:
		c.sendError(&q, result.Err)
	default:
		c.refuseBeat(q, result.Beats[0])
	}
}

// refuseBeat responds to a heartbeat that was refused. It runs on the writer, because the
// problem needs details from the node.
func (c *session) refuseBeat(q call, r registry.BeatResult) {
	c.runOnWriter(func() { c.sendError(&q, c.server.RefusedBeat(q.ns, q.id, q.beat, r)) })
}

// sendRenewed responds to a heartbeat that was accepted. If the session does not own the lease
// yet, it will.
func (c *session) sendRenewed(q *call, result *backend.RenewalResult) {
	renewed := render.Renewed(q.id, q.beat.Epoch, q.beat.Seq, &result.Beats[0], result.Revision)
	renewed.WaitedMS = result.Waited.Milliseconds()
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
