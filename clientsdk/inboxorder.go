package clientsdk

import (
	"context"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// This file keeps the order of an inbox with one worker when a message fails.
//
// The cluster hides the later messages once it has the nack. But the inbox may have fetched some
// ahead, and more may be on their way. So it halts: the worker forgets every message that it gets,
// until the nack is committed. Then the reader requests the forgotten messages again, from a node
// that has the nack.

// orderState says how far an inbox has recovered from a failure. inbox.mu guards it.
type orderState struct {
	// halted is true from a failure until the inbox holds no message any more. Only the reader
	// clears it, between two pages, so no page that is older than the nack reaches the handler.
	halted bool

	// failed is the offset of the message that holds back the later ones, or 0. A push does not say
	// whether it is older than the nack, so later messages are requested while failed is set.
	failed uint64
}

// keepsOrder reports whether later messages must wait if m fails.
func (b *inbox) keepsOrder(m *wire.Message) bool {
	return m.Ordered && b.config.Workers == 1
}

// haltAt lets no later message pass m. The caller holds the lock.
func (b *inbox) haltAt(m *wire.Message) {
	b.order = orderState{halted: true, failed: m.Offset}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(queued wire.Message) bool { return b.order.holdsBack(&queued) })
	b.interruptReader()
}

// holdsBack reports whether m is behind the failed message.
func (o *orderState) holdsBack(m *wire.Message) bool {
	return o.failed != 0 && m.Offset > o.failed
}

// noteFinished records that the handler is done with m for good. If that is a later message than the
// failed one, the failed one has ended in another way, for example by an operator's command.
func (o *orderState) noteFinished(m *wire.Message) {
	if m.Offset >= o.failed {
		o.failed = 0
	}
}

// forgetIfHalted reports whether the inbox is halted, and then has m read again later.
func (b *inbox) forgetIfHalted(m *wire.Message) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.order.halted {
		b.forget(m)
	}
	return b.order.halted
}

// readAgainFrom forgets m and all that was fetched after it.
func (b *inbox) readAgainFrom(m *wire.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.haltAt(m)
	b.forget(m)
}

// forget drops a message that the inbox holds, and has it read again. The caller holds the lock.
func (b *inbox) forget(m *wire.Message) {
	delete(b.busy, m.ID)
	b.requestReread(m.Offset)
	notify.Wake(b.room)
}

// forgetUnsettled has messages read again whose ack or nack was refused. If their order counts, the
// messages that were handled after them are repeated too. The caller holds the lock.
func (b *inbox) forgetUnsettled(some []handledMessage) {
	for _, v := range some {
		b.forget(&v.message)
	}

	first := slices.IndexFunc(some, func(v handledMessage) bool { return b.keepsOrder(&v.message) })
	if first < 0 {
		return
	}
	b.haltAt(&some[first].message)
	for _, v := range b.handled {
		b.forget(&v.message)
	}
	b.handled = nil
}

// awaitResume makes the reader wait until all messages are settled or forgotten, if the inbox is halted.
// It also waits for the retry of a failed message, because a node would return nothing else meanwhile.
func (b *inbox) awaitResume(ctx context.Context, r *readPosition) error {
	for !b.tryResume(r.retrying) {
		select {
		case <-b.room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	r.retrying = false
	return nil
}

func (b *inbox) tryResume(retrying bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if (b.order.halted || retrying) && len(b.busy) > 0 {
		return false
	}
	b.order.halted = false
	return true
}

// isRetry reports whether m has failed before, and holds back the later messages.
func (b *inbox) isRetry(m *wire.Message) bool {
	return m.Blocking && b.keepsOrder(m)
}

// dropLateRetries removes the pushed retries that the reader has left behind, and has the mailbox checked
// instead. Such a message has usually ended since, and must not run after later ones. The caller holds the lock.
func (b *inbox) dropLateRetries(after uint64) {
	p := &b.pushes
	queued := len(p.queue)
	p.queue = slices.DeleteFunc(p.queue, func(m wire.Message) bool {
		awaited := m.Offset > after || m.Offset == after && m.Offset == b.order.failed
		return b.isRetry(&m) && !awaited
	})
	p.behind = p.behind || len(p.queue) < queued
}
