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
	// Sender is charged for the message: mail.SenderToken or another prefix, and a name. It needs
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
	dst = appendKindAndSender(dst, kindSend, kindSendAs, c.Sender)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = append(dst, c.Message[:]...)
	dst = binary.AppendUvarint(dst, c.TTL)
	return appendContent(dst, &c.Body, c.Strict, c.After)
}

func (*Send) decode(r *reader, kind commandKind) Command {
	c := &Send{
		Sender:  r.sender(kind == kindSendAs),
		NS:      r.Text(),
		ID:      r.Text(),
		Message: r.messageID(),
		TTL:     r.Uvarint(),
	}
	c.Body, c.Strict, c.After = r.content()
	return c
}

func (c *Send) apply(s *State) Result {
	p := mail.Post{
		NS:      c.NS,
		Message: c.Message,
		TTL:     c.TTL,
		Body:    c.Body,
		Sender:  c.Sender,
		Strict:  c.Strict,
		After:   c.After,
	}
	return newMailResult(s.mail.Send(&p, c.ID))
}

// messageRules returns the rules level of a message. level is the level that it needs without options.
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
	flags := record.Bit(b.Binary, contentBinary) |
		record.Bit(strict, contentStrict) |
		record.Bit(hasAfter, contentAfter)

	dst = record.AppendString(dst, b.From)
	dst = append(dst, flags)
	if hasAfter {
		dst = append(dst, after[:]...)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.Data)))
	return append(dst, b.Data...)
}

// content reads what appendContent has appended. Data aliases the input.
func (r *reader) content() (body mail.Body, strict bool, after mail.MessageID) {
	body.From = r.Text()

	flags := r.Flags(contentBinary | contentStrict | contentAfter)
	body.Binary = flags&contentBinary != 0
	strict = flags&contentStrict != 0
	if flags&contentAfter != 0 {
		after = r.messageID()
		if after == (mail.MessageID{}) {
			r.Fail()
		}
	}

	body.Data = r.Bytes()
	return body, strict, after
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
	dst = kindAck.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	dst = binary.AppendUvarint(dst, c.UpTo)
	return appendMessageIDs(dst, c.Messages)
}

func (*Ack) decode(r *reader, _ commandKind) Command {
	return &Ack{
		NS:       r.Text(),
		ID:       r.Text(),
		Epoch:    r.Uvarint(),
		UpTo:     r.Uvarint(),
		Messages: r.messageIDs(),
	}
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

// deliverySize bounds the size of an encoded mail.Delivery, in bytes.
const deliverySize = 16

func (*Redeliver) rules() uint32  { return core.RedeliveryRules }
func (*Redeliver) effect() effect { return changesRecords }
func (c *Redeliver) size() int    { return namedSize(c.NS, c.ID) + deliverySize*len(c.Deliveries) }

func (c *Redeliver) encode(dst []byte) []byte {
	dst = kindRedeliver.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, uint64(len(c.Deliveries)))
	for _, d := range c.Deliveries {
		dst = binary.AppendUvarint(dst, d.Offset)
		dst = binary.AppendUvarint(dst, uint64(d.Attempts))
	}
	return dst
}

func (*Redeliver) decode(r *reader, _ commandKind) Command {
	const smallestDelivery = 2

	c := &Redeliver{
		NS: r.Text(),
		ID: r.Text(),
	}
	for n := r.Count(smallestDelivery); n > 0 && !r.Failed(); n-- {
		c.Deliveries = append(c.Deliveries, mail.Delivery{
			Offset:   r.Uvarint(),
			Attempts: r.Uvarint32(),
		})
	}
	return c
}

func (c *Redeliver) apply(s *State) Result {
	for _, d := range c.Deliveries {
		s.mail.Redeliver(c.NS, c.ID, d)
	}
	return s.unchangedResult(core.OK)
}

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

// newMailResult converts a result of package mail.
func newMailResult(r mail.Result) Result {
	result := Result{Code: r.Code, Revision: r.Revision}
	if r.Accepted() {
		result.Mail = new(r.Effect)
	}
	return result
}
