package registry

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/mail"
	"github.com/rollcall/rollcall/registry/record"
)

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
	MessagePending = MessageState(mail.MessagePending)
	MessageDead    = MessageState(mail.MessageDead) // a dead letter
	MessageAcked   = MessageState(mail.MessageAcked)
	MessageExpired = MessageState(mail.MessageExpired)
)

var messageStateNames = [...]string{"", "pending", "dead", "acked", "expired"}

func (s MessageState) String() string { return core.NameOf(messageStateNames[:], s) }

// Message is what the registry knows of a message, for readers.
type Message struct {
	ID       MessageID
	Offset   uint64 // from 1, rising by 1 with every message of the mailbox
	State    MessageState
	Attempts uint32 // nacks
	Size     uint32 // bytes of the body
	Key      BodyKey
	copyKey  BodyKey // of a copy, whose Key is that of its original: the key of its own records

	Strict bool // see Send.Strict

	// Only lists of pending messages have these.
	Blocking    bool   // it has failed, and holds back the later messages
	Ordered     bool   // a nack would make it Blocking
	ExpiresInMS uint64 // the time that it has left
}

// set copies a message field by field. A conversion of whole values makes pages a third slower.
func (m *Message) set(from *mail.Message) {
	m.ID, m.Offset, m.State = MessageID(from.ID), from.Offset, MessageState(from.State)
	m.Attempts, m.Size = from.Attempts, from.Size
	m.Strict, m.ExpiresInMS = from.Strict, from.ExpiresInMS
	m.Blocking, m.Ordered = from.Blocking, from.Ordered
	m.Key = BodyKey(from.Key)
	m.copyKey = BodyKey(from.CopyKey)
}

func newMessage(from mail.Message) (m Message) {
	m.set(&from)
	return m
}

// IsBarrier reports whether readers see no later message while this one is pending.
func (m *Message) IsBarrier() bool { return m.Strict || m.Blocking }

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
	b := s.mail.Mailbox(ns, id, now)
	v := Mailbox{
		Pending: b.Pending, Dead: b.Dead, Tombstones: b.Tombstones, Bytes: b.Bytes, DeadBytes: b.DeadBytes,
		OldestAgeMS: b.OldestAgeMS, Last: b.Last, Revision: b.Revision,
	}
	if b.Pending > 0 {
		v.Oldest = new(newMessage(b.Oldest))
	}
	return v
}

// LastOffset returns an offset that is at least as high as every offset ever given in the
// mailbox of an id.
func (s *State) LastOffset(ns, id string) uint64 { return s.mail.LastOffset(ns, id) }

// Messages returns pending messages of a mailbox in the order of their offsets: those after
// an offset, and before them the nacked ones up to that offset that are due again. Nacked
// messages that are not due at now (cluster time) are left out, and so are the messages behind a strict
// or blocking one.
func (s *State) Messages(ns, id string, after uint64, limit int, now uint64) MessagePage {
	return s.messagePage(ns, id, mail.Query{After: after, Limit: limit, Now: now})
}

// TimelyMessages is like Messages, but a message whose time is over at now is part of the gap, even if
// no entry has ended it yet.
func (s *State) TimelyMessages(ns, id string, after uint64, limit int, now uint64) MessagePage {
	return s.messagePage(ns, id, mail.Query{After: after, Limit: limit, Now: now, Timely: true})
}

func (s *State) messagePage(ns, id string, q mail.Query) MessagePage {
	var list []Message
	p := s.mail.Messages(ns, id, q, func(m mail.Message) {
		list = append(list, Message{})
		list[len(list)-1].set(&m)
	})
	return MessagePage{Messages: list, Next: p.Next, Gap: (*Gap)(p.Gap), DueMS: p.DueMS}
}

// Message returns a message of a mailbox. Ended messages are found as long as their
// tombstones are kept.
func (s *State) Message(ns, id string, message MessageID) (Message, bool) {
	m, known := s.mail.Message(ns, id, mail.MessageID(message))
	return newMessage(m), known
}

// OwnerMessage is Message for a message to an owner, and also returns its mailbox. That is the device's
// for a dead letter that was requeued.
func (s *State) OwnerMessage(ns, owner string, message MessageID) (Message, core.Identity, bool) {
	m, id, known := s.mail.OwnerMessage(ns, owner, mail.MessageID(message))
	return newMessage(m), core.Identity{NS: ns, ID: id}, known
}

// DeadLetters returns the dead letters after an offset, in the order of their offsets.
func (s *State) DeadLetters(ns, id string, after uint64, limit int) []Message {
	dead := s.mail.DeadLetters(ns, id, after, limit)
	if dead == nil {
		return nil
	}
	list := make([]Message, len(dead))
	for i, m := range dead {
		list[i] = newMessage(m)
	}
	return list
}

// MailMiss says that a mailbox has lost a message to a service: its copy was skipped, or is dead or expired.
type MailMiss struct {
	Service  string // empty if it is no longer known
	Revision uint64 // of the latest loss
}

// MailMisses returns the misses of a mailbox after a revision, oldest first.
func (s *State) MailMisses(ns, id string, after uint64) (misses []MailMiss) {
	for _, m := range s.mail.Misses(ns, id) {
		if m.Revision > after {
			misses = append(misses, MailMiss(m))
		}
	}
	return misses
}

// Waiting returns how many messages wait for an owner: no device has acknowledged them.
func (s *State) Waiting(ns, owner string) int { return s.mail.Waiting(ns, owner) }

// WaitingIn returns how many messages wait for all owners of a namespace.
func (s *State) WaitingIn(ns string) int { return s.mail.WaitingIn(ns) }

// Record returns the record of a body or a reason that no Flush has passed on yet. For a
// reason that was deleted it returns nil and true, although the durable image may still have
// one. The returned bytes never change.
func (s *State) Record(kind record.Kind, key []byte) (value []byte, known bool) {
	return s.mail.Unflushed(kind, key)
}

// DecodeBody decodes a record of KindBody. Data aliases it. The error is [ErrMalformed].
func DecodeBody(record []byte) (Body, error) {
	b, err := mail.DecodeBody(record)
	return Body(b), err
}

// DecodeReason decodes a record of KindReason. The error is [ErrMalformed].
func DecodeReason(record []byte) (string, error) { return mail.DecodeReason(record) }

// OwnerMailbox returns the id under which State.Message finds the messages to an owner.
func OwnerMailbox(owner string) string { return mail.OwnerMailbox(owner) }

// WaitingMessages returns the messages after an offset that wait for an owner, oldest first. now is the
// cluster time.
func (s *State) WaitingMessages(ns, owner string, after uint64, limit int, now uint64) []Message {
	return s.AllMessages(ns, OwnerMailbox(owner), after, limit, now)
}

// AllMessages returns the pending messages of a mailbox after an offset, also those that are held back or
// await their retry. now is the cluster time.
func (s *State) AllMessages(ns, id string, after uint64, limit int, now uint64) (list []Message) {
	for _, m := range s.mail.AllMessages(ns, id, after, limit, now) {
		list = append(list, newMessage(m))
	}
	return list
}
