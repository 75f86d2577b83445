package session

import (
	"cmp"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/registry/core"
)

// rewind is a request to push a mailbox again from its oldest message. A client sends it when it
// has forgotten the messages behind a failed one. The response separates the old pushes from the new.
type rewind struct {
	call *call
	box  core.Identity
}

// beginRewind leaves a rewind to the writer. The request keeps its weight until it has a response.
func (c *session) beginRewind(q *call, op access.Operation, f *params.Members) {
	if !c.admitCall(q, op, targetID(f, q.op)) {
		return
	}

	box := core.Identity{NS: q.ns, ID: f.LeaseID("id")}
	if err := f.Done(); err != nil {
		c.sendError(q, err)
		return
	}
	c.runOnWriter(func() { c.writer.rewinds = append(c.writer.rewinds, rewind{call: q, box: box}) })
}

// answerRewinds performs the waiting rewinds, unless their responses would pass a message that is in parts.
func (w *writer) answerRewinds() {
	if len(w.long) > 0 {
		return
	}

	for _, r := range w.rewinds {
		w.rewindMailbox(r.box)
		w.sendAnswer(r.call, emptyAnswer{}, nil)
	}
	w.rewinds = nil
}

// rewindMailbox resets the session's place in a mailbox. That includes the place of a lease that
// another session has taken over, because this session may get the lease back.
func (w *writer) rewindMailbox(box core.Identity) {
	epoch := w.leases.readEpoch(box)
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, l := range [...]*heldLease{w.leases.mailboxes[box], w.leases.byEpoch[epoch], w.leases.takenOver[epoch]} {
		if l == nil {
			continue
		}
		l.pushedOffset = 0
		l.redelivered = nil
		l.credit = &pushCredit{left: initialCredit}
		w.leases.markDirty(l)
	}
}

const (
	initialCredit = 32
	creditPerAck  = 2 // so the messages in flight double with each round trip
	// creditPause is how long a mailbox stays without credit. A client does not acknowledge
	// messages that have expired or have no listener.
	creditPause = time.Second
)

// pushCredit limits the pushes of a mailbox after a rewind, like the slow start of TCP. Otherwise
// each failure would cost a push of the whole backlog.
type pushCredit struct {
	left     int       // messages that may be pushed
	refillAt time.Time // when left, if it is still 0, becomes initialCredit
}

// take uses up the credit for one message. If there is none, it returns the time until the refill.
func (c *pushCredit) take(now time.Time) (wait time.Duration) {
	if c.left == 0 {
		if now.Before(c.refillAt) {
			return c.refillAt.Sub(now)
		}
		c.left = initialCredit
	}

	c.left--
	c.refillAt = now.Add(creditPause)
	return 0
}

// takeCredit reports whether one more message of a lease may be pushed. If not, the mailbox is read
// again after an ack, at the refill, or when a nacked message is due in dueMS.
func (w *writer) takeCredit(lease *heldLease, dueMS uint64) bool {
	if lease.credit == nil {
		return true
	}

	w.mu.Lock()
	wait := lease.credit.take(time.Now())
	w.mu.Unlock()
	if wait == 0 {
		return true
	}

	refillMS := uint64(wait.Milliseconds()) + 1
	w.scheduleRedelivery(lease, min(refillMS, cmp.Or(dueMS, refillMS)))
	return false
}

// creditAcks raises the credit of a mailbox that was rewound.
func (o *ownedLeases) creditAcks(box core.Identity, acked int) {
	o.session.mu.Lock()
	defer o.session.mu.Unlock()

	l := o.mailboxes[box]
	if l == nil || l.credit == nil {
		return
	}

	if l.credit.left == 0 {
		o.opened = append(o.opened, l) // the response to the ack wakes the writer
	}
	l.credit.left += creditPerAck * acked
}
