package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Nack reports that messages have failed. Each is delivered again after a delay that doubles with
// every nack, and nack number Retention.Mail.MaxAttempts makes it a dead letter.
//
// From ReliableMailRules on, mail has further rules unless it is for a personal lease or a room:
//
//   - A failed message becomes a dead letter when its TTL is over.
//   - Meanwhile it holds back the later messages, unless a ticket has sent it or it is for a service.
//     These become dead letters too if they expire.
//   - A failed copy for a service outlives the lease, and so does one for a device whose id is its owner.
//   - A dead letter counts against the limits of its mailbox, is never dropped for space, and outlives
//     the lease. If it is a copy, its original expires.
type Nack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	Messages []mail.MessageID
	// Attempt is the number of this nack, as its sender counts them. A message changes only if
	// this is its next nack, so that a repeated Nack has no effect. 0 changes every message.
	Attempt uint32
	Reason  string

	// These need ReliableMailRules.
	GiveUp    bool // the messages become dead letters at once
	Unordered bool // they hold back no later message, unless they are strict
}

// The flags of kindNackWith.
const (
	nackGiveUp = 1 << iota
	nackUnordered
)

func (c *Nack) flags() byte {
	return record.Bit(c.GiveUp, nackGiveUp) | record.Bit(c.Unordered, nackUnordered)
}

func (c *Nack) rules() uint32 {
	if c.flags() != 0 {
		return core.ReliableMailRules
	}
	return 0
}

func (*Nack) effect() effect { return changesRecords }

func (c *Nack) size() int {
	return namedSize(c.NS, c.ID) + len(mail.MessageID{})*len(c.Messages) + len(c.Reason)
}

func (c *Nack) encode(dst []byte) []byte {
	flags := c.flags()
	if flags == 0 {
		dst = kindNack.append(dst)
	} else {
		dst = kindNackWith.append(dst)
		dst = append(dst, flags)
	}

	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	dst = appendMessageIDs(dst, c.Messages)
	dst = binary.AppendUvarint(dst, uint64(c.Attempt))
	return record.AppendString(dst, c.Reason)
}

func (*Nack) decode(r *reader, kind commandKind) Command {
	var flags byte
	if kind == kindNackWith {
		flags = r.Flags(nackGiveUp | nackUnordered)
		if flags == 0 {
			r.Fail()
		}
	}

	return &Nack{
		NS:        r.Text(),
		ID:        r.Text(),
		Epoch:     r.Uvarint(),
		Messages:  r.messageIDs(),
		Attempt:   r.Uvarint32(),
		Reason:    r.Text(),
		GiveUp:    flags&nackGiveUp != 0,
		Unordered: flags&nackUnordered != 0,
	}
}

func (c *Nack) apply(s *State) Result {
	if r, refused := s.checkEpoch(c.NS, c.ID, c.Epoch); refused {
		return r
	}

	f := mail.Failure{Attempt: c.Attempt, Reason: c.Reason, GiveUp: c.GiveUp, Unordered: c.Unordered}
	return newMailResult(s.mail.Nack(c.NS, c.ID, c.Messages, f))
}

// Requeue moves a dead letter to the end of its mailbox, and counts its nacks from 0.
type Requeue struct {
	NS, ID  string
	Message mail.MessageID
}

func (*Requeue) rules() uint32  { return 0 }
func (*Requeue) effect() effect { return growsState }
func (c *Requeue) size() int    { return namedSize(c.NS, c.ID) }

func (c *Requeue) encode(dst []byte) []byte {
	dst = kindRequeue.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	return append(dst, c.Message[:]...)
}

func (*Requeue) decode(r *reader, _ commandKind) Command {
	return &Requeue{
		NS:      r.Text(),
		ID:      r.Text(),
		Message: r.messageID(),
	}
}

func (c *Requeue) apply(s *State) Result {
	return newMailResult(s.mail.Requeue(c.NS, c.ID, c.Message))
}

// Discard makes dead letters expire, and skips the other messages that it names. mail.Effect.Acked
// counts them. The codes are OK, NoMessage and RulesTooOld.
type Discard struct {
	NS, ID   string
	Messages []mail.MessageID
}

func (*Discard) rules() uint32  { return core.ReliableMailRules }
func (*Discard) effect() effect { return changesRecords }
func (c *Discard) size() int    { return namedSize(c.NS, c.ID) + len(mail.MessageID{})*len(c.Messages) }

func (c *Discard) encode(dst []byte) []byte {
	dst = kindDiscard.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	return appendMessageIDs(dst, c.Messages)
}

func (*Discard) decode(r *reader, _ commandKind) Command {
	return &Discard{
		NS:       r.Text(),
		ID:       r.Text(),
		Messages: r.messageIDs(),
	}
}

func (c *Discard) apply(s *State) Result {
	return newMailResult(s.mail.Discard(c.NS, c.ID, c.Messages))
}
