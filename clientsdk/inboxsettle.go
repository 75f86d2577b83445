package clientsdk

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/transport"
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

// settleNow settles handled messages in the order of their handling, until none is left or ctx ends.
func (b *inbox) settleNow(ctx context.Context) {
	for {
		some, settle := b.nextToSettle()
		if len(some) == 0 {
			return
		}

		revision, err := b.retrySettling(ctx, some, settle)
		if err != nil && ctx.Err() != nil {
			return
		}
		if err != nil {
			b.client.log.Warn("messages could not be acknowledged or nacked, and will be handled again",
				"id", b.id, "messages", len(some), "first", some[0].message.ID, "error", err)
		}
		b.recordSettled(some, revision, err)
	}
}

// nextToSettle returns the first handled messages that fit into one request: one failed message, or
// all up to the next failed one. They stay in b.handled until recordSettled.
func (b *inbox) nextToSettle() ([]handledMessage, settleFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch failed := slices.IndexFunc(b.handled, func(v handledMessage) bool { return v.err != nil }); failed {
	case -1:
		return b.handled, b.ackMessages
	case 0:
		return b.handled[:1], b.nackMessage
	default:
		return b.handled[:failed], b.ackMessages
	}
}

// recordSettled takes the final response for the messages of nextToSettle, and makes room for new ones.
func (b *inbox) recordSettled(some []handledMessage, revision uint64, refusal error) {
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.handled = slices.Clone(b.handled[len(some):]) // frees the bodies of the settled messages
	if refusal != nil {
		b.forgetUnsettled(some)
		return
	}

	b.revision = max(b.revision, revision)
	for _, v := range some {
		delete(b.busy, v.message.ID)
		if v.isFinished() && v.epoch != epoch {
			b.noteEndedCopy(&v.message)
		} else {
			b.noteSettled(&v)
		}
	}
	notify.Wake(b.room)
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
	if v.isFinished() {
		s.minNewAttempts = math.MaxUint32
	}
	if b.cancelRequest != nil {
		b.recent[v.message.ID] = s
	}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(m wire.Message) bool {
		return m.ID == v.message.ID && s.covers(&m)
	})
}

// noteEndedCopy is noteSettled for a finished message that was read in an earlier epoch. Each epoch gets a
// copy of its owner's pending messages, with the same id and a higher offset. The ack or nack has ended that copy
// too, but it may be on its way already. The caller holds the lock.
func (b *inbox) noteEndedCopy(m *wire.Message) {
	b.recent[m.ID] = settlement{offset: m.Offset, minNewAttempts: math.MaxUint32, copied: true}
	b.pushes.queue = slices.DeleteFunc(b.pushes.queue, func(queued wire.Message) bool { return queued.ID == m.ID })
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
			if !notify.Closed(b.lease.Done()) {
				continue
			}
			if h := b.lease.currentHold(); h.takenByOther() != nil || !some[0].isFinished() {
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
		case errors.Is(err, wire.CodeMessageNotFound):
			return 0, nil // the messages have ended, and the cluster has forgotten them
		case lostBy(err, b.id, epoch) != nil:
			refused = epoch
		case b.client.transport.AwaitsToken(err):
		case transport.IsDefinite(err) && transport.CodeOf(err) != "": // an error without a code may come from a proxy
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

// nackMessage nacks the only message in some. Epoch 0 is as for ackMessages.
func (b *inbox) nackMessage(ctx context.Context, epoch uint64, some []handledMessage) (uint64, error) {
	v := some[0]
	nack := wire.Nack{
		Epoch:     epoch,
		IDs:       []string{v.message.ID},
		Attempt:   v.message.Attempts + 1,
		Reason:    v.err.Error(),
		GiveUp:    v.isGivenUp(),
		Unordered: b.config.Workers > 1,
	}
	nacked, err := b.client.nack(ctx, b.id, nack, epoch == 0)
	if err != nil {
		return 0, err
	}
	return nacked.Revision, nil
}
