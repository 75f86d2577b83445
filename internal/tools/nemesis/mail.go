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

// sendMail sends one message after the other. It repeats each until it is
// acknowledged, and sends some once more after that.
func (b *mailbox) sendMail(ctx context.Context, client int) {
	var last uint64
	for ctx.Err() == nil {
		id := uuid.NewString()
		first, ok := b.send(ctx, client, id)
		if !ok {
			continue
		}
		if first.Offset <= last {
			b.ledger.addFinding(twice, "message %s has offset %d, but the previous one has %d", id, first.Offset, last)
		}
		last = first.Offset
		b.mu.Lock()
		b.sent = append(b.sent, sentMessage{id, first.Offset, time.Now()})
		b.mu.Unlock()
		if rand.IntN(4) == 0 {
			if again, ok := b.send(ctx, client, id); ok && (!again.Duplicate || again.Offset != first.Offset) {
				b.ledger.addFinding(twice, "message %s was sent twice; the second answer is %+v, the first %+v", id, again, first)
			}
		}
		backoff.Sleep(ctx, 100*time.Millisecond+rand.N(200*time.Millisecond))
	}
}

func (b *mailbox) send(ctx context.Context, client int, id string) (s wire.Sent, ok bool) {
	a, _ := b.askUntilAnswered(ctx, request{
		method: http.MethodPost, path: b.path("/messages"), within: 2 * time.Second,
		body:   wire.NewMessage{ID: id, From: "nemesis", Body: []byte(`"` + id + `"`), TTLMS: time.Hour.Milliseconds()},
		record: func() *history.Op { return b.history.Send(client, b.id, id, time.Hour) },
	})
	return s, a.isOK() && a.decode(&s) == nil
}

// readMail reads the waiting messages and acknowledges them, up to an offset or one
// by one.
func (b *mailbox) readMail(ctx context.Context, client int) {
	readAll := get(b.path("/messages?consistency=linearizable&limit=200"), 2*time.Second)
	readAll.record = func() *history.Op { return b.history.Read(client, b.id, 0, 200) }
	for ctx.Err() == nil {
		var page wire.MessagesPage
		if a := b.ask(ctx, b.randomNode(), readAll); !a.isOK() || a.decode(&page) != nil {
			backoff.Sleep(ctx, retryEvery)
			continue
		}
		b.checkPage(page)
		if n := len(page.Messages); n > 0 {
			b.acknowledge(ctx, client, page.Messages[:1+rand.IntN(n)])
		}
		backoff.Sleep(ctx, 100*time.Millisecond+rand.N(500*time.Millisecond))
	}
}

// checkPage checks that a page has no acknowledged message, is sorted, and has no gap.
func (b *mailbox) checkPage(page wire.MessagesPage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var before uint64
	for _, m := range page.Messages {
		b.read[m.ID] = true
		if m.Offset <= b.ackedUpTo {
			b.ledger.addFinding(lost, "message %s at offset %d was read again, although all up to %d were acknowledged", m.ID, m.Offset, b.ackedUpTo)
		}
		if m.Offset <= before {
			b.ledger.addFinding(gap, "%s: offset %d after %d in one page", b.id, m.Offset, before)
		}
		before = m.Offset
	}
	if page.Gap != nil {
		b.ledger.addFinding(lost, "%s: messages were dropped: %+v", b.id, page.Gap)
	}
}

func (b *mailbox) acknowledge(ctx context.Context, client int, messages []wire.Message) {
	up := messages[len(messages)-1].Offset
	body := wire.Ack{UpTo: up}
	if rand.IntN(2) == 0 {
		body = wire.Ack{}
		for _, m := range messages {
			body.IDs = append(body.IDs, m.ID)
		}
	}
	a, _ := b.askUntilAnswered(ctx, request{
		method: http.MethodPost, path: b.path("/ack"), body: body, within: 2 * time.Second,
		record: func() *history.Op { return b.history.Ack(client, b.id, body) },
	})
	if a.isOK() {
		b.mu.Lock()
		b.ackedUpTo = max(b.ackedUpTo, up)
		b.mu.Unlock()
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
