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

// add keeps a push if there is space for it.
func (e *earlyPushes) add(p *push, c clock) {
	if len(e.list) > 0 && c.since(e.list[0].read.latest) > maxEarlyAge {
		e.remove(func(old *push) bool { return c.since(old.read.latest) > maxEarlyAge })
	}
	if size := bodySize(&p.message); len(e.list) < maxEarlyCount && e.bytes+size <= maxEarlyBytes {
		e.list, e.bytes = append(e.list, *p), e.bytes+size
	}
}

// take removes the pushes for a mailbox, and returns those that are recent.
func (e *earlyPushes) take(to string, c clock) (recent []push) {
	e.remove(func(p *push) bool {
		if p.to == to && c.since(p.read.latest) <= maxEarlyAge {
			recent = append(recent, *p)
		}
		return p.to == to
	})
	return recent
}

func (e *earlyPushes) remove(matches func(*push) bool) {
	e.list = slices.DeleteFunc(e.list, func(p push) bool {
		if !matches(&p) {
			return false
		}
		e.bytes -= bodySize(&p.message)
		return true
	})
}

// dropEarlyPushes forgets the pushes for a mailbox in which messages may have ended since.
func (s *session) dropEarlyPushes(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.early.take(to, s.client.clock)
}
