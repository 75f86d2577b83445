package testbed

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	MessageOverhead = 128
	MailboxOverhead = 384
	TombstoneShare  = 8
)

func MessageID(n int) (id mail.MessageID) {
	binary.BigEndian.PutUint64(id[8:], uint64(n))
	return id
}

func MessageIDs(numbers ...int) []mail.MessageID {
	var ids []mail.MessageID
	for _, n := range numbers {
		ids = append(ids, MessageID(n))
	}
	return ids
}

// NewSend returns a Send of message n to the mailbox "m", with 10 bytes and a TTL of an
// hour.
func NewSend(n int) *registry.Send {
	return &registry.Send{NS: "ns", ID: "m", Message: MessageID(n), TTL: 3_600_000, Body: mail.Body{From: "x", Data: []byte("0123456789")}}
}

// Send applies a Send, which must succeed.
func (b *Bench) Send(c *registry.Send) mail.Message {
	b.T.Helper()
	r, _ := b.ApplyOne(c)
	if r.Code != core.OK {
		b.T.Fatalf("send: code %d", r.Code)
	}
	return r.Mail.Message
}

// SendMany sends the messages 1 to n.
func (b *Bench) SendMany(n int) {
	b.T.Helper()
	for i := range n {
		b.Send(NewSend(i + 1))
	}
}

func (b *Bench) Limits(l mail.Limits) {
	b.T.Helper()
	b.ApplyOne(&registry.Serve{Term: b.At.Term, ClusterID: "c", Retention: registry.Retention{Mail: l}})
}

// Nack nacks messages, and fails the test if that has no effect on any of them.
func (b *Bench) Nack(numbers ...int) mail.Effect {
	b.T.Helper()
	r, _ := b.ApplyOne(&registry.Nack{NS: "ns", ID: "m", Messages: MessageIDs(numbers...), Reason: "busy"})
	if r.Code != core.OK {
		b.T.Fatalf("nack: code %d", r.Code)
	}
	return *r.Mail
}

func (b *Bench) Ack(numbers ...int) {
	b.T.Helper()
	if r, _ := b.ApplyOne(&registry.Ack{NS: "ns", ID: "m", Messages: MessageIDs(numbers...)}); r.Code != core.OK {
		b.T.Fatalf("ack: code %d", r.Code)
	}
}

func (b *Bench) State(n int) string {
	m, ok := b.R.Mail().Message("ns", "m", MessageID(n))
	if !ok {
		return "unknown"
	}
	return m.State.String()
}

// offsets reads up to ten messages after an offset, at the cluster time.
func (b *Bench) offsets(after uint64) []uint64 {
	var list []uint64
	for _, m := range b.R.Mail().Messages("ns", "m", after, 10, b.ClusterMS()).Messages {
		list = append(list, m.Offset)
	}
	return list
}

func (b *Bench) Reads(after uint64, want ...uint64) {
	b.T.Helper()
	if got := b.offsets(after); !slices.Equal(got, want) {
		b.T.Errorf("offsets after %d: %v, want %v", after, got, want)
	}
}

// PassTime advances the cluster time with an entry without commands.
func (b *Bench) PassTime(d time.Duration) registry.Outcome {
	b.T.Helper()
	registry.CoreOf(b.R.State).ClusterMS += uint64(d / time.Millisecond)
	return b.Entry()
}
