package clientsdk

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// quietCheckEvery is how often Sending looks for leases at most.
const quietCheckEvery = 50 * time.Millisecond

// session passes what happens on the transport's WebSocket to leases and inboxes.
type session struct {
	client *Client

	mu             sync.Mutex          // guards the fields below
	link           *transport.Link     // the link that takes requests; nil if there is none
	keepers        map[uint64]*keeper  // by epoch
	inboxes        map[string][]*inbox // by mailbox
	pushedTo       map[string]uint64   // the highest offset that link has pushed, for up to wire.MaxSessionLeases mailboxes
	early          earlyPushes
	lastQuietCheck time.Time
	lostLink       bool // at least one link has ended
}

func newSession(c *Client) *session {
	return &session{client: c, keepers: map[uint64]*keeper{}, inboxes: map[string][]*inbox{}}
}

// LinkChanged notes the link for new requests. Inboxes to which the previous link pushed
// messages have to ask again. The node reports the end of a lease only after it has
// received a heartbeat of that lease on this link. So each lease sends one soon, and does
// not wait for T/3.
func (s *session) LinkChanged(l *transport.Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.link, s.pushedTo = l, map[string]uint64{}
	s.lostLink = s.lostLink || l == nil
	if l != nil {
		s.client.renewer.renewWithin(maxClockCheck, slices.Collect(maps.Values(s.keepers))...)
	}
	for _, k := range s.keepers {
		k.cancelLeave()
	}
	for _, list := range s.inboxes {
		for _, b := range list {
			notify.Wake(b.pushReady)
		}
	}
}

// cancelLeave renews a lease with Registration.LeaveOnClose at once, over HTTP if there is no
// link. A proxy may have closed a link in the client's name, and only a seq that this link has
// not carried cancels that leave. The retry of a request that was in flight does not.
func (k *keeper) cancelLeave() {
	if k.leavesOnClose && k.client.base.Err() == nil {
		k.lease.renewNow()
	}
}

// Sending has leases renewed together with a message, ack or nack, if nothing was
// acknowledged for them for T/6. The connection is in use anyway, and their next heartbeats
// are due later. It looks for such leases at most every 50 ms.
func (s *session) Sending(op string) {
	if op != wire.OpSend && op != wire.OpAck && op != wire.OpNack {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastQuietCheck) < quietCheckEvery {
		return
	}
	s.lastQuietCheck = now
	quiet := slices.DeleteFunc(slices.Collect(maps.Values(s.keepers)), func(k *keeper) bool { return !k.lease.isQuiet() })
	s.client.renewer.renewWithin(0, quiet...)
}

// Pushed handles a frame that the node has sent unasked. It ignores frames that it
// cannot read or that nobody here waits for, because the same facts can also be learned by
// asking.
func (s *session) Pushed(l *transport.Link, op string, frame []byte) {
	switch op {
	case wire.OpMessage:
		var p wire.PushedMessage
		if json.Unmarshal(frame, &p) == nil && p.NS == s.client.config.Namespace {
			s.deliverMessage(&push{link: l, to: p.To, message: p.Message, read: l.ReadTimeOf(p.SessionMS)})
		}
	case wire.OpLost:
		var p wire.LostLease
		if json.Unmarshal(frame, &p) == nil {
			s.reportLost(&p)
		}
	}
}

// deliverMessage passes a push to the inboxes of its mailbox. It drops the pushes of a link that the session
// has left, because they would make an inbox forget what the current link has pushed.
func (s *session) deliverMessage(p *push) {
	s.mu.Lock()
	if p.link != s.link {
		s.mu.Unlock()
		return
	}

	last, known := s.pushedTo[p.to]
	p.first = !known && len(s.pushedTo) < wire.MaxSessionLeases
	if known || p.first {
		s.pushedTo[p.to] = max(last, p.message.Offset)
	}

	list := s.inboxes[p.to]
	if len(list) == 0 {
		s.early.add(p)
	}
	s.mu.Unlock()
	for _, b := range list {
		b.receivePush(p)
	}
}

// reportLost tells the keeper of a lease that the lease has ended. If the report has no certificate,
// the response to a heartbeat gives the reason.
func (s *session) reportLost(p *wire.LostLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch k := s.keepers[p.Epoch]; {
	case k == nil:
	case p.Certificate == nil:
		k.lease.renewNow()
	default:
		k.lost.Store(&LostError{ID: p.ID, Epoch: p.Epoch, cause: causeOf(p.Certificate), Certificate: p.Certificate})
		s.client.renewer.wake(k)
	}
}

// subscribeInbox passes pushed messages to an inbox until unsubscribe is called. It
// replaces the list of the mailbox and never changes it, so that deliverMessage can read it
// without the lock.
func (s *session) subscribeInbox(b *inbox) (unsubscribe func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inboxes[b.id] = append(slices.Clone(s.inboxes[b.id]), b)
	for _, p := range s.early.take(b.id, s.client.clock) {
		if p.link == b.lease.pushedBy.Load() {
			b.receivePush(&p)
		}
	}
	if last := s.pushedTo[b.id]; last != 0 && s.link == b.lease.pushedBy.Load() {
		b.noteEarlierPushes(s.link, last)
	}

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		rest := slices.DeleteFunc(slices.Clone(s.inboxes[b.id]), func(other *inbox) bool { return other == b })
		if s.inboxes[b.id] = rest; len(rest) == 0 {
			delete(s.inboxes, b.id)
		}
	}
}

// watchEpochEnd has the session report the end of this epoch to the keeper, and no longer
// that of the previous one. 0 means no epoch.
func (k *keeper) watchEpochEnd(epoch uint64) {
	s := k.client.session
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.keepers, k.watchedEpoch)
	if epoch == 0 {
		s.early.take(k.lease.ID(), s.client.clock) // the next holder gets them
	}
	if k.watchedEpoch = epoch; epoch != 0 {
		s.keepers[epoch] = k
		if s.lostLink { // it may have carried the registration
			k.cancelLeave()
		}
	}
}

// A node begins to push as soon as it has granted a lease, which is before the program can call
// Inbox. The session keeps these messages for a moment, so that they need not be sent again.
const (
	maxEarlyAge   = 3 * time.Second // later, another reader may have acknowledged them
	maxEarlyCount = 256
	maxEarlyBytes = 1 << 20
)

// push is a pushed message.
type push struct {
	link    *transport.Link
	to      string
	message wire.Message
	read    transport.ReadTime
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
func (e *earlyPushes) take(to string, c bootclock.Clock) (recent []push) {
	e.list = slices.DeleteFunc(e.list, func(p push) bool {
		if p.to != to {
			return false
		}
		if e.bytes -= bodySize(&p.message); c.Since(p.read.Latest) <= maxEarlyAge {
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
