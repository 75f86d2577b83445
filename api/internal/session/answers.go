package session

import (
	"errors"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// sendCounted queues an answer of any size. It waits for the caller's budget, and takes over what
// hold has.
func (c *session) sendCounted(q *call, body any, hold *budget.Hold) error {
	switch body.(type) {
	case wire.Sent, wire.Grant: // the most frequent ones, and always small
		c.sendAnswer(q, body, nil)
		return nil
	}
	e, err := ops.EncodeBody(c.open, hold, body, c.format.media)
	if err != nil {
		return err
	}
	e.TrimNewline()
	head, err := c.format.appendAnswer(make([]byte, 0, len(e.Head)+answerOverhead), wire.OpOK, q.rid, e.Head)
	if err != nil {
		return err
	}
	isBulk := isRead(q.op) && (e.IsLarge() || len(head) > minWindow)
	if !isBulk && !e.IsLarge() && len(head) < conns.WritePieceSize {
		c.queueAnswer(head, q.weight)
		return nil
	}
	e.Head = head
	size, err := e.Size()
	if err != nil {
		return err
	}
	a := &largeAnswer{body: e, size: size, hold: *hold, isBulk: isBulk}
	*hold = budget.Hold{}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending.large = append(c.pending.large, a)
	c.pending.count++
	c.pending.weight += q.weight
	c.wakeWriter(wakeFrames)
	return nil
}

// answerOverhead is what op and a usual rid add to an answer, in bytes.
const answerOverhead = len(`{"op":"error","rid":4294967295,`)

// refuseAnswer ends a request whose answer could not be queued. A refusal would say that a write had no
// effect, so the session closes instead.
func (c *session) refuseAnswer(q *call, err error) {
	_, overBudget := errors.AsType[*problem.RateLimitError](err)
	if overBudget = overBudget || errors.Is(err, backend.ErrOverloaded); !overBudget || isRead(q.op) {
		c.sendError(q, err)
		return
	}
	if c.open.Err() == nil {
		c.server.Metrics.SlowSessions.Inc()
		c.closeWith(overBudgetReason)
	}
}

var overBudgetReason = &closeReason{code: websocket.CloseTryAgainLater, text: "this caller has too many bytes in flight"}

// writeLarge writes the frame of a large answer.
func (w *writer) writeLarge(a *largeAnswer) error {
	defer a.hold.Release()
	write := func(b []byte) error { return a.hold.Write(w, b) }
	if err := write(appendFrameHead(nil, w.format.opcode, a.size)); err != nil {
		return err
	}
	if err := write(a.body.Head); err != nil {
		return err
	}
	err := a.body.WriteRest(write)
	a.body.Head = nil
	return err
}

// Write writes to the client, which has to keep reading.
func (w *writer) Write(b []byte) (int, error) {
	return len(b), conns.WritePieces(b, w.setWriteDeadline, w.conn.Write)
}
