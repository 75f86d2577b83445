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

// unreadHeld is the bit for unreadMail.held in the record of a mailbox.
const unreadHeld = 1

func (u *unreadMail) append(dst []byte) []byte {
	dst = record.AppendUvarints(dst, u.count, u.at)
	dst = record.AppendString(dst, u.sender)
	return append(dst, record.Bit(u.held, unreadHeld))
}

func readUnreadMail(r *record.Reader) *unreadMail {
	return &unreadMail{
		count:  r.Uvarint(),
		at:     r.Uvarint(),
		sender: r.Text(),
		held:   r.Flags(unreadHeld) != 0,
	}
}

func (u *unreadMail) mix(h uint64) uint64 {
	h = digest.Mix(h, u.count)
	h = digest.Mix(h, u.at)
	h = digest.Mix(h, uint64(record.Bit(u.held, unreadHeld)))
	return digest.MixString(h, u.sender)
}

// noteUnread is called for an overdue pending message that does not become a dead letter.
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
	NS, ID string
	// IsOwner says that ID is an owner, whose waiting messages have expired. Then only Unread is set.
	// A device can be in trouble both as an owner and as an id.
	IsOwner bool

	// Failing counts the pending messages that were nacked, and describes the oldest. AgeMS counts from its first nack.
	Failing Fault
	// Held counts the messages that wait behind a failed one.
	Held int
	// Dead counts the dead letters, and describes the one that died last. AgeMS counts from its death.
	Dead Fault
	// Unread counts the messages that expired unread with DefaultTTL, and describes the latest, for
	// 24 hours after its expiry. It also counts the messages of any TTL that a program's lease has left
	// to its owner after a failure. AgeMS counts from the expiry. It has no Message, because the body is gone.
	Unread Fault
}

// Fault counts some messages of a mailbox, and describes one of them.
type Fault struct {
	Count   int
	AgeMS   uint64 // in cluster time
	Sender  string // see Post.Sender
	Message Message
}

// ScanTroubles appends the mailboxes of one step that are in trouble to found. While there is none, the
// first step ends the scan. now is the cluster time.
func (r *Reader) ScanTroubles(from int, now uint64, found []Trouble) (_ []Trouble, next int, more bool) {
	if len(r.failedAt) == 0 && r.withUnread == 0 {
		return found, from, false
	}

	work := 0
	for next = from; next < len(r.boxes) && work < scanStep; next++ {
		work++
		b := r.boxes[next]
		if b == nil || !b.mayHaveTrouble() {
			continue
		}

		work += (len(b.nacked) + len(b.dead)) / messagesPerStep
		t := r.troubleOf(b, now)
		if t.Failing.Count+t.Dead.Count+t.Unread.Count > 0 && !r.concernsPerson(b, &t, now) {
			found = append(found, t)
		}
	}
	return found, next, next < len(r.boxes)
}

// concernsPerson reports whether the trouble of a mailbox is only that a person has missed messages.
func (r *Reader) concernsPerson(b *mailbox, t *Trouble, now uint64) bool {
	wasHeld := b.unread.isRecent(now) && b.unread.held // so the messages were for a program
	return t.IsOwner && !wasHeld && r.leases.SeemsPerson(t.NS, t.ID, t.Unread.Sender)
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
		t.Unread = Fault{Count: int(u.count), AgeMS: now - min(now, u.at), Sender: u.sender}
	}
	return t
}

// failingIn counts the retained messages that await a retry, and describes the oldest one.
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

// deadIn counts the retained dead letters, and describes the one that died last.
func (r *mailroom) deadIn(b *mailbox, now uint64) Fault {
	if b.retainedDead == 0 {
		return Fault{}
	}

	var last uint32
	var until uint64 // rises with the time of death
	for _, slot := range b.dead {
		if m := r.at(slot); m.marks&retained != 0 && m.until >= until {
			last = slot
			until = m.until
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
