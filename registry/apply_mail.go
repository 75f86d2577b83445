package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Send puts a message at the end of an id's mailbox. The same id again, for as
// long as the message or its tombstone is kept, has no effect.
type Send struct {
	NS, ID  string // of the mailbox
	Message mail.MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    mail.Body
	// Sender is charged for the message: SenderToken or another prefix, and a name. It needs
	// SenderRules, and may be empty.
	Sender string
	// Strict hides the later messages of the mailbox from readers until this one is acknowledged,
	// expired or dead. It needs StrictRules.
	Strict bool
	// After, unless it is zero, refuses the message with NoMessage if the mailbox does not know that
	// earlier one. So a sender can have several messages in flight, and keep their order. It needs StrictRules.
	After mail.MessageID
}

func (c *Send) rules() uint32 { return messageRules(0, c.Sender, c.Strict, c.After) }
func (*Send) effect() effect  { return growsState }
func (c *Send) size() int {
	return namedSize(c.NS, c.ID) + len(c.Body.From) + len(c.Body.Data) + len(c.Sender) + len(c.After)
}

func (c *Send) encode(dst []byte) []byte {
	dst = append(record.AppendString(record.AppendString(appendKindAndSender(dst, kindSend, kindSendAs, c.Sender), c.NS), c.ID), c.Message[:]...)
	return appendContent(binary.AppendUvarint(dst, c.TTL), &c.Body, c.Strict, c.After)
}

// messageRules returns the rules level of a message that needs the given one without its options.
func messageRules(level uint32, sender string, strict bool, after mail.MessageID) uint32 {
	if strict || after != (mail.MessageID{}) {
		return core.StrictRules
	}
	return rulesWithSender(level, sender)
}

// The flags of appendContent.
const (
	contentBinary = 1 << iota
	contentStrict
	contentAfter
)

// appendContent appends the fields of a message that its sender sets.
func appendContent(dst []byte, b *mail.Body, strict bool, after mail.MessageID) []byte {
	hasAfter := after != mail.MessageID{}
	dst = append(record.AppendString(dst, b.From), record.Bit(b.Binary, contentBinary)|record.Bit(strict, contentStrict)|record.Bit(hasAfter, contentAfter))
	if hasAfter {
		dst = append(dst, after[:]...)
	}
	return append(binary.AppendUvarint(dst, uint64(len(b.Data))), b.Data...)
}

// content reads what appendContent has appended. Data aliases the input.
func (r *reader) content() (_ mail.Body, strict bool, after mail.MessageID) {
	from := r.Text()
	flags := r.Flags(contentBinary | contentStrict | contentAfter)
	if flags&contentAfter != 0 {
		if after = r.messageID(); after == (mail.MessageID{}) {
			r.Fail()
		}
	}
	return mail.Body{From: from, Binary: flags&contentBinary != 0, Data: r.Bytes()}, flags&contentStrict != 0, after
}

func (*Send) decode(r *reader, kind commandKind) Command {
	c := &Send{Sender: r.sender(kind == kindSendAs), NS: r.Text(), ID: r.Text(), Message: r.messageID(), TTL: r.Uvarint()}
	c.Body, c.Strict, c.After = r.content()
	return c
}

func (c *Send) apply(s *State) Result {
	p := mail.Post{NS: c.NS, Message: c.Message, TTL: c.TTL, Body: c.Body, Sender: c.Sender, Strict: c.Strict, After: c.After}
	return newMailResult(s.mail.Send(&p, c.ID))
}

// Ack ends messages: all up to an offset, or those in Messages. With an epoch it has an
// effect only while that epoch holds the id.
type Ack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	UpTo     uint64
	Messages []mail.MessageID
}

func (*Ack) rules() uint32  { return 0 }
func (*Ack) effect() effect { return changesRecords }
func (c *Ack) size() int    { return namedSize(c.NS, c.ID) + len(mail.MessageID{})*len(c.Messages) }

func (c *Ack) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(record.AppendString(record.AppendString(kindAck.append(dst), c.NS), c.ID), c.Epoch)
	return appendMessageIDs(binary.AppendUvarint(dst, c.UpTo), c.Messages)
}

func (*Ack) decode(r *reader, _ commandKind) Command {
	return &Ack{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint(), UpTo: r.Uvarint(), Messages: r.messageIDs()}
}

func (c *Ack) apply(s *State) Result {
	if r, refused := s.checkEpoch(c.NS, c.ID, c.Epoch); refused {
		return r
	}
	return newMailResult(s.mail.Ack(c.NS, c.ID, c.UpTo, c.Messages))
}

// Redeliver records that nacked messages were handed to a reader again, so that an Ack up to
// an offset ends them. The end of their delay is not enough: a reader that is still busy with
// later messages would then acknowledge a message that nobody has retried.
//
// Redeliver takes no revision. The codes are OK and RulesTooOld.
type Redeliver struct {
	NS, ID     string // of the mailbox
	Deliveries []mail.Delivery
}

func (*Redeliver) rules() uint32  { return core.RedeliveryRules }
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
		c.Deliveries = append(c.Deliveries, mail.Delivery{Offset: r.Uvarint(), Attempts: r.Uvarint32()})
	}
	return c
}

func (c *Redeliver) apply(s *State) Result {
	for _, d := range c.Deliveries {
		s.mail.Redeliver(c.NS, c.ID, d)
	}
	return s.unchangedResult(core.OK)
}

// deliverySize bounds the size of an encoded Delivery, in bytes.
const deliverySize = 16

// Redelivery returns the command to commit when these messages are handed to a reader, or nil
// if none is needed.
func (s *State) Redelivery(ns, id string, messages []mail.Message) *Redeliver {
	var deliveries []mail.Delivery
	for i := range messages {
		d := mail.Delivery{Offset: messages[i].Offset, Attempts: messages[i].Attempts}
		if s.mail.Awaits(ns, id, d) {
			deliveries = append(deliveries, d)
		}
	}
	if deliveries == nil || s.core.Rules < core.RedeliveryRules {
		return nil
	}
	return &Redeliver{NS: ns, ID: id, Deliveries: deliveries}
}

func newMailResult(r mail.Result) Result {
	result := Result{Code: r.Code, Revision: r.Revision}
	if r.Accepted() {
		result.Mail = new(r.Effect)
	}
	return result
}
