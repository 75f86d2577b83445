package clientsdk

import (
	"context"
	"errors"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// This file has the workers of an inbox, which call the handler.

// delivery is a message on its way to a worker.
type delivery struct {
	message wire.Message
	read    transport.ReadTime
	epoch   uint64 // the lease's epoch when the reader began to wait for the message
}

// mayHandle waits until the lease is certainly held, and reports whether the message still has time then.
// If this machine's clock leaves that open, it asks the cluster.
func (b *inbox) mayHandle(ctx context.Context, d *delivery) bool {
	if b.lease.awaitValid(ctx, 0) != nil || ctx.Err() != nil {
		return false // the inbox ends, and may have ignored the failure of an earlier message
	}
	ttl, clock := time.Duration(d.message.ExpiresInMS)*time.Millisecond, b.client.clock
	if ttl == 0 || clock.Since(d.read.Earliest) < ttl {
		return true
	}
	limited, cancel := context.WithTimeout(ctx, ttl-clock.Since(d.read.Latest))
	defer cancel()
	return b.isPending(limited, d.message.ID) && b.lease.awaitValid(limited, 0) == nil && clock.Since(d.read.Latest) < ttl
}

// skip leaves out a message that mayHandle has refused. The TTL pauses while the cluster has no leader, so
// the message may still be pending. An ordered one is then read again, or it could run after later ones.
func (b *inbox) skip(ctx context.Context, m *wire.Message) {
	if b.forgetIfHalted(m) {
		return
	}

	switch {
	case b.keepsOrder(m) && b.isPending(ctx, m.ID):
		b.readAgainFrom(m)
		return
	case ctx.Err() == nil && b.lease.Err() == nil:
		b.client.log.Warn("a message expired before it could be handled", "id", b.id, "message", m.ID)
	}
	b.putBack(m)
}

// isPending asks for the state of a message until ctx ends.
func (b *inbox) isPending(ctx context.Context, message string) bool {
	for n := 0; ctx.Err() == nil; n++ {
		switch status, err := b.client.messageState(ctx, b.id, message, Linearizable); {
		case err == nil:
			return status.State == "pending"
		case transport.IsDefinite(err): // a proxy that hides the route must not cost messages
			return !errors.Is(err, wire.CodeMessageNotFound)
		default:
			_ = b.client.transport.Retry.Wait(ctx, n+1, err) // the loop checks ctx
		}
	}
	return false
}

// handledMessage is a message with the result of its handler. If err is nil, the message is
// acknowledged, else it is given back.
type handledMessage struct {
	message wire.Message
	err     error
	epoch   uint64 // copied from delivery.epoch
}

// isGivenUp reports whether the handler wants the message to become a dead letter.
func (v *handledMessage) isGivenUp() bool {
	_, ok := errors.AsType[*giveUpError](v.err)
	return ok
}

// isFinished reports whether the message is not to be retried.
func (v *handledMessage) isFinished() bool {
	return v.err == nil || v.isGivenUp()
}

// handleMessages handles one message after another. It waits while the lease is not
// certainly held, because another process may hold the id and handle the same message.
func (b *inbox) handleMessages(ctx context.Context) {
	for d := range b.work {
		m := d.message
		if !b.mayHandle(ctx, &d) {
			b.skip(ctx, &m)
			continue
		}
		if b.forgetIfHalted(&m) {
			continue
		}

		// No caller gets the value of a panic, and the nack leaves it out, so it is always logged.
		err := callback.Run(b.client.log, "the inbox's handler", func() error {
			r, err := newReceived(b.id, &m)
			if err != nil {
				return err
			}
			return b.handle(ctx, r)
		})
		b.recordHandled(ctx, handledMessage{m, err, d.epoch})
	}
}

// putBack forgets a message that was not handled. It stays in the mailbox, and the cluster
// counts no failed attempt.
func (b *inbox) putBack(m *wire.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.busy, m.ID)
	notify.Wake(b.room)
}

// recordHandled queues a message to be acknowledged or given back. If the handler failed
// after ctx ended, that was most likely the reason, so the failure does not count against
// the message.
func (b *inbox) recordHandled(ctx context.Context, v handledMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if v.err != nil && ctx.Err() != nil {
		delete(b.busy, v.message.ID)
		return
	}
	if b.order.halted { // an earlier message could not be settled
		b.forget(&v.message)
		return
	}

	switch {
	case v.isFinished():
		b.order.noteFinished(&v.message)
	case b.keepsOrder(&v.message):
		b.haltAt(&v.message)
	}
	b.handled = append(b.handled, v)
	notify.Wake(b.ready)
}
