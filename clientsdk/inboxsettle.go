package clientsdk

import (
	"context"
	"math"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// This file has the part of an inbox that sends acks and nacks.

// settleHandled acknowledges the handled messages or gives them back. Messages that wait at
// the same time are acknowledged in one request. After the workers have ended, it settles
// the remaining messages and returns.
func (b *inbox) settleHandled(ctx context.Context) {
	for {
		select {
		case <-b.ready:
			b.settleNow(ctx)
		case <-b.closing:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.client.config.RequestTimeout)
			defer cancel()
			b.settleNow(ctx)
			return
		}
	}
}

// settleNow settles handled messages until none is left or ctx ends.
func (b *inbox) settleNow(ctx context.Context) {
	var rest []handledMessage // were not settled before ctx ended
	for len(rest) == 0 {
		b.mu.Lock()
		batch := b.handled
		b.handled = nil
		b.mu.Unlock()
		if len(batch) == 0 {
			return
		}

		done := slices.DeleteFunc(slices.Clone(batch), func(v handledMessage) bool { return v.err != nil })
		if len(done) > 0 && !b.settleSome(ctx, done, b.ackMessages) {
			rest = done
		}
		for _, v := range batch {
			if v.err != nil && !b.settleSome(ctx, []handledMessage{v}, b.nackMessage) {
				rest = append(rest, v)
			}
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.handled = append(rest, b.handled...)
}

// settleSome settles messages with one request, which it repeats until there is a final
// answer. Then it makes room for new messages. It returns false if ctx ended first.
func (b *inbox) settleSome(ctx context.Context, some []handledMessage, settle settleFunc) bool {
	revision, err := b.retrySettling(ctx, some, settle)
	if err != nil && ctx.Err() != nil {
		return false
	}
	if err != nil {
		b.client.log.Warn("messages could not be acknowledged or nacked, and will be handled again",
			"id", b.id, "messages", len(some), "first", some[0].message.ID, "error", err)
	}
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.revision = max(b.revision, revision)
	for _, v := range some {
		delete(b.busy, v.message.ID)
		switch {
		case err != nil:
			b.requestReread(v.message.Offset)
		case v.err == nil && v.epoch != epoch:
			b.noteAckedCopy(&v.message)
		default:
			b.noteSettled(&v)
		}
	}
	notify.Wake(b.room)
	return true
}

// settlement says which deliveries of a message are settled. The same id can come again:
// with more attempts after a nack, or with a higher offset if it became a dead letter and
// was requeued.
type settlement struct {
	offset         uint64
	minNewAttempts uint32 // a delivery with at least so many attempts is a new one
	copied         bool   // a delivery with a higher offset may be a stale copy, so the reader requests it again
}

// covers reports whether m is a delivery that was settled.
func (s settlement) covers(m *wire.Message) bool {
	return m.Offset <= s.offset && m.Attempts < s.minNewAttempts
}

// noteSettled makes sure that a settled message is not handled again because it is in a
// page or a push that was already on its way. The caller holds the lock.
func (b *inbox) noteSettled(v *handledMessage) {
	s := settlement{offset: v.message.Offset, minNewAttempts: v.message.Attempts + 1}
	if v.err == nil {
		s.minNewAttempts = math.MaxUint32
	}
	if b.cancelRequest != nil {
		b.recent[v.message.ID] = s
	}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(m wire.Message) bool {
		return m.ID == v.message.ID && s.covers(&m)
	})
}

// noteAckedCopy is noteSettled for an acknowledged message that was read in an earlier epoch. Each epoch gets
// a copy of its owner's pending messages, with the same id and a higher offset. The ack has ended that copy
// too, but it may be on its way already. The caller holds the lock.
func (b *inbox) noteAckedCopy(m *wire.Message) {
	b.recent[m.ID] = settlement{offset: m.Offset, minNewAttempts: math.MaxUint32, copied: true}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(queued wire.Message) bool { return queued.ID == m.ID })
}

// requestReread tells the reader to go back to the message at offset. The caller holds the
// lock.
func (b *inbox) requestReread(offset uint64) {
	if b.rewind == 0 || offset < b.rewind {
		b.rewind = offset
	}
	if b.cancelRequest != nil {
		b.cancelRequest(errReadAgain)
	}
	notify.Wake(b.pushReady)
}

// settleFunc acknowledges messages or gives them back, in the name of an epoch.
type settleFunc func(ctx context.Context, epoch uint64, some []handledMessage) (revision uint64, err error)

// refusalTries is how often nodes may refuse to settle messages before the inbox gives up,
// so that they are handled again. Another node may accept them, because the settings of
// nodes can differ.
const refusalTries = 5

// retrySettling repeats settle until a node gives a final answer. If the epoch has ended,
// it waits for the next epoch of the lease, which may settle the messages too.
func (b *inbox) retrySettling(ctx context.Context, some []handledMessage, settle settleFunc) (uint64, error) {
	var refused uint64 // the last epoch that the cluster refused because it has ended
	var failure error  // of the last try
	refusals := 0
	for n := 0; ; n++ {
		if err := b.client.transport.Retry.Wait(ctx, n, failure); err != nil {
			return 0, err
		}
		epoch := b.lease.Epoch()
		if epoch == 0 || epoch == refused {
			if !notify.Closed(b.lease.done) {
				continue
			}
			if h := b.lease.currentHold(); h.takenByOther() != nil || some[0].err != nil {
				return 0, ErrNotHeld
			}
			epoch = 0 // see ackMessages
		}
		revision, err := settle(ctx, epoch, some)
		failure = err
		b.client.transport.ReportRefusal("ack", err)
		switch {
		case err == nil:
			return revision, nil
		case CodeOf(err) == wire.CodeMessageNotFound:
			return 0, nil // the messages have ended, and the cluster has forgotten them
		case lostBy(err, b.id, epoch) != nil:
			refused = epoch
		case b.client.transport.AwaitsToken(err):
		case transport.IsDefinite(err) && CodeOf(err) != "": // an error without a code may come from a proxy
			if refusals++; refusals == refusalTries {
				return 0, err
			}
		}
	}
}

// ackMessages acknowledges messages by their ids. With up_to it could also end messages
// that were given back.
//
// Epoch 0 is for a lease that its holder has given back, perhaps in the handler of one of
// these messages. They are done, whoever holds the id next. Such a request goes over HTTP,
// because a session would add the epoch that it knows.
func (b *inbox) ackMessages(ctx context.Context, epoch uint64, some []handledMessage) (uint64, error) {
	ack := wire.Ack{Epoch: epoch}
	for _, v := range some {
		ack.IDs = append(ack.IDs, v.message.ID)
	}
	acked, err := b.client.ack(ctx, b.id, ack, epoch == 0)
	if err != nil {
		return 0, err
	}
	return acked.Revision, nil
}

func (b *inbox) nackMessage(ctx context.Context, epoch uint64, some []handledMessage) (uint64, error) {
	v := some[0]
	nacked, err := b.client.Nack(ctx, b.id, wire.Nack{
		Epoch: epoch, IDs: []string{v.message.ID}, Attempt: v.message.Attempts + 1, Reason: v.err.Error(),
	})
	if err != nil {
		return 0, err
	}
	return nacked.Revision, nil
}
