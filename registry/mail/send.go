package mail

import (
	"math"

	"github.com/rollcall/rollcall/registry/core"
)

// Post is a new message.
type Post struct {
	NS      string
	Message MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    Body
	Sender  string    // is charged for the message and its copies; may be empty
	Strict  bool      // readers see no later message while this one is pending
	After   MessageID // unless it is zero, the recipient must know this message
}

// isEarly reports whether a message has overtaken Post.After on its way to a mailbox, which may be nil.
func (s *Store) isEarly(p *Post, b *mailbox) bool {
	return p.After != MessageID{} && !s.knows(b, p.After)
}

// Send puts a message at the end of the mailbox of an id. A repeated Send changes nothing and returns
// the current state of the message.
func (s *Store) Send(p *Post, id string) Result {
	b := s.currentMailbox(p.NS, id)
	if b != nil {
		if slot, known := s.find(b, p.Message); known {
			return s.messageResult(core.Duplicate, b, slot)
		}
	}

	size := len(p.Body.Data)
	if !s.limits.admit(b, uint64(size)) {
		return s.result(core.MailboxFull)
	}
	if s.isEarly(p, b) {
		return s.result(core.NoMessage)
	}
	measure := func() demand { return demand{}.add(b, size) }
	const originals, copies = 1, 0
	if code := s.admitMail(p.NS, p.Sender, size, originals, copies, measure); code != core.OK {
		return s.result(code)
	}

	b = s.prepareMailbox(p.NS, id, b)
	marks := s.personalMarks(s.readerOf(b) == personReader)
	slot := s.addMessage(b, p, marks)
	return s.messageResult(core.OK, b, slot)
}

// prepareMailbox begins a change that fills the mailbox b of an id, and opens it if b is nil. Each
// mailbox needs a revision of its own, since revisions number and order mailboxes.
func (s *Store) prepareMailbox(ns, id string, b *mailbox) *mailbox {
	s.core.NextRevision()
	if b == nil {
		return s.openMailbox(ns, id)
	}
	if b.isEmpty() {
		s.idle.Remove(b.local)
	}
	return b
}

// addMessage adds a new message. Its body goes to the persisted state.
func (s *Store) addMessage(b *mailbox, p *Post, marks mark) uint32 {
	slot := s.takeSlot()
	m := s.at(slot)
	m.id = p.Message
	m.size = uint32(len(p.Body.Data))
	m.ttl = uint32(min(p.TTL, math.MaxUint32))
	m.marks = marks
	if p.Strict {
		m.marks |= strict
	}

	until := core.AddMS(s.core.ClusterMS, uint64(m.ttl))
	s.insertMessage(b, slot, until, s.senders.open(b.NS, p.Sender))
	s.unflushed.keepBody(s.bodyKey(slot), encodeBody(&p.Body, s.core.Wall))
	return slot
}

// insertMessage adds the new message in a slot to a mailbox and to every index.
func (s *Store) insertMessage(b *mailbox, slot uint32, until uint64, sender *account) {
	m := s.at(slot)
	m.box = b.local
	s.ids.Insert(s.hash(b.local, m.id), slot)
	s.enqueue(b, slot, until)
	s.retainBody(slot)
	s.senders.add(sender, slot, m, s.core.Revision)

	s.core.Sum += s.digest(slot)
	s.deadlines.Add(slot)
	s.countBody(slot)
	s.entry.sent++
	s.unflushed.messageChanged(slot, m)
}

// enqueue puts a message at the end of its mailbox, with the next offset.
func (s *Store) enqueue(b *mailbox, slot uint32, until uint64) {
	m := s.at(slot)
	s.changeMailbox(b, func(b *mailbox) {
		b.last++
		b.revision = s.core.Revision
	})
	m.offset = b.last
	m.state = MessagePending
	m.until = until

	s.listPending(b, slot)
	s.recordOccupied(b)
	s.notifyReaders(b)
}

// listPending appends a pending message to the lists of its mailbox.
func (r *mailroom) listPending(b *mailbox, slot uint32) {
	m := r.at(slot)
	b.pending = append(b.pending, slot)
	b.bytes += uint64(m.size)
	if m.attempts > 0 {
		b.nacked = append(b.nacked, slot)
	}
	if m.isBarrier() {
		b.barriers = append(b.barriers, slot)
	}
}

// notifyReaders adds a mailbox to TakeNotified, once for each entry.
func (s *Store) notifyReaders(b *mailbox) {
	if b.notifiedAt != s.core.Index {
		b.notifiedAt = s.core.Index
		s.entry.notified = append(s.entry.notified, b.Identity)
	}
}
