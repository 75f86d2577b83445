package session

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// mailPageSize is how many messages of one mailbox are read at once.
const mailPageSize = 64

// markNotified marks the mailboxes dirty that have new messages.
func (w *writer) markNotified() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.leases.mailListener.Take() {
		if l := w.leases.mailboxes[id]; l != nil {
			w.leases.markDirty(l)
		}
	}
}

// takeLeaseChangesLocked lets the writer push for the mailboxes that were opened and the leases that
// have ended. The caller holds mu.
func (w *writer) takeLeaseChangesLocked() {
	for _, l := range w.leases.opened {
		w.leases.markDirty(l)
	}
	w.leases.opened = nil

	w.lost = append(w.lost, w.leases.ended...)
	w.leases.ended = nil
}

func (w *writer) hasDirtyMailbox() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.leases.dirty) > 0
}

// nextDirtyMailbox returns the next lease whose mailbox may have messages to push, or
// nil.
func (w *writer) nextDirtyMailbox() *heldLease {
	w.mu.Lock()
	defer w.mu.Unlock()
	leases := &w.leases
	for len(leases.dirty) > 0 {
		l := leases.dirty[0]
		leases.dirty = leases.dirty[1:]
		if l.dirty = false; leases.mailboxes[l.bell.ID()] == l {
			return l
		}
	}
	leases.dirty = nil
	return nil
}

// pushMail appends messages to b while there is room, one page of each mailbox in turn.
func (w *writer) pushMail(b []byte) (_ []byte, count int) {
	for len(b) < maxPushBytes {
		if !w.hasDirtyMailbox() || !w.admitPush() {
			return b, count
		}
		lease := w.nextDirtyMailbox()
		if lease == nil {
			return b, count
		}
		n, all := 0, false
		if b, n, all = w.pushMailbox(b, lease); !all {
			w.mu.Lock()
			w.leases.markDirty(lease)
			w.mu.Unlock()
			if w.postponePush(b); w.reserved.IsEmpty() {
				return b, count + n
			}
		}
		count += n
	}
	w.hasMore = true
	return b, count
}

// pushMailbox appends messages of one mailbox while there is room. It returns all as
// true if no message is left to push, or the rest waits for credit.
func (w *writer) pushMailbox(b []byte, lease *heldLease) (_ []byte, count int, all bool) {
	limit := mailPageSize + len(lease.redelivered)
	page, misses := w.readMailbox(lease, limit)
	b, count = w.pushMisses(b, lease, misses)
	w.scheduleRedelivery(lease, page.DueMS)
	var attempts map[uint64]uint32 // nil unless the page has nacked messages
	var again []mail.Message
	defer func() { w.recordRedelivery(lease.bell.ID(), again) }()
	for i := range page.Messages {
		m := &page.Messages[i]
		if m.Attempts > 0 {
			if attempts == nil {
				attempts = make(map[uint64]uint32, len(lease.redelivered))
			}
			attempts[m.Offset] = lease.redelivered[m.Offset]
		}
		if !lease.needsPush(m) {
			continue
		}
		if len(b) >= maxPushBytes || !w.admitPush() || !w.mayPush(b, int(m.Size)) {
			return b, count, false
		}
		if !w.takeCredit(lease, page.DueMS) {
			return b, count, true
		}
		start, n := len(b), 0
		if b, n = w.pushMessage(b, lease, m); n > 0 {
			b = w.deferIfLong(b, start)
			b = w.countBulk(b, len(b)-start)
			count++
			if m.Attempts > 0 {
				again = append(again, *m)
			}
		}
		lease.recordPush(m, attempts)
	}
	if all = len(page.Messages) < limit; all {
		// The page has everything, so a message that is missing from it was
		// acknowledged, or nacked once more.
		lease.redelivered = attempts
	}
	return b, count, all
}

// readMailbox reads the messages after pushedOffset, and the nacked ones that are due.
func (w *writer) readMailbox(lease *heldLease, limit int) (page mail.Page, misses []mail.Miss) {
	id, status := lease.bell.ID(), w.server.Node.Status()
	w.server.Node.View(func(r *registry.Replica, mono time.Duration) {
		page = ops.PendingMessages(r, mono, status, id, lease.pushedOffset, limit)
		if w.wantsMisses.Load() {
			misses = r.Mail().Misses(id.NS, id.ID, max(lease.epoch, lease.pushedMiss))
		}
	})
	return page, misses
}

func (w *writer) pushMisses(b []byte, lease *heldLease, misses []mail.Miss) ([]byte, int) {
	id := lease.bell.ID()
	for _, m := range misses {
		frame := wire.MissedMessages{Op: wire.OpMissed, To: id.ID, Service: m.Service, Revision: m.Revision}
		if id.NS != wire.DefaultNS {
			frame.NS = id.NS
		}
		b, _ = w.appendPushedFrame(b, frame)
		lease.pushedMiss = m.Revision
	}
	return b, len(misses)
}

// needsPush reports whether a message is new, or was nacked since it was last pushed.
func (l *heldLease) needsPush(m *mail.Message) bool {
	return m.Offset > l.pushedOffset || m.Attempts > l.redelivered[m.Offset]
}

// recordPush records that a message was pushed, and its attempts if it was nacked before.
func (l *heldLease) recordPush(m *mail.Message, attempts map[uint64]uint32) {
	l.pushedOffset = max(l.pushedOffset, m.Offset)
	if m.Attempts == 0 {
		return
	}
	if l.redelivered == nil {
		l.redelivered = make(map[uint64]uint32)
	}
	l.redelivered[m.Offset], attempts[m.Offset] = m.Attempts, m.Attempts
}

// pushMessage appends the frame of a message, unless the message has ended meanwhile.
func (w *writer) pushMessage(b []byte, lease *heldLease, m *mail.Message) ([]byte, int) {
	id := lease.bell.ID()
	message, found, err := w.server.ReadMessage(id, m)
	if err != nil {
		w.fail(err)
		return b, 0
	}
	if !found {
		return b, 0
	}
	pushed := render.PushedMessage{Op: wire.OpMessage, To: id.ID, Message: message, SessionMS: time.Since(w.openedAt).Milliseconds()}
	if id.NS != wire.DefaultNS {
		pushed.NS = id.NS
	}
	w.server.Metrics.Pushed.Inc()
	return w.appendPushedFrame(b, pushed)
}

// scheduleRedelivery sets when the mailbox of a lease is read again because a nacked
// message is due in dueMS milliseconds; 0 means that none is.
func (w *writer) scheduleRedelivery(lease *heldLease, dueMS uint64) {
	if dueMS == 0 {
		delete(w.redeliveries, lease)
		return
	}
	if w.redeliveries == nil {
		w.redeliveries = make(map[*heldLease]time.Time)
	}
	at := time.Now().Add(max(ops.ShortestWait, time.Duration(dueMS)*time.Millisecond))
	w.redeliveries[lease] = at
	if w.redeliverAt.IsZero() || at.Before(w.redeliverAt) {
		w.redeliverAt = at
	}
}

// markDueMailboxes marks the mailboxes dirty in which a nacked message is due, and sets
// redeliverAt for the others.
func (w *writer) markDueMailboxes(now time.Time) {
	w.redeliverAt = time.Time{}
	w.mu.Lock()
	defer w.mu.Unlock()
	for lease, at := range w.redeliveries {
		switch {
		case w.leases.mailboxes[lease.bell.ID()] != lease:
			delete(w.redeliveries, lease)
		case !at.After(now):
			delete(w.redeliveries, lease)
			w.leases.markDirty(lease)
		case w.redeliverAt.IsZero() || at.Before(w.redeliverAt):
			w.redeliverAt = at
		}
	}
}

// pushEndedLeases appends a lost frame for each lease that has ended.
func (w *writer) pushEndedLeases(b []byte) (_ []byte, count int) {
	lost := w.lost
	w.lost = nil
	for i, l := range lost {
		if len(b) >= maxPushBytes && i > 0 {
			lost, w.lost = lost[:i], lost[i:]
			w.hasMore = true
			break
		}
		ended, n := render.Certificate(l.certificate), 0
		if ended != nil && !w.reservePush() { // a loss must not wait
			ended.Tags, ended.Meta = nil, nil
		}
		b, n = w.appendPushedFrame(b, wire.LostLease{Op: wire.OpLost, ID: l.id.ID, Epoch: l.epoch, Certificate: ended})
		count += n
	}
	w.vouchForLost(lost)
	return b, count
}

// goSDKUserAgent is the User-Agent of every release of package clientsdk.
const goSDKUserAgent = "rollcall-go"

// recordRedelivery is Service.RecordRedelivery for messages that are about to be pushed. It waits
// only until the command is queued ahead of the client's ack, because the writer also sends the
// responses to heartbeats.
//
// A push to the Go SDK does not count. The SDK discards it unless an inbox runs, and an inbox
// acknowledges by id, so a program that uses up_to has not seen it.
func (w *writer) recordRedelivery(box core.Identity, messages []mail.Message) {
	if len(messages) == 0 || w.isGoSDK {
		return
	}
	queued := make(chan struct{})
	w.workers.Go(func() {
		resume := sync.OnceFunc(func() { close(queued) })
		defer resume()
		defer problem.LogPanic(w.logger(), "recording a redelivery")
		w.server.RecordRedelivery(context.Background(), w.caller, box, messages, resume)
	})
	<-queued
}
