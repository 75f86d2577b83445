package mail

import (
	"strings"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

const (
	// DefaultTTL is the TTL of a message whose sender has chosen none, in milliseconds. A sender
	// that chooses a TTL accepts that the message may expire, so that is no trouble.
	DefaultTTL = 24 * 60 * 60 * 1000

	// unreadMS is how long a mailbox remembers that messages have expired unread.
	unreadMS = 24 * 60 * 60 * 1000
)

// unreadMail counts the messages of a mailbox that have expired unread with the default TTL, or
// as originals that were held back.
type unreadMail struct {
	count  uint64 // since the last pause of unreadMS
	at     uint64 // cluster time of the latest
	sender string // of the latest
	held   bool   // one was held back, so it was for a program
}

func (u *unreadMail) isRecent(now uint64) bool { return u != nil && now < u.at+unreadMS }

func (u *unreadMail) append(dst []byte) []byte {
	dst = record.AppendString(record.AppendUvarints(dst, u.count, u.at), u.sender)
	return append(dst, record.Bit(u.held, 1))
}

func readUnreadMail(r *record.Reader) *unreadMail {
	return &unreadMail{count: r.Uvarint(), at: r.Uvarint(), sender: r.Text(), held: r.Flags(1) != 0}
}

func (u *unreadMail) mix(h uint64) uint64 {
	h = digest.Mix(digest.Mix(h, u.count), u.at)
	return digest.MixString(digest.Mix(h, uint64(record.Bit(u.held, 1))), u.sender)
}

// noteUnread is called for a pending message whose time is over, and that becomes no dead letter.
func (s *Store) noteUnread(slot uint32) {
	m := s.at(slot)
	b := s.boxes[m.box]
	held := m.marks&original != 0 && s.isHeldBack(slot)
	isUnexpected := m.ttl == DefaultTTL && m.isForProgram(s.readerOf(b))
	if !held && !isUnexpected {
		return
	}

	u := &unreadMail{count: 1, at: s.core.ClusterMS, sender: s.senders.of(slot).sender, held: held}
	if b.unread.isRecent(u.at) {
		u.count += b.unread.count
		u.held = held || b.unread.held
	}
	s.setUnread(b, u)
}

// setUnread replaces mailbox.unread.
func (s *Store) setUnread(b *mailbox, u *unreadMail) {
	if b.unread != nil {
		s.withUnread--
	}
	if u != nil {
		s.withUnread++
	}
	s.changeMailbox(b, func(b *mailbox) { b.unread = u })
}

// Trouble says what is wrong with the mail of a program or a device.
type Trouble struct {
	NS, ID  string
	IsOwner bool // ID is an owner, and the messages have waited for its devices
	WasHeld bool // some of these were held back, so the owner is no person

	Failing, Dead, Unread Fault
	Held                  int // messages behind a failed one
}

// Fault describes some messages of a mailbox by one of them.
type Fault struct {
	Count   int
	AgeMS   uint64
	Sender  string
	Message Message
}

// ScanTroubles passes the mailboxes that are in trouble to add. now is the cluster time.
func (s *Store) ScanTroubles(from int, now uint64, add func(Trouble)) (next int, more bool) {
	if len(s.failedAt) == 0 && s.withUnread == 0 {
		return from, false
	}

	work := 0
	for next = from; next < len(s.boxes) && work < scanStep; next++ {
		work++
		b := s.boxes[next]
		if b == nil || !b.mayHaveTrouble() {
			continue
		}

		work += (len(b.nacked) + len(b.dead)) / messagesPerStep
		if t := s.troubleOf(b, now); t.Failing.Count+t.Dead.Count+t.Unread.Count > 0 {
			add(t)
		}
	}
	return next, next < len(s.boxes)
}

func (b *mailbox) mayHaveTrouble() bool {
	return len(b.nacked) > 0 || b.retainedDead > 0 || b.unread != nil
}

// messagesPerStep is how many nacked messages or dead letters cost a scan as much as one mailbox.
const messagesPerStep = 16

func (r *mailroom) troubleOf(b *mailbox, now uint64) Trouble {
	t := Trouble{NS: b.NS, Failing: r.failingIn(b, now), Dead: r.deadIn(b, now)}
	t.ID, t.IsOwner = strings.CutPrefix(b.ID, ownerMailbox)

	if r.isBlocked(b) {
		t.Held = len(b.pending) - r.indexAfter(b.pending, r.lastReadable(b))
	}
	if u := b.unread; u.isRecent(now) {
		t.WasHeld = u.held
		t.Unread = Fault{Count: int(u.count), AgeMS: now - min(now, u.at), Sender: u.sender}
	}
	return t
}

// failingIn describes the retained messages that await a retry by the oldest one.
func (r *mailroom) failingIn(b *mailbox, now uint64) (f Fault) {
	for _, slot := range b.nacked {
		if r.at(slot).marks&retained == 0 || r.isStale(slot) {
			continue
		}

		if f.Count == 0 {
			f = r.faultOf(slot, now)
		}
		f.Count++
	}
	return f
}

// deadIn describes the retained dead letters by the one that died last.
func (r *mailroom) deadIn(b *mailbox, now uint64) Fault {
	if b.retainedDead == 0 {
		return Fault{}
	}

	var last uint32
	var until uint64 // rises with the time of death
	for _, slot := range b.dead {
		if m := r.at(slot); m.marks&retained != 0 && m.until >= until {
			last, until = slot, m.until
		}
	}

	f := r.faultOf(last, now)
	f.Count = int(b.retainedDead)
	return f
}

func (r *mailroom) faultOf(slot uint32, now uint64) Fault {
	return Fault{
		AgeMS:   now - min(now, r.failedAt[slot]),
		Sender:  r.senders.of(slot).sender,
		Message: r.describe(slot),
	}
}
