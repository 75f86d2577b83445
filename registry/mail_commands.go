package registry

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/core"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// Send puts a message at the end of an id's mailbox. The same id again, for as
// long as the message or its tombstone is kept, has no effect.
type Send struct {
	NS, ID  string // of the mailbox
	Message MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    Body
	// Sender is charged for the message: SenderToken or another prefix, and a name. It needs
	// SenderRules, and may be empty.
	Sender string
}

func (c *Send) rules() uint32 { return rulesWithSender(0, c.Sender) }
func (*Send) effect() effect  { return growsState }
func (c *Send) size() int {
	return namedSize(c.NS, c.ID) + len(c.Body.From) + len(c.Body.Data) + len(c.Sender)
}

func (c *Send) encode(dst []byte) []byte {
	dst = append(record.AppendString(record.AppendString(appendKindAndSender(dst, kindSend, kindSendAs, c.Sender), c.NS), c.ID), c.Message[:]...)
	return appendContent(binary.AppendUvarint(dst, c.TTL), &c.Body)
}

// appendContent appends the fields of a body that its sender sets.
func appendContent(dst []byte, b *Body) []byte {
	dst = append(record.AppendString(dst, b.From), record.Bit(b.Binary, 1))
	return append(binary.AppendUvarint(dst, uint64(len(b.Data))), b.Data...)
}

// content reads what appendContent has appended. Data aliases the input.
func (r *reader) content() Body {
	return Body{From: r.Text(), Binary: r.Flags(1) != 0, Data: r.Bytes()}
}

func (*Send) decode(r *reader, kind commandKind) Command {
	return &Send{Sender: r.sender(kind == kindSendAs), NS: r.Text(), ID: r.Text(), Message: r.messageID(), TTL: r.Uvarint(), Body: r.content()}
}

// apply puts a message at the end of a mailbox. A repeated Send changes nothing and gets
// the current state of the message.
func (c *Send) apply(s *State) Result {
	b := s.currentMailbox(c.NS, c.ID)
	if b != nil {
		if slot, known := s.mail.find(b, c.Message); known && !(planted && s.core.Faults.DuplicateSendAgain) {
			return s.withMail(s.unchangedResult(Duplicate), b, &MailResult{Message: s.mail.messageCopy(slot)})
		}
	}
	if !s.kept.Mail.admit(b, uint64(len(c.Body.Data))) {
		return s.unchangedResult(MailboxFull)
	}
	measure := func() demand { return demand{}.add(b, len(c.Body.Data)) }
	if code := s.admitMail(c.NS, c.Sender, len(c.Body.Data), 1, 0, measure); code != OK {
		return s.unchangedResult(code)
	}
	b = s.prepareMailbox(c.NS, c.ID, b)
	slot := s.addMessage(b, c, 0)
	return s.withMail(s.unchangedResult(OK), b, &MailResult{Message: s.mail.messageCopy(slot)})
}

// prepareMailbox begins a change that fills the mailbox b of an id, and opens it if b is nil. Each
// mailbox needs a revision of its own, since revisions number and order mailboxes.
func (s *State) prepareMailbox(ns, id string, b *mailbox) *mailbox {
	s.core.NextRevision()
	if b == nil {
		return s.openMailbox(ns, id)
	}
	if b.isEmpty() {
		s.mail.idle.Remove(b.local)
	}
	return b
}

// withMail adds the MailResult to the result of a command.
func (s *State) withMail(r Result, b *mailbox, m *MailResult) Result {
	if b != nil {
		m.Pending = len(b.pending)
	}
	r.Mail = m
	return r
}

// addMessage adds the message of a Send. Its body goes to the durable image.
func (s *State) addMessage(b *mailbox, c *Send, marks mark) uint32 {
	slot := s.mail.takeSlot()
	m := s.mail.at(slot)
	m.id, m.size, m.marks = c.Message, uint32(len(c.Body.Data)), marks
	m.ttl = uint32(min(c.TTL, math.MaxUint32))
	s.insertMessage(b, slot, core.AddMS(s.core.ClusterMS, uint64(m.ttl)), s.mail.senders.open(b.NS, c.Sender))
	s.image.mail.keepBody(s.mail.bodyKey(slot), appendBody(&c.Body, s.core.Wall))
	return slot
}

// insertMessage adds the new message in a slot to a mailbox and to every index.
func (s *State) insertMessage(b *mailbox, slot uint32, until uint64, sender *account) {
	m := s.mail.at(slot)
	m.box = b.local
	s.mail.ids.Insert(s.mail.hash(b.local, m.id), slot)
	s.enqueue(b, slot, until)
	s.mail.retainBody(slot)
	s.mail.senders.add(sender, slot, m, s.core.Revision)
	s.core.Sum += s.mail.digest(slot)
	s.mail.deadlines.Add(slot)
	s.mail.countBody(slot)
	s.entry.sent++
	s.image.mail.messageChanged(slot, m)
}

// enqueue puts a message at the end of its mailbox, with the next offset.
func (s *State) enqueue(b *mailbox, slot uint32, until uint64) {
	m := s.mail.at(slot)
	s.changeMailbox(b, func(b *mailbox) {
		b.last++
		b.revision = s.core.Revision
	})
	m.offset, m.state, m.until = b.last, MessagePending, until
	b.pending = append(b.pending, slot)
	b.bytes += uint64(m.size)
	s.mail.recordOccupied(b)
	s.notifyReaders(b)
}

// notifyReaders adds a mailbox to Outcome.Mail, once for each entry.
func (s *State) notifyReaders(b *mailbox) {
	if b.rung != s.core.Index {
		b.rung = s.core.Index
		s.entry.mail = append(s.entry.mail, b.Identity)
	}
}

// Requeue moves a dead letter to the end of its mailbox, and counts its nacks from 0.
type Requeue struct {
	NS, ID  string
	Message MessageID
}

func (*Requeue) rules() uint32  { return 0 }
func (*Requeue) effect() effect { return growsState }
func (c *Requeue) size() int    { return namedSize(c.NS, c.ID) }

func (c *Requeue) encode(dst []byte) []byte {
	return append(record.AppendString(record.AppendString(kindRequeue.append(dst), c.NS), c.ID), c.Message[:]...)
}

func (*Requeue) decode(r *reader, _ commandKind) Command {
	return &Requeue{NS: r.Text(), ID: r.Text(), Message: r.messageID()}
}

// apply puts a dead letter at the end of its mailbox.
func (c *Requeue) apply(s *State) Result {
	b := s.currentMailbox(c.NS, c.ID)
	if b == nil {
		return s.unchangedResult(NoMessage)
	}
	slot, known := s.mail.find(b, c.Message)
	if !known || s.mail.at(slot).state != MessageDead {
		return s.unchangedResult(NoMessage)
	}
	if !s.kept.Mail.admit(b, uint64(s.mail.at(slot).size)) { // a dead letter already counts for all other limits
		return s.unchangedResult(MailboxFull)
	}
	s.core.NextRevision()
	s.requeueMessage(b, slot)
	return s.withMail(s.unchangedResult(OK), b, &MailResult{Message: s.mail.messageCopy(slot)})
}

// requeueMessage makes a dead letter a pending message with a new offset. Its records keep
// their keys, which have the first offset.
func (s *State) requeueMessage(b *mailbox, slot uint32) {
	s.unlistMessages(b, slot)
	s.forgetReason(slot)
	first := s.mail.firstOffset(slot)
	s.changeMessage(slot, func(m *message) {
		m.attempts = 0
		m.marks |= moved
		s.mail.first[slot] = first
		s.enqueue(b, slot, core.AddMS(s.core.ClusterMS, uint64(m.ttl)))
	})
	s.mail.deadlines.Fix(slot)
}

// changeMessage changes a message by f, and updates the digest and the durable image.
func (s *State) changeMessage(slot uint32, f func(*message)) {
	m := s.mail.at(slot)
	s.core.Sum -= s.mail.digest(slot)
	f(m)
	s.core.Sum += s.mail.digest(slot)
	s.image.mail.messageChanged(slot, m)
}

// Ack ends messages: all up to an offset, or those in Messages. With an epoch it has an
// effect only while that epoch holds the id.
type Ack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	UpTo     uint64
	Messages []MessageID
}

func (*Ack) rules() uint32  { return 0 }
func (*Ack) effect() effect { return changesRecords }
func (c *Ack) size() int    { return namedSize(c.NS, c.ID) + len(MessageID{})*len(c.Messages) }

func (c *Ack) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(kindAck.append(dst), c.NS), c.ID), c.Epoch)
	return appendMessageIDs(binary.AppendUvarint(dst, c.UpTo), c.Messages)
}

func (*Ack) decode(r *reader, _ commandKind) Command {
	return &Ack{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint(), UpTo: r.Uvarint(), Messages: r.messageIDs()}
}

// apply ends messages that were read.
func (c *Ack) apply(s *State) Result {
	if r, refused := s.checkEpoch(c.NS, c.ID, c.Epoch); refused {
		return r
	}
	b := s.currentMailbox(c.NS, c.ID)
	if c.UpTo > s.lastOffset(b) {
		return s.unchangedResult(BeyondEnd)
	}
	slots, known := s.pendingAmong(b, c.Messages)
	if !known {
		return s.unchangedResult(NoMessage)
	}
	if b == nil {
		return s.withMail(s.unchangedResult(OK), nil, &MailResult{})
	}
	slots = append(slots, s.readUpTo(b, c.UpTo)...)
	slots = s.mail.sortByOffset(slots)
	if len(slots) > 0 {
		originals := s.mail.waitingOriginals(slots)
		s.core.NextRevision()
		s.endAcked(b, slots)
		for _, slot := range originals {
			s.endOriginal(slot)
		}
		s.topUp(b)
	}
	return s.withMail(s.unchangedResult(OK), b, &MailResult{Acked: len(slots)})
}

// readUpTo returns the pending messages that an Ack up to an offset ends. These do not
// include nacked messages that await their redelivery, except at rules level 0.
func (s *State) readUpTo(b *mailbox, offset uint64) []uint32 {
	slots := b.pending[:s.mail.indexAfter(b.pending, offset)]
	if s.core.Rules == 0 || len(b.nacked) == 0 {
		return slots
	}
	return slices.DeleteFunc(slices.Clone(slots), func(slot uint32) bool { return s.mail.at(slot).awaitsRedelivery() })
}

// checkEpoch refuses a request whose epoch does not hold the id, because the epoch has ended
// or never existed. Epoch 0 is not checked.
func (s *State) checkEpoch(ns, id string, epoch uint64) (Result, bool) {
	if epoch == 0 {
		return Result{}, false
	}
	slot, alive := s.findID(ns, id)
	if alive && s.leases.at(slot).epoch == epoch {
		return Result{}, false
	}
	if alive {
		r := s.unchangedResult(Superseded)
		r.CurrentEpoch = s.leases.at(slot).epoch
		return r, true
	}
	c := s.endedCertificate(ns, id, epoch)
	if c == nil {
		c = s.certificates.newest(ns, id)
	}
	if c == nil {
		return s.unchangedResult(NotFound), true
	}
	r := s.unchangedResult(Ended)
	r.Certificate = &c.Certificate
	return r, true
}

// lastOffset returns the last offset that was given in a mailbox. If there is no mailbox (nil),
// it returns the floor, which no offset of a forgotten mailbox exceeds.
func (s *State) lastOffset(b *mailbox) uint64 {
	if b == nil {
		return s.mail.floor
	}
	return b.last
}

// pendingAmong returns the pending ones among some messages. known is false if ids were given
// and the mailbox knows none of them.
func (s *State) pendingAmong(b *mailbox, ids []MessageID) (pending []uint32, known bool) {
	if b == nil {
		return nil, len(ids) == 0
	}
	known = len(ids) == 0
	for _, id := range ids {
		slot, ok := s.mail.find(b, id)
		known = known || ok
		if ok && s.mail.at(slot).state == MessagePending {
			pending = append(pending, slot)
		}
	}
	return pending, known
}

// sortByOffset sorts slots of one mailbox by offset and removes repetitions.
func (r *mailroom) sortByOffset(slots []uint32) []uint32 {
	byOffset := func(a, b uint32) int { return cmp.Compare(r.at(a).offset, r.at(b).offset) }
	if !slices.IsSortedFunc(slots, byOffset) {
		slices.SortFunc(slots, byOffset)
	}
	return slices.Compact(slots)
}

// endAcked turns pending messages into tombstones.
func (s *State) endAcked(b *mailbox, slots []uint32) {
	s.markMailboxChanged(b)
	s.unlistMessages(b, slots...)
	if planted && s.core.Faults.OffsetReused && s.mail.at(slots[len(slots)-1]).offset == b.last {
		s.changeMailbox(b, func(b *mailbox) { b.last-- })
	}
	for _, slot := range slots {
		s.makeTombstone(b, slot, MessageAcked)
	}
}

// The delay after which a nacked message is due again, in milliseconds. It doubles with
// every nack.
const (
	nackFirst = 200
	nackMax   = 30_000
)

// Nack gives messages back. Each is delivered again after a delay that doubles with
// every nack, and nack number Retention.Mail.MaxAttempts makes it a dead letter.
type Nack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	Messages []MessageID
	// Attempt is the number of this nack, as its sender counts them. Only messages of
	// which it is the next nack are changed, so that a repeated Nack has no effect. 0: all.
	Attempt uint32
	Reason  string
}

func (*Nack) rules() uint32  { return 0 }
func (*Nack) effect() effect { return changesRecords }
func (c *Nack) size() int {
	return namedSize(c.NS, c.ID) + len(MessageID{})*len(c.Messages) + len(c.Reason)
}

func (c *Nack) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(kindNack.append(dst), c.NS), c.ID), c.Epoch)
	dst = appendMessageIDs(dst, c.Messages)
	return record.AppendString(binary.AppendUvarint(dst, uint64(c.Attempt)), c.Reason)
}

func (*Nack) decode(r *reader, _ commandKind) Command {
	return &Nack{
		NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint(), Messages: r.messageIDs(),
		Attempt: r.Uvarint32(), Reason: r.Text(),
	}
}

// apply gives messages back, or makes dead letters of them.
func (c *Nack) apply(s *State) Result {
	if r, refused := s.checkEpoch(c.NS, c.ID, c.Epoch); refused {
		return r
	}
	b := s.currentMailbox(c.NS, c.ID)
	slots, known := s.pendingAmong(b, c.Messages)
	if !known {
		return s.unchangedResult(NoMessage)
	}
	slots = s.mail.withoutRepeats(s.mail.sortByOffset(slots), c.Attempt)
	if len(slots) == 0 {
		return s.withMail(s.unchangedResult(OK), b, &MailResult{})
	}
	revision := s.core.NextRevision()
	done := &MailResult{Nacked: len(slots), Dead: s.countNacks(b, slots, c.Reason)}
	return s.withMail(Result{Revision: revision}, b, done)
}

// withoutRepeats returns the messages whose next nack has the number attempt, so that a
// repeated Nack has no effect. With attempt 0 it returns all.
func (r *mailroom) withoutRepeats(slots []uint32, attempt uint32) []uint32 {
	if attempt == 0 {
		return slots
	}
	return slices.DeleteFunc(slots, func(slot uint32) bool { return r.at(slot).attempts+1 != attempt })
}

// countNacks counts one more nack for each of some pending messages. It returns how many of
// them became dead letters.
func (s *State) countNacks(b *mailbox, slots []uint32, reason string) (died int) {
	s.markMailboxChanged(b)
	var dead []uint32
	for _, slot := range slots {
		s.keepReason(slot, reason)
		if s.mail.at(slot).attempts+1 >= s.maxAttempts() {
			dead = append(dead, slot)
		} else {
			s.postponeMessage(b, slot)
		}
	}
	s.makeDeadLetters(b, dead)
	return len(dead)
}

// maxAttempts is the number of the nack that makes a dead letter.
func (s *State) maxAttempts() uint32 {
	if planted && s.core.Faults.NackKills {
		return s.kept.Mail.MaxAttempts - 1
	}
	return s.kept.Mail.MaxAttempts
}

// postponeMessage makes a nacked message due again after its delay.
func (s *State) postponeMessage(b *mailbox, slot uint32) {
	if s.mail.at(slot).attempts == 0 {
		s.mail.insertInto(&b.nacked, slot)
	}
	s.changeMessage(slot, func(m *message) {
		m.due = core.AddMS(s.core.ClusterMS, nackDelay(m.attempts))
		m.attempts++
		if planted && s.core.Faults.BackoffForgotten {
			m.due = s.core.ClusterMS
		}
	})
	s.notifyReaders(b)
}

// nackDelay returns the delay after a nack, given the number of nacks before it.
func nackDelay(nacks uint32) uint64 { return min(nackMax, uint64(nackFirst)<<min(nacks, 16)) }

// makeDeadLetters turns pending messages into dead letters.
func (s *State) makeDeadLetters(b *mailbox, slots []uint32) {
	s.unlistMessages(b, slots...)
	limits := s.kept.Mail
	for _, slot := range slots {
		s.changeMessage(slot, func(m *message) {
			m.attempts++
			m.state, m.until, m.due = MessageDead, core.AddMS(s.core.ClusterMS, limits.DeadMS), 0
		})
		s.mail.deadlines.Fix(slot)
		s.mail.insertInto(&b.dead, slot)
		s.mail.dead++
	}
	b.deadBytes += s.mail.bodyBytes(slots)
	s.trimDead(b, int(limits.Dead), 2*len(slots))
}

// trimDead expires the dead letters beyond keep, but at most steps of them, so that one entry
// does not take long after the limit was lowered.
func (s *State) trimDead(b *mailbox, keep, steps int) {
	if n := min(steps, len(b.dead)-keep); n > 0 {
		for _, slot := range s.mail.oldestDead(b, n) {
			s.expireMessage(slot)
		}
	}
}

// oldestDead returns the n dead letters of a mailbox that would expire first.
func (r *mailroom) oldestDead(b *mailbox, n int) []uint32 {
	if n == 1 {
		return []uint32{slices.MinFunc(b.dead, r.byUntil)}
	}
	dead := slices.Clone(b.dead)
	slices.SortFunc(dead, r.byUntil)
	return dead[:n]
}
