package clientsdk

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// This file decides which messages an inbox takes from the pushes of a session, and which it requests.

// pushState has the messages that a session pushes to an inbox. A node pushes the messages
// of a mailbox in the order of their offsets, beginning with the oldest, and a message that
// was given back when it is due again. As long as no offset is missing, the inbox need not
// request messages.
type pushState struct {
	link   *transport.Link // the link that pushes messages
	epoch  uint64          // the epoch of the lease for which it does; for another epoch, the node may not push
	queue  []wire.Message
	bytes  int                // of the bodies in queue, and of those that were settled since takePushes
	read   transport.ReadTime // of all messages in queue
	oldest uint64             // offset of the link's first push, before which nothing has to be requested; 0 if unknown
	last   uint64             // the highest offset that was pushed, even if there was no room for the message
	behind bool               // the next message has to be requested, unless it is the first in the queue

	// knowsEnd says that a new message was pushed, or that a request has found none. Until then the mailbox
	// may have messages beyond last that the link pushed before the inbox began.
	knowsEnd bool

	quiet   bool // the inbox has waited for a push in vain, and none has come since
	stalled bool // quiet, although a request has found messages
}

// firstPushWait is how long an inbox waits for the first push of a link. A backlog follows the grant
// at once, and a request would bring the same messages.
const firstPushWait = 250 * time.Millisecond

// follow starts over if the link or the epoch is a new one.
func (p *pushState) follow(l *transport.Link, epoch uint64) {
	if p.link != l || p.epoch != epoch {
		*p = pushState{link: l, epoch: epoch}
	}
}

// receivePush takes a message from the session. It does not wait.
func (b *inbox) receivePush(p *push) {
	if p.first && b.config.OnGap == nil { // only a request tells whether earlier messages have expired
		epoch := b.lease.Epoch()
		b.mu.Lock()
		b.pushes.follow(p.link, epoch)
		b.pushes.oldest = p.message.Offset
		b.mu.Unlock()
	}
	b.queuePushed(p.link, p.message, p.read)
}

// noteEarlierPushes records how far a link had pushed before the inbox began. It does not push those
// messages again, and a request does not show them while a failed message holds them back.
func (b *inbox) noteEarlierPushes(l *transport.Link, last uint64) {
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pushes.follow(l, epoch)
	b.pushes.last = max(b.pushes.last, last)
}

// queuePushed stores a pushed message if there is room for it.
func (b *inbox) queuePushed(l *transport.Link, m wire.Message, read transport.ReadTime) {
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pushes
	p.follow(l, epoch)
	if p.quiet && !p.stalled && b.cancelRequest != nil {
		b.cancelRequest(errReadAgain) // its response may wait behind all that is pushed
	}
	p.behind = p.behind || p.last == 0 // the mailbox may have started over
	p.last, p.quiet, p.stalled = max(p.last, m.Offset), false, false
	p.knowsEnd = p.knowsEnd || m.Attempts == 0

	if len(p.queue) > 0 {
		read.Earliest = p.read.Earliest
	}
	// A nacked message leaves no hole by which it would be missed. The mailbox limits their number.
	hasRoom := len(p.queue) < b.config.Batch || len(p.queue) < b.maxQueued && p.bytes < b.config.Batch*wire.MaxMessage
	if (hasRoom || m.Attempts > 0) && !b.order.holdsBack(&m) {
		p.queue, p.bytes, p.read = append(p.queue, m), p.bytes+bodySize(&m), read
	}
	notify.Wake(b.pushReady)
}

// fallBehind notes that the inbox could not take all messages, so the rest has to be
// requested.
func (b *inbox) fallBehind() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pushes.behind = true
}

// nextPage returns the next messages: those that were pushed, as long as none is missing,
// or else those of a request.
func (b *inbox) nextPage(ctx context.Context, r *readPosition) (*wire.MessagesPage, error) {
	if page, err := b.awaitPushes(ctx, r.after); page != nil || err != nil {
		return page, err
	}

	query := call.MessagesQuery{After: r.after, Limit: b.pager.Limit(b.config.Batch), Wait: b.pollWait()}
	l := b.pushingLink()
	if l != nil && !r.stuck {
		b.leaveOutPushes(&query)
	}

	page, err := b.requestPage(ctx, query)
	if l != nil && err == nil {
		b.noteAsked(l, page)
		b.skipEnded(ctx, page)
	}
	return page, err
}

// leaveOutPushes narrows a request to the messages that the session does not bring. If none is known to
// be missing, it only checks the mailbox for a gap, a restart and lost pushes.
func (b *inbox) leaveOutPushes(q *call.MessagesQuery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pushes
	next := p.last + 1 // the first offset that needs no request
	if i := slices.IndexFunc(p.queue, func(m wire.Message) bool { return m.Offset > q.After }); i >= 0 {
		next = p.queue[i].Offset
	}

	switch {
	case p.stalled:
	case next <= q.After+1:
		q.Limit, q.Wait = 1, 0
	case q.After == 0: // offsets do not begin at 1, so the size of the gap is unknown
		q.Limit = 1
	default:
		q.Limit = int(min(uint64(q.Limit), next-q.After-1))
	}
}

// noteAsked compares the response to a request with what a link has pushed.
func (b *inbox) noteAsked(l *transport.Link, page *wire.MessagesPage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := &b.pushes; p.link == l {
		p.knowsEnd = p.knowsEnd || len(page.Messages) == 0
		p.stalled = p.stalled || p.quiet && len(page.Messages) > 0 && page.Next > p.last
	}
}

// skipEnded moves the end of an empty page behind pushed messages that have ended since the inbox forgot them.
// Otherwise the reader would poll for them until a new message comes. An empty page does not tell them
// from messages that are held back, so this waits for a heartbeat that reports an empty mailbox.
func (b *inbox) skipEnded(ctx context.Context, page *wire.MessagesPage) {
	b.mu.Lock()
	last := b.pushes.last
	b.mu.Unlock()
	if len(page.Messages) > 0 || page.Next >= last || b.lease.pendingMail() > 0 {
		return
	}

	if box, err := b.client.mailbox(ctx, b.id); err == nil && box.Pending == 0 {
		page.Next = max(page.Next, min(last, box.LastOffset))
	}
}

// pushingLink returns the current link if it pushes messages to this inbox, else nil.
func (b *inbox) pushingLink() *transport.Link {
	l, epoch := b.client.transport.CurrentLink(), b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	if l != nil && epoch != 0 && b.lease.pushedBy.Load() == l {
		b.pushes.follow(l, epoch)
	}
	if b.pushes.link != l || b.pushes.epoch != epoch {
		return nil
	}
	return l
}

// awaitPushes waits for pushed messages. It returns nil if messages have to be requested:
// if no session pushes them, if one is missing or has to be read again, or if none has
// arrived for as long as a request would have waited.
func (b *inbox) awaitPushes(ctx context.Context, after uint64) (*wire.MessagesPage, error) {
	l := b.pushingLink()
	if l == nil {
		return nil, nil
	}
	if !b.client.config.LowTraffic {
		defer l.Node.MonitorForFailover()()
	}

	timer := time.NewTimer(b.pushWait())
	defer timer.Stop()
	for b.pushingLink() == l {
		page, behind := b.takePushes(after)
		switch {
		case len(page.Messages) > 0:
			return page, nil
		case behind:
			return nil, nil
		}
		select {
		case <-b.pushReady:
		case <-timer.C:
			switch {
			case l.Receiving.Load():
				timer.Reset(firstPushWait) // the frame that is arriving may be the next message
			case b.maySkipCheck():
				timer.Reset(b.config.Wait)
			default:
				b.noteQuiet()
				return nil, nil
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, nil
}

func (b *inbox) noteQuiet() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pushes.quiet = true
}

// pushWait returns how long to wait for a push before checking the mailbox.
func (b *inbox) pushWait() time.Duration {
	if !b.knowsEnd() {
		return min(firstPushWait, b.config.Wait)
	}
	return b.idleWait()
}

func (b *inbox) knowsEnd() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pushes.knowsEnd
}

// takePushes takes the queued messages that follow on the reading position without a gap,
// and those that were given back. behind is true if others have to be requested. The messages
// after a gap stay in the queue.
func (b *inbox) takePushes(after uint64) (page *wire.MessagesPage, behind bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pushes
	if len(p.queue) > 0 && p.queue[0].Offset == p.oldest {
		after = max(after, p.oldest-1)
	}
	page = &wire.MessagesPage{Next: after}
	if b.isInterrupted() {
		return page, true
	}

	b.dropLateRetries(after)
	behind = p.behind && (len(p.queue) == 0 || p.queue[0].Offset != after+1)
	if behind {
		p.queue = slices.DeleteFunc(p.queue, func(m wire.Message) bool { return m.Offset <= after && m.Attempts == 0 })
	} else {
		p.queue = takeSequence(page, p.queue)
	}
	b.read, p.behind, p.bytes = p.read, false, 0
	for i := range p.queue {
		p.bytes += bodySize(&p.queue[i])
	}
	return page, behind || p.stalled || page.Next < p.last
}

// takeSequence adds messages to a page up to the first gap, and returns the rest.
func takeSequence(page *wire.MessagesPage, queue []wire.Message) []wire.Message {
	for i, m := range queue {
		switch {
		case m.Offset > page.Next+1:
			return slices.Delete(queue, 0, i)
		case m.Offset > page.Next || m.Attempts > 0:
			page.Messages = append(page.Messages, m)
			page.Next = max(page.Next, m.Offset)
		}
	}
	return nil
}
