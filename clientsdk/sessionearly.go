package clientsdk

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// A node begins to push as soon as it has granted a lease, which is before the program can call
// Inbox. The session keeps these messages for a moment, so that they need not be sent again.
const (
	maxEarlyAge   = 3 * time.Second // later, another reader may have acknowledged them
	maxEarlyCount = 256
	maxEarlyBytes = 1 << 20
)

// push is a pushed message.
type push struct {
	link    *link
	to      string
	message wire.Message
	read    readTime
	first   bool // the link has pushed nothing for this mailbox before, so no older message is pending
}

// earlyPushes holds the recent pushes for which no inbox ran, the oldest first.
type earlyPushes struct {
	list  []push
	bytes int
}

func bodySize(m *wire.Message) int {
	if m.BodyB64 != nil {
		return len(*m.BodyB64)
	}
	return len(m.Body)
}

// add keeps a push, and drops the oldest ones if there are too many. An inbox would not notice that the
// newest are missing.
func (e *earlyPushes) add(p *push) {
	e.list, e.bytes = append(e.list, *p), e.bytes+bodySize(&p.message)
	for len(e.list) > maxEarlyCount || e.bytes > maxEarlyBytes {
		e.bytes -= bodySize(&e.list[0].message)
		e.list[0] = push{}
		e.list = e.list[1:]
	}
}

// take removes the pushes for a mailbox, and returns those that are recent.
func (e *earlyPushes) take(to string, c clock) (recent []push) {
	e.list = slices.DeleteFunc(e.list, func(p push) bool {
		if p.to != to {
			return false
		}
		if e.bytes -= bodySize(&p.message); c.since(p.read.latest) <= maxEarlyAge {
			recent = append(recent, p)
		}
		return true
	})
	return recent
}

// dropEarlyPushes forgets the pushes for a mailbox in which messages may have ended since.
func (s *session) dropEarlyPushes(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.early.take(to, s.client.clock)
}
