//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/history"
)

// mailbox is a mailbox with one sender and one reader.
type mailbox struct {
	*fleet
	id string

	mu        sync.Mutex    // guards what follows
	sent      []sentMessage // acknowledged messages, in the order of sending
	read      map[string]bool
	ackedUpTo uint64 // offset up to which the reader's acknowledgement was accepted
}

// sentMessage is an acknowledged message.
type sentMessage struct {
	id     string
	offset uint64
	at     time.Time
}

func newMailbox(f *fleet, i int) *mailbox {
	return &mailbox{fleet: f, id: fmt.Sprint("box-", i), read: make(map[string]bool)}
}

func (b *mailbox) path(rest string) string { return wire.PathMailboxes + "/" + b.id + rest }

// mailSender sends one message after the other. It repeats each until it is
// acknowledged, and sends some once more after that.
type mailSender struct {
	*mailbox
	client int
	last   uint64
}

func (p *mailSender) run(ctx context.Context) {
	for ctx.Err() == nil {
		id := uuid.NewString()
		first, ok := p.send(ctx, id)
		if !ok {
			continue
		}
		if first.Offset <= p.last {
			p.ledger.addFinding(twice, "message %s has offset %d, but the previous one has %d", id, first.Offset, p.last)
		}
		p.last = first.Offset
		p.mu.Lock()
		p.sent = append(p.sent, sentMessage{id, first.Offset, time.Now()})
		p.mu.Unlock()
		if rand.IntN(4) == 0 {
			if again, ok := p.send(ctx, id); ok && (!again.Duplicate || again.Offset != first.Offset) {
				p.ledger.addFinding(twice, "message %s was sent twice; the second answer is %+v, the first %+v", id, again, first)
			}
		}
		backoff.Sleep(ctx, 100*time.Millisecond+rand.N(200*time.Millisecond))
	}
}

func (p *mailSender) send(ctx context.Context, id string) (s wire.Sent, ok bool) {
	a, _ := p.askUntilAnswered(ctx, request{
		method: http.MethodPost, path: p.path("/messages"), within: 2 * time.Second,
		body:   wire.NewMessage{ID: id, From: "nemesis", Body: []byte(`"` + id + `"`), TTLMS: time.Hour.Milliseconds()},
		record: func() *history.Op { return p.history.Send(p.client, p.id, id, time.Hour) },
	})
	return s, a.isOK() && a.decode(&s) == nil
}

// mailReader reads the waiting messages and acknowledges them, up to an offset or one
// by one.
type mailReader struct {
	*mailbox
	client int
}

func (r *mailReader) run(ctx context.Context) {
	for ctx.Err() == nil {
		page, ok := r.readAll(ctx)
		if !ok {
			backoff.Sleep(ctx, retryEvery)
			continue
		}
		r.checkPage(page)
		if n := len(page.Messages); n > 0 {
			r.acknowledge(ctx, page.Messages[:1+rand.IntN(n)])
		}
		backoff.Sleep(ctx, 100*time.Millisecond+rand.N(500*time.Millisecond))
	}
}

// readAll reads all waiting messages.
func (r *mailReader) readAll(ctx context.Context) (page wire.MessagesPage, ok bool) {
	q := get(r.path("/messages?consistency=linearizable&limit=200"), 2*time.Second)
	q.record = func() *history.Op { return r.history.Read(r.client, r.id, 0, 200) }
	a := r.ask(ctx, r.randomNode(), q)
	return page, a.isOK() && a.decode(&page) == nil
}

// checkPage checks that a page has no acknowledged message, is sorted, and has no gap.
func (r *mailReader) checkPage(page wire.MessagesPage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var before uint64
	for _, m := range page.Messages {
		r.read[m.ID] = true
		if m.Offset <= r.ackedUpTo {
			r.ledger.addFinding(lost, "message %s at offset %d was read again, although all up to %d were acknowledged", m.ID, m.Offset, r.ackedUpTo)
		}
		if m.Offset <= before {
			r.ledger.addFinding(gap, "%s: offset %d after %d in one page", r.id, m.Offset, before)
		}
		before = m.Offset
	}
	if page.Gap != nil {
		r.ledger.addFinding(lost, "%s: messages were dropped: %+v", r.id, page.Gap)
	}
}

func (r *mailReader) acknowledge(ctx context.Context, messages []wire.Message) {
	up := messages[len(messages)-1].Offset
	body := wire.Ack{UpTo: up}
	if rand.IntN(2) == 0 {
		body = wire.Ack{}
		for _, m := range messages {
			body.IDs = append(body.IDs, m.ID)
		}
	}
	a, _ := r.askUntilAnswered(ctx, request{
		method: http.MethodPost, path: r.path("/ack"), body: body, within: 2 * time.Second,
		record: func() *history.Op { return r.history.Ack(r.client, r.id, body) },
	})
	if a.isOK() {
		r.mu.Lock()
		r.ackedUpTo = max(r.ackedUpTo, up)
		r.mu.Unlock()
	}
}

// checkUnread reports messages that were acknowledged before the given time and never
// read.
func (b *mailbox) checkUnread(before time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sent = slices.DeleteFunc(b.sent, func(l sentMessage) bool {
		switch {
		case b.read[l.id]:
			delete(b.read, l.id)
			return true
		case l.at.Before(before) && l.offset <= b.ackedUpTo:
			b.ledger.addFinding(lost, "message %s was sent with offset %d and never read, although the reader acknowledged all up to %d", l.id, l.offset, b.ackedUpTo)
			return true
		}
		return false
	})
}
