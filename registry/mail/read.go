package mail

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
)

// Message describes a message or its tombstone.
type Message struct {
	ID       MessageID
	Offset   uint64 // from 1, rising by 1 with every message of the mailbox
	State    MessageState
	Attempts uint32  // nacks
	Size     uint32  // bytes of the body
	Key      BodyKey // of the body
	CopyKey  BodyKey // of a copy's own records; its Key names the body of its original
	Strict   bool    // see Post.Strict

	// Only lists of pending messages have these.
	Blocking    bool   // it has failed, and holds back the later messages
	Ordered     bool   // a nack would make it Blocking
	ExpiresInMS uint64 // the time that it has left
}

// IsBarrier reports whether readers see no later message while this one is pending.
func (m *Message) IsBarrier() bool { return m.Strict || m.Blocking }

// ReasonKey returns the key of the reason of the last nack. It is Key, except for the copies that a
// Deliver makes.
func (m *Message) ReasonKey() BodyKey { return cmp.Or(m.CopyKey, m.Key) }

// Mailbox has the counts of a mailbox.
type Mailbox struct {
	Pending, Dead, Tombstones int
	Bytes, DeadBytes          uint64   // bodies of pending messages, and of dead letters
	Oldest                    *Message // the oldest pending message, or nil
	OldestAgeMS               uint64   // its age in cluster time
	Last                      uint64   // the last offset that was assigned
	Revision                  uint64   // of the last change; 0 for a mailbox that was never used
}

// Page is a part of a mailbox, in the order of the offsets.
type Page struct {
	Messages []Message
	Next     uint64 // the highest offset in Messages, or the requested offset if that is higher
	Gap      *Gap   // expired messages after the requested offset, or nil
	// DueMS is the time until the next nacked message that was left out is due, in
	// milliseconds; 0 if none was left out.
	DueMS uint64
}

// Mailbox returns the counts of the mailbox of an id. They are all zero if it was never
// used. now is the cluster time.
func (r *Reader) Mailbox(ns, id string, now uint64) Mailbox {
	b := r.mailbox(ns, id)
	if b == nil {
		return Mailbox{}
	}

	v := Mailbox{
		Pending:    len(b.pending),
		Dead:       len(b.dead),
		Tombstones: b.tombstones,
		Bytes:      b.bytes,
		DeadBytes:  b.deadBytes,
		Last:       b.last,
		Revision:   b.revision,
	}
	if len(b.pending) > 0 {
		v.Oldest = new(r.describe(b.pending[0]))
		v.OldestAgeMS = r.oldestAge(b, now)
	}
	return v
}

// oldestAge returns the age of the oldest pending message in milliseconds, 0 if there is none.
func (r *mailroom) oldestAge(b *mailbox, now uint64) uint64 {
	if len(b.pending) == 0 {
		return 0
	}

	m := r.at(b.pending[0])
	sentAt := m.until - min(m.until, uint64(m.ttl))
	return now - min(now, sentAt)
}

// LastOffset returns an offset that is at least as high as every offset ever assigned in the
// mailbox of an id.
func (r *Reader) LastOffset(ns, id string) uint64 { return r.lastOffset(r.mailbox(ns, id)) }

// Messages returns pending messages of a mailbox in the order of their offsets: those after
// an offset, and before them the nacked ones up to that offset that are due again. Nacked
// messages that are not due at now (cluster time) are left out, and so are the messages behind a strict
// or blocking one.
func (r *Reader) Messages(ns, id string, after uint64, limit int, now uint64) Page {
	p := page{mail: r, free: limit, now: now}
	return p.fill(core.Identity{NS: ns, ID: id}, after)
}

// TimelyMessages is like Messages, but a message that is overdue at now is part of the gap, even if
// no entry has ended it yet.
func (r *Reader) TimelyMessages(ns, id string, after uint64, limit int, now uint64) Page {
	p := page{mail: r, free: limit, now: now, timely: true}
	return p.fill(core.Identity{NS: ns, ID: id}, after)
}

// AllMessages returns the pending messages after an offset that have time left at now (cluster time).
// Unlike Messages, it includes those behind a barrier and those that are not due.
func (r *Reader) AllMessages(ns, id string, after uint64, limit int, now uint64) []Message {
	b := r.mailbox(ns, id)
	if b == nil {
		return nil
	}

	p := page{mail: r, kind: personReader, free: limit, now: now, timely: true, early: true}
	if !b.isInternal() { // nobody nacks an original
		p.kind = r.readerOf(b)
	}
	p.addDue(b.pending[r.indexAfter(b.pending, after):])
	return p.Messages
}

// page is an unfinished Page.
type page struct {
	Page
	mail  *Reader
	kind  readerKind
	free  int // how many more messages fit
	now   uint64
	early bool // it also has the nacked messages that are not due

	timely  bool     // it leaves out overdue messages
	overdue sequence // the overdue messages that leave a gap
}

// fill adds the messages of a mailbox for a reader that has read up to an offset.
func (p *page) fill(name core.Identity, after uint64) Page {
	r := p.mail
	b := r.mailbox(name.NS, name.ID)
	if b == nil {
		return Page{Next: after, Gap: r.forgottenGap(name, after)}
	}

	last := r.lastReadable(b)
	seen := min(after, last)
	again := b.nacked[:r.indexAfter(b.nacked, seen)]
	fresh := b.pending[r.indexAfter(b.pending, seen):r.indexAfter(b.pending, last)]
	if len(again)+len(fresh) > 0 {
		p.kind = r.readerOf(b)
	}

	p.Next = after
	if !p.addDue(again) || !p.addDue(fresh) {
		last = p.Next
	}
	p.Gap = r.gap(b, after, last, p.overdue)
	return p.Page
}

// addDue adds the messages of q that are due. It returns false if the page got full.
func (p *page) addDue(q sequence) bool {
	for _, slot := range q {
		m := p.mail.at(slot)
		if p.mail.isStale(slot) {
			continue
		}
		if p.timely && m.until <= p.now {
			if !p.mail.diesAtExpiry(slot) {
				p.overdue = append(p.overdue, slot)
			}
			continue
		}
		if m.due > p.now && !p.early {
			p.noteDue(m.due - p.now)
			continue
		}
		if p.free <= 0 {
			return false
		}

		v := p.mail.describe(slot)
		v.Blocking = m.marks&blocking != 0
		v.Ordered = p.mail.isOrdered(slot, p.kind)
		v.ExpiresInMS = m.until - min(m.until, p.now)

		p.Messages = append(p.Messages, v)
		p.free--
		p.Next = max(p.Next, m.offset)
	}
	return true
}

func (p *page) noteDue(ms uint64) {
	if p.DueMS == 0 || ms < p.DueMS {
		p.DueMS = ms
	}
}

// gap returns the range from the first to the last expired or overdue message that is after one offset
// and not after another, or nil.
func (r *mailroom) gap(b *mailbox, after, last uint64, overdue sequence) *Gap {
	g := Gap{From: max(b.forgotten.From, after+1), To: min(b.forgotten.To, last)}
	if g.From > g.To {
		g = Gap{}
	}

	for _, lost := range [...]sequence{b.lost, overdue} {
		lost = lost[r.indexAfter(lost, after):]
		if n := r.indexAfter(lost, last); n > 0 {
			g = g.including(r.at(lost[0]).offset)
			g = g.including(r.at(lost[n-1]).offset)
		}
	}

	if g.To == 0 {
		return nil
	}
	return &g
}

// forgottenGap returns the gap of a forgotten mailbox, cut to the offsets above after, or nil.
func (r *mailroom) forgottenGap(name core.Identity, after uint64) *Gap {
	if len(r.gaps.names) == 0 {
		return nil
	}

	g := r.gaps.find(hashName(name)).Gap
	if g.To <= after {
		return nil
	}
	return &Gap{From: max(g.From, after+1), To: g.To}
}

// Message returns a message of a mailbox. Ended messages are found as long as their
// tombstones are kept.
func (r *Reader) Message(ns, id string, message MessageID) (Message, bool) {
	b := r.mailbox(ns, id)
	if b == nil {
		return Message{}, false
	}
	slot, ok := r.find(b, message)
	if !ok {
		return Message{}, false
	}
	return r.describe(slot), true
}

// OwnerMessage is Message for a message to an owner, and also returns the id of its mailbox. A dead letter
// that was requeued has outlived its original, so its state in the device's mailbox counts.
func (r *Reader) OwnerMessage(ns, owner string, message MessageID) (m Message, id string, known bool) {
	m, known = r.Message(ns, ownerMailbox+owner, message)
	if m.State == MessageExpired && r.core.Rules >= core.ReliableMailRules {
		requeued, _ := r.Message(ns, owner, message)
		if requeued.State == MessagePending || requeued.State == MessageAcked {
			return requeued, owner, true
		}
	}
	return m, ownerMailbox + owner, known
}

// DeadLetters returns the dead letters after an offset, in the order of their offsets.
func (r *Reader) DeadLetters(ns, id string, after uint64, limit int) []Message {
	b := r.mailbox(ns, id)
	if b == nil {
		return nil
	}

	slots := b.dead[r.indexAfter(b.dead, after):]
	list := make([]Message, 0, min(len(slots), max(0, limit)))
	for _, slot := range slots {
		if len(list) < limit && !r.isStale(slot) {
			list = append(list, r.describe(slot))
		}
	}
	return list
}

// describe returns a copy of a message for readers.
func (r *mailroom) describe(slot uint32) (v Message) {
	m := r.at(slot)
	v.ID = m.id
	v.Offset = m.offset
	v.State = m.state
	v.Attempts = m.attempts
	v.Size = m.size
	v.Strict = m.marks&strict != 0

	if m.marks&copied == 0 {
		v.Key = r.bodyKey(slot)
	} else {
		v.Key = r.sources.get(slot)
		v.CopyKey = r.bodyKey(slot)
	}
	return v
}

// Waiting returns how many messages wait for an owner: no device has acknowledged them.
func (r *Reader) Waiting(ns, owner string) int {
	if b := r.mailbox(ns, ownerMailbox+owner); b != nil {
		return len(b.pending)
	}
	return 0
}

// WaitingIn returns how many messages wait for all owners of a namespace.
func (r *Reader) WaitingIn(ns string) int { return r.waiting[ns] }

// OwnerMailbox returns the id of the mailbox in which messages wait for an owner.
func OwnerMailbox(owner string) string { return ownerMailbox + owner }
