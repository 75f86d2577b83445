package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// RedeliveryRules is the rules level from which Redeliver may be proposed.
const RedeliveryRules = 3

// Redeliver records that nacked messages were handed to a reader again, so that an Ack up to
// an offset ends them. The end of their delay is not enough: a reader that is still busy with
// later messages would then acknowledge a message that nobody has retried.
//
// Redeliver takes no revision. The codes are OK and RulesTooOld.
type Redeliver struct {
	NS, ID     string // of the mailbox
	Deliveries []Delivery
}

func (*Redeliver) rules() uint32  { return RedeliveryRules }
func (*Redeliver) effect() effect { return changesRecords }
func (c *Redeliver) size() int    { return namedSize(c.NS, c.ID) + deliverySize*len(c.Deliveries) }

func (c *Redeliver) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(kindRedeliver.append(dst), c.NS), c.ID), uint64(len(c.Deliveries)))
	for _, d := range c.Deliveries {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, d.Offset), uint64(d.Attempts))
	}
	return dst
}

func (*Redeliver) decode(r *reader, _ commandKind) Command {
	c := &Redeliver{NS: r.Text(), ID: r.Text()}
	for n := r.Count(2); n > 0 && !r.Failed(); n-- {
		c.Deliveries = append(c.Deliveries, Delivery{r.Uvarint(), r.Uvarint32()})
	}
	return c
}

func (c *Redeliver) apply(s *State) Result {
	b := s.mail.mailbox(c.NS, c.ID)
	for _, d := range c.Deliveries {
		if slot, ok := s.mail.findAwaiting(b, d); ok {
			s.changeMessage(slot, func(m *message) { m.due = 0 })
		}
	}
	return s.unchangedResult(OK)
}

// Delivery identifies a message as a reader saw it. It matches nothing once the message was
// nacked again or requeued, so a late Redeliver is harmless.
type Delivery struct {
	Offset   uint64
	Attempts uint32
}

// deliverySize bounds the size of an encoded Delivery, in bytes.
const deliverySize = 16

// awaitsRedelivery reports whether a pending message has not been delivered since its last
// nack. Only Redeliver clears due, so below RedeliveryRules this holds for every nacked message.
func (m *message) awaitsRedelivery() bool { return m.attempts > 0 && m.due != 0 }

// Redelivery returns the command to commit when these messages are handed to a reader, or nil
// if none is needed.
func (s *State) Redelivery(ns, id string, messages []Message) *Redeliver {
	b := s.mail.mailbox(ns, id)
	var deliveries []Delivery
	for i := range messages {
		d := Delivery{messages[i].Offset, messages[i].Attempts}
		if _, ok := s.mail.findAwaiting(b, d); ok {
			deliveries = append(deliveries, d)
		}
	}
	if deliveries == nil || s.core.Rules < RedeliveryRules {
		return nil
	}
	return &Redeliver{NS: ns, ID: id, Deliveries: deliveries}
}

// findAwaiting returns the message that awaits delivery d. The mailbox may be nil.
func (r *mailroom) findAwaiting(b *mailbox, d Delivery) (slot uint32, ok bool) {
	if b == nil {
		return 0, false
	}
	i := r.indexAfter(b.nacked, d.Offset)
	if i == 0 {
		return 0, false
	}
	slot = b.nacked[i-1]
	m := r.at(slot)
	return slot, d == Delivery{m.offset, m.attempts} && m.awaitsRedelivery()
}
