package registry

import "cmp"

// Identity names an id of a namespace.
type Identity struct{ NS, ID string }

// MessageID is the UUID of a message, unique within its mailbox.
type MessageID [16]byte

// Body is the content of a message. It is kept in the durable image only, not in memory.
type Body struct {
	From   string
	Binary bool // Data is not JSON (body_b64)
	Data   []byte
	Wall   int64 // when the message was sent, in Unix milliseconds; set by Apply
	// Owner or Service is the recipient of a Deliver; set by Apply.
	Owner, Service string
}

// MessageState is the state of a message.
type MessageState uint8

// The states of a message. Acked and expired messages are tombstones: their bodies are gone.
const (
	MessagePending MessageState = iota + 1
	MessageDead                 // a dead letter, nacked too often
	MessageAcked
	MessageExpired
)

var messageStateNames = [...]string{"", "pending", "dead", "acked", "expired"}

func (s MessageState) String() string { return nameOf(messageStateNames[:], s) }

// Message is what the registry knows of a message, for readers.
type Message struct {
	ID       MessageID
	Offset   uint64 // from 1, rising by 1 with every message of the mailbox
	State    MessageState
	Attempts uint32 // nacks
	Size     uint32 // bytes of the body
	Key      BodyKey
	copyKey  BodyKey // of a copy, whose Key is that of its original: the key of its own records
}

// ReasonKey returns the key of the reason of the last nack. It is Key, except for the copies that a
// Deliver makes.
func (m *Message) ReasonKey() BodyKey { return cmp.Or(m.copyKey, m.Key) }

// BodyKey is the key of a body, and of the reason of the last nack, in the durable image.
type BodyKey [16]byte

// Mailbox has the counts of a mailbox.
type Mailbox struct {
	Pending, Dead, Tombstones int
	Bytes                     uint64   // size of the bodies of pending messages
	DeadBytes                 uint64   // size of the bodies of dead letters
	Oldest                    *Message // the oldest pending message, or nil
	OldestAgeMS               uint64   // its age in cluster time
	Last                      uint64   // the last offset that was given
	Revision                  uint64   // of the last change; 0 for a mailbox that was never used
}

// Gap is a range of offsets in which messages expired unread.
type Gap struct{ From, To uint64 }

// MessagePage is a part of a mailbox, in offset order.
type MessagePage struct {
	Messages []Message
	Next     uint64 // the highest offset in Messages, or that of the request if it is higher
	Gap      *Gap   // messages after the offset of the request that expired, or nil
	// DueMS is the time until the next nacked message that was left out is due, in
	// milliseconds; 0 if none was left out.
	DueMS uint64
}

// MailResult is the result of a command for a mailbox.
type MailResult struct {
	Message Message // the message of a Send or a Requeue
	Acked   int     // messages that an Ack or a DeleteMail ended
	Nacked  int     // messages that a Nack gave back, with those in Dead
	Dead    int     // messages that became dead letters by the Nack
	Pending int     // messages that are pending in the mailbox afterwards; those that a DeleteMail has left
}

// Mailbox returns the counts of the mailbox of an id. They are all zero if it was never
// used. now is the cluster time; see Replica.ClusterNow.
func (s *State) Mailbox(ns, id string, now uint64) Mailbox {
	b := s.mail.mailbox(ns, id)
	if b == nil {
		return Mailbox{}
	}
	v := Mailbox{
		Pending: len(b.pending), Dead: len(b.dead), Tombstones: b.tombstones,
		Bytes: b.bytes, DeadBytes: b.deadBytes, Last: b.last, Revision: b.revision,
	}
	if len(b.pending) > 0 {
		v.Oldest = new(s.mail.messageCopy(b.pending[0]))
		v.OldestAgeMS = s.mail.oldestAge(b, now)
	}
	return v
}

// oldestAge returns the age of the oldest pending message in milliseconds, 0 if there is none.
func (r *mailroom) oldestAge(b *mailbox, now uint64) uint64 {
	if len(b.pending) == 0 {
		return 0
	}
	m := r.at(b.pending[0])
	return now - min(now, m.until-min(m.until, uint64(m.ttl)))
}

// LastOffset returns an offset that is at least as high as every offset ever given in the
// mailbox of an id.
func (s *State) LastOffset(ns, id string) uint64 { return s.lastOffset(s.mail.mailbox(ns, id)) }

// Messages returns pending messages of a mailbox in the order of their offsets: those after
// an offset, and before them the nacked ones up to that offset that are due again. Nacked
// messages that are not due at now (cluster time) are left out.
func (s *State) Messages(ns, id string, after uint64, limit int, now uint64) MessagePage {
	b := s.mail.mailbox(ns, id)
	if b == nil {
		return MessagePage{Next: after, Gap: s.mail.forgottenGap(Identity{ns, id}, after)}
	}
	p := mailPage{mail: &s.mail, limit: limit, now: now, MessagePage: MessagePage{Next: after}}
	again := b.nacked[:s.mail.indexAfter(b.nacked, after)]
	fresh := b.pending[s.mail.indexAfter(b.pending, after):]
	last := b.last
	if !p.addDue(again) || !p.addDue(fresh) {
		last = p.Next
	}
	p.Gap = s.mail.gap(b, after, last)
	return p.MessagePage
}

// mailPage is an unfinished MessagePage.
type mailPage struct {
	MessagePage
	mail  *mailroom
	limit int
	now   uint64
}

// addDue adds the messages of q that are due. It returns false if the page got full.
func (p *mailPage) addDue(q sequence) bool {
	for _, slot := range q {
		m := p.mail.at(slot)
		if p.mail.isStale(slot) {
			continue
		}
		if m.due > p.now {
			p.noteDue(m.due - p.now)
			continue
		}
		if len(p.Messages) >= p.limit {
			return false
		}
		p.Messages = append(p.Messages, p.mail.messageCopy(slot))
		p.Next = max(p.Next, m.offset)
	}
	return true
}

func (p *mailPage) noteDue(ms uint64) {
	if p.DueMS == 0 || ms < p.DueMS {
		p.DueMS = ms
	}
}

// gap returns the range from the first to the last expired message that is after one offset
// and not after another, or nil.
func (r *mailroom) gap(b *mailbox, after, last uint64) *Gap {
	g := Gap{max(b.forgotten.From, after+1), min(b.forgotten.To, last)}
	if g.From > g.To {
		g = Gap{}
	}
	lost := b.lost[r.indexAfter(b.lost, after):]
	if n := r.indexAfter(lost, last); n > 0 {
		g = g.including(r.at(lost[0]).offset).including(r.at(lost[n-1]).offset)
	}
	if g.To == 0 {
		return nil
	}
	return &g
}

// forgottenGap returns the part after an offset of the gap of a forgotten mailbox, or nil.
func (r *mailroom) forgottenGap(who Identity, after uint64) *Gap {
	if len(r.gaps.names) == 0 {
		return nil
	}
	g := r.gaps.find(who.hash()).Gap
	if g.To <= after {
		return nil
	}
	return &Gap{max(g.From, after+1), g.To}
}

// Message returns a message of a mailbox. Ended messages are found as long as their
// tombstones are kept.
func (s *State) Message(ns, id string, message MessageID) (Message, bool) {
	b := s.mail.mailbox(ns, id)
	if b == nil {
		return Message{}, false
	}
	slot, ok := s.mail.find(b, message)
	if !ok {
		return Message{}, false
	}
	return s.mail.messageCopy(slot), true
}

// DeadLetters returns the dead letters after an offset, in the order of their offsets.
func (s *State) DeadLetters(ns, id string, after uint64, limit int) []Message {
	b := s.mail.mailbox(ns, id)
	if b == nil {
		return nil
	}
	slots := b.dead[s.mail.indexAfter(b.dead, after):]
	list := make([]Message, 0, min(len(slots), max(0, limit)))
	for _, slot := range slots {
		if len(list) < limit && !s.mail.isStale(slot) {
			list = append(list, s.mail.messageCopy(slot))
		}
	}
	return list
}

// Record returns the record of a body or a reason that no Flush has passed on yet. For a
// reason that was deleted it returns nil and true, although the durable image may still have
// one. The returned bytes never change.
func (s *State) Record(kind Kind, key []byte) (record []byte, known bool) {
	if len(key) != len(BodyKey{}) {
		return nil, false
	}
	switch kind {
	case KindBody:
		record, known = s.image.mail.bodies[BodyKey(key)]
	case KindReason:
		record, known = s.image.mail.reasons[BodyKey(key)]
	}
	return record, known
}

// Undelivered returns how many messages of all mailboxes are pending or dead letters.
func (s *State) Undelivered() (n int) {
	for _, b := range s.mail.boxes {
		if b != nil {
			n += len(b.pending) + len(b.dead)
		}
	}
	return n
}
