package clientsdk

import (
	"context"
	"errors"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// This file has the reader of an inbox, which fetches messages and passes them to the workers.

const (
	// pageTime is how long a page may occupy the link, or an eighth of the TTL if that is shorter. A
	// heartbeat's response waits behind the page, and is overdue after a sixth of the TTL.
	pageTime = 1250 * time.Millisecond
	// guessedMessageSize bounds the first page behind a proxy that drops wire.HeaderPageBytes. A link
	// that carries a request and its response within lanRoundTrip needs no such bound.
	guessedMessageSize = 1 << 10
	lanRoundTrip       = 10 * time.Millisecond
)

// emptyPause is the pause after an answer that came at once and had no new message. That
// happens when a message is due again and is being handled here: the node returns it until
// it is settled.
var emptyPause = transport.Retry{Base: 50 * time.Millisecond, Max: time.Second}

// errReadAgain cancels the request for messages, so that the reader goes back to a message
// that it has forgotten, or to the pushes of the session.
var errReadAgain = errors.New("the inbox goes back to an earlier message")

// readPosition says how far an inbox has read its mailbox.
type readPosition struct {
	after  uint64 // all messages up to this offset were passed to workers
	failed int    // failed requests in a row
	empty  int    // answers in a row that came at once and had no new message
	begun  bool   // at least one request was answered
	stuck  bool   // the last page had only messages that the inbox holds already
	epoch  uint64 // the lease's epoch when the reader began to wait for the last page

	retrying bool // the last page ended with a message that holds back the later ones

	asked   time.Duration // the pause that the last answer asked for
	denials transport.Denials
}

// readMessages passes messages to the workers until ctx ends or the cluster refuses to
// return messages.
func (b *inbox) readMessages(ctx context.Context) error {
	var r readPosition
	for {
		if err := backoff.Wait(ctx, max(b.client.transport.Retry.PauseBefore(r.failed), emptyPause.PauseBefore(r.empty), r.asked)); err != nil {
			return err
		}
		if err := b.awaitRoom(ctx, 0); err != nil {
			return err
		}
		if err := b.awaitResume(ctx, &r); err != nil {
			return err
		}
		b.goBack(&r)
		r.epoch = b.lease.Epoch()
		began := time.Now()
		page, err := b.nextPage(ctx, &r)
		r.asked = transport.RetryAfter(err)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errReadAgain):
			continue
		case err == nil:
			r.failed, r.denials, r.begun = 0, 0, true
		case !b.client.transport.AwaitsToken(err) && r.denials.IsFinal(b.client.transport, err, r.begun, r.begun):
			return err
		default:
			b.client.transport.ReportRefusal("inbox", err)
			r.failed++
			continue
		}
		if err := b.passToWorkers(ctx, &r, page, time.Since(began)); err != nil {
			return err
		}
	}
}

// goBack makes the reader read the messages again that the inbox has forgotten. It has to request
// them, because a session may have pushed them already.
func (b *inbox) goBack(r *readPosition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rewind != 0 {
		r.after, b.rewind = min(r.after, b.rewind-1), 0
		b.pushes.behind = true
	}
}

// requestReread tells the reader to go back to the message at offset. The caller holds the
// lock.
func (b *inbox) requestReread(offset uint64) {
	if b.rewind == 0 || offset < b.rewind {
		b.rewind = offset
	}
	b.interruptReader()
}

// interruptReader ends the reader's wait for a response or a push. The caller holds the lock.
func (b *inbox) interruptReader() {
	if b.cancelRequest != nil {
		b.cancelRequest(errReadAgain)
	}
	notify.Wake(b.pushReady)
}

// isInterrupted reports whether the reader must not fetch the next page yet. The caller holds the lock.
func (b *inbox) isInterrupted() bool {
	return b.rewind != 0 || b.order.halted
}

// awaitRoom waits until the workers may get another message. unpassed is the number of held messages
// that the reader has not passed to them yet.
func (b *inbox) awaitRoom(ctx context.Context, unpassed int) error {
	for b.roomLeft()+unpassed <= 0 {
		select {
		case <-b.room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// roomLeft returns how many more messages the inbox may hold.
func (b *inbox) roomLeft() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.config.Batch - len(b.busy)
}

// requestPage requests messages from a node that knows which ones were settled before.
func (b *inbox) requestPage(ctx context.Context, query call.MessagesQuery) (*wire.MessagesPage, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	b.mu.Lock()
	if b.isInterrupted() {
		b.mu.Unlock()
		return nil, errReadAgain
	}
	clear(b.recent)
	b.cancelRequest = cancel
	revision := b.revision
	b.mu.Unlock()
	var how []ReadOption
	if revision > 0 {
		how = append(how, AtLeast(revision))
	}

	asked, bulk := b.client.clock.Now(), &transfer.Request{PageBytes: b.pager.Bytes()}
	page, err := b.client.messages(transfer.With(ctx, bulk), b.id, query, how...)
	if err == nil {
		b.read = transport.ReadTime{Earliest: asked, Latest: asked.Add(bulk.Responded.Sub(asked.At))}
		b.pager.Record(bulk, asked.At, len(page.Messages), min(pageTime, b.lease.TTL()/8))
	}
	if errors.Is(err, wire.CodeTooStale) {
		b.checkRevision(ctx, revision)
	}
	return page, err
}

// checkRevision asks the cluster whether it has reached the revision of the last settled
// message. If it has not, the cluster was restarted from nothing, so no node will ever
// reach that revision, and offsets may begin at 1 again. Then the inbox reads from the
// oldest message.
func (b *inbox) checkRevision(ctx context.Context, revision uint64) {
	var origin Origin
	if _, err := b.client.mailbox(ctx, b.id, Linearizable, From(&origin)); err != nil || origin.Revision >= revision {
		return
	}
	b.client.log.Warn("the cluster has started over without its data, so the inbox reads from the oldest message",
		"id", b.id, "known", revision, "revision", origin.Revision)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.revision == revision {
		b.revision, b.rewind, b.gap = 0, 1, 0
	}
}

// passToWorkers passes the new messages of a page to the workers, each when there is room for it,
// and moves the reading position behind them.
func (b *inbox) passToWorkers(ctx context.Context, r *readPosition, page *wire.MessagesPage, waited time.Duration) error {
	if page.Restarted {
		b.client.log.Warn("the mailbox has started over without its data, so the inbox reads from its oldest message", "id", b.id, "after", r.after)
		r.after, b.gap = 0, 0
	}
	b.reportGap(page.Gap)
	fresh, all := b.takeNewMessages(page.Messages)
	for i, m := range fresh {
		if err := b.awaitRoom(ctx, len(fresh)-i); err != nil {
			return err
		}
		r.after = max(r.after, m.Offset)
		r.retrying = b.isRetry(&m)
		select {
		case b.work <- delivery{m, b.read, r.epoch}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if all {
		r.after = max(r.after, page.Next)
	} else {
		b.fallBehind()
	}
	r.stuck = len(fresh) == 0 && len(page.Messages) > 0
	r.empty++
	if len(fresh) > 0 || waited >= min(b.config.Wait, emptyPause.Max) {
		r.empty = 0
	}
	return nil
}

// takeNewMessages returns the messages of a page that the inbox does not hold yet, and marks
// them as held. A dead letter that was requeued has the same id and a higher offset. If the
// inbox still holds its earlier delivery, it has to wait until that is settled, and all is false.
// The same goes for a message that may be a copy of a finished one: see noteEndedCopy.
func (b *inbox) takeNewMessages(page []wire.Message) (fresh []wire.Message, all bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cancelRequest = nil
	for _, m := range page {
		offset, busy := b.busy[m.ID]
		switch {
		case busy && m.Offset <= offset || b.recent[m.ID].covers(&m):
		case busy || b.recent[m.ID].copied:
			return fresh, false
		default:
			b.busy[m.ID] = m.Offset
			fresh = append(fresh, m)
		}
	}
	return fresh, true
}

// reportGap reports a gap to OnGap, without the part that was reported before.
func (b *inbox) reportGap(gap *wire.Gap) {
	if gap == nil || gap.To <= b.gap {
		return
	}
	reported := *gap
	reported.From = max(reported.From, b.gap+1)
	b.gap = gap.To
	callback.Notify(b.client.log, "OnGap", b.config.OnGap, reported)
}
