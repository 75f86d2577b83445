package clientsdk

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// pushState has the messages that a session pushes to an inbox. A node pushes the messages
// of a mailbox in the order of their offsets, beginning with the oldest, and a message that
// was given back when it is due again. As long as no offset is missing, the inbox need not
// request messages.
type pushState struct {
	link   *link  // the link that pushed the last message
	epoch  uint64 // the epoch of the lease at that time; for another epoch, the node may not push
	queue  []wire.Message
	read   readTime // of all messages in queue
	last   uint64   // the highest offset that was pushed, even if there was no room for the message
	behind bool     // there was no room for a message, so it has to be requested
}

// queuePushed stores a pushed message if there is room for it. It does not wait.
func (b *inbox) queuePushed(l *link, m wire.Message, read readTime) {
	epoch := b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pushes
	if p.link != l || p.epoch != epoch {
		*p = pushState{link: l, epoch: epoch, behind: true}
	}
	p.last = max(p.last, m.Offset)
	if len(p.queue) > 0 {
		read.earliest = p.read.earliest
	}
	if len(p.queue) < b.config.Batch {
		p.queue, p.read = append(p.queue, m), read
	} else {
		p.behind = true
	}
	notify.Wake(b.pushReady)
}

// fallBehind notes that there was no room for all messages, so the rest has to be
// requested.
func (b *inbox) fallBehind() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pushes.behind = true
}

// nextPage returns the next messages: those that were pushed, as long as none is missing,
// or else those of a request.
func (b *inbox) nextPage(ctx context.Context, after uint64) (*wire.MessagesPage, error) {
	if page, err := b.awaitPushes(ctx, after); page != nil || err != nil {
		return page, err
	}
	return b.requestPage(ctx, after)
}

// pushingLink returns the current link if it has pushed messages to this inbox, else nil.
func (b *inbox) pushingLink() *link {
	s := b.client.session
	if s == nil {
		return nil
	}
	l, epoch := s.currentLink(), b.lease.Epoch()
	b.mu.Lock()
	defer b.mu.Unlock()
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
	defer b.client.monitorForFailover(l.endpoint)()
	timer := time.NewTimer(b.config.Wait)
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
			return nil, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, nil
}

// takePushes takes the queued messages that follow on the reading position without a gap,
// and those that were given back. behind is true if others have to be requested.
func (b *inbox) takePushes(after uint64) (page *wire.MessagesPage, behind bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pushes
	page = &wire.MessagesPage{Next: after}
	if b.rewind != 0 {
		return page, true
	}
	if !p.behind {
		takeSequence(page, p.queue)
	}
	behind = p.behind || page.Next < p.last
	b.read, p.queue, p.behind = p.read, nil, false
	return page, behind
}

func takeSequence(page *wire.MessagesPage, queue []wire.Message) {
	for _, m := range queue {
		switch {
		case m.Offset > page.Next+1:
			return
		case m.Offset > page.Next || m.Attempts > 0:
			page.Messages = append(page.Messages, m)
			page.Next = max(page.Next, m.Offset)
		}
	}
}
