package testbed

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

func drawMessageID(t *rapid.T) mail.MessageID {
	return MessageID(rapid.IntRange(1, 5).Draw(t, "message"))
}

func drawMessageIDs(t *rapid.T) []mail.MessageID {
	return NilIfEmpty(rapid.SliceOfN(rapid.Custom(drawMessageID), 0, 4).Draw(t, "messages"))
}

func DrawMailCommand(t *rapid.T, epoch uint64) registry.Command {
	ns, id := rapid.SampledFrom([]string{"a", "a", "a", "b"}).Draw(t, "ns"), rapid.SampledFrom([]string{"x", "x", "x", "y"}).Draw(t, "id")
	switch rapid.IntRange(0, 13).Draw(t, "mail") {
	case 13:
		return &registry.Discard{NS: ns, ID: id, Messages: drawMessageIDs(t)}
	case 12:
		return drawSenderCommand(t, ns, id)
	case 10, 11:
		c := &registry.Redeliver{NS: ns, ID: id}
		for offset := range rapid.Uint64Range(0, 6).Draw(t, "delivered") {
			c.Deliveries = append(c.Deliveries, mail.Delivery{Offset: offset + 1, Attempts: rapid.Uint32Range(1, 2).Draw(t, "attempts")})
		}
		return c
	case 0, 1, 2, 3:
		return &registry.Send{
			Strict: DrawStrict(t),
			NS:     ns, ID: id, Message: drawMessageID(t), TTL: rapid.SampledFrom([]uint64{0, 3000, 60_000, 60_000}).Draw(t, "ttl"),
			Body: mail.Body{From: "f", Data: slices.Repeat([]byte{'x'}, rapid.IntRange(0, 9).Draw(t, "size"))}, Sender: someSender.Draw(t, "sender"),
		}
	case 4, 5:
		return &registry.Ack{NS: ns, ID: id, Epoch: epoch, UpTo: rapid.SampledFrom([]uint64{0, 0, 1, 2, 3, 6}).Draw(t, "up to"), Messages: drawMessageIDs(t)}
	case 6, 7, 8:
		return &registry.Nack{
			NS: ns, ID: id, Epoch: epoch, Messages: drawMessageIDs(t), Attempt: rapid.SampledFrom([]uint32{0, 0, 0, 1, 2}).Draw(t, "attempt"),
			Reason: rapid.SampledFrom([]string{"", "busy"}).Draw(t, "reason"),
			GiveUp: rapid.IntRange(0, 7).Draw(t, "give up") == 7, Unordered: rapid.IntRange(0, 7).Draw(t, "unordered") == 7,
		}
	}
	return &registry.Requeue{NS: ns, ID: id, Message: drawMessageID(t)}
}

// DrawMailLimits draws limits that are low enough to take effect.
func DrawMailLimits(t *rapid.T) mail.Limits {
	few := rapid.Uint32Range(1, 4)
	return mail.Limits{
		Messages: few.Draw(t, "waiting"), Bytes: rapid.SampledFrom([]uint64{0, 20}).Draw(t, "bytes"),
		TotalBytes: rapid.SampledFrom([]uint64{0, 8 * MessageOverhead}).Draw(t, "total"), MaxAttempts: rapid.Uint32Range(0, 4).Draw(t, "attempts"),
		Tombstones: few.Draw(t, "tombstones"), TombstoneMS: rapid.SampledFrom([]uint64{0, 1000}).Draw(t, "tombstone age"),
		Dead: few.Draw(t, "dead"), DeadMS: rapid.SampledFrom([]uint64{0, 8000}).Draw(t, "dead age"), Idle: rapid.Uint32Range(1, 2).Draw(t, "idle"),
	}
}

var someSender = rapid.SampledFrom([]string{"", "", "", "owner:ann", "owner:ann", "token:t"})

// drawSenderCommand draws the commands that SenderRules has added.
func drawSenderCommand(t *rapid.T, ns, id string) registry.Command {
	switch rapid.IntRange(0, 4).Draw(t, "of senders") {
	case 0:
		return &registry.DeleteMail{NS: ns, Mailbox: id}
	case 1:
		return &registry.DeleteMail{NS: ns, Owner: SomeRecipient.Draw(t, "owner")}
	case 2:
		return &registry.DeleteMail{NS: ns, Sender: someSender.Draw(t, "sender")}
	}
	return &registry.LimitOwnerMail{Bytes: rapid.SampledFrom([]uint64{5 * mail.ChargeOverhead, 3 * mail.ChargeOverhead, 0}).Draw(t, "limit")}
}

var SomeRecipient = rapid.SampledFrom([]string{"ann", "ann", "bob", ""})

func DrawDeliver(t *rapid.T) registry.Command {
	return &registry.Deliver{
		Strict: DrawStrict(t),
		After:  rapid.SampledFrom([]mail.MessageID{{}, {}, {}, MessageID(1)}).Draw(t, "after"),
		NS:     rapid.SampledFrom([]string{"a", "a", "a", "b"}).Draw(t, "ns"), Owner: SomeRecipient.Draw(t, "owner"), Service: SomeService.Draw(t, "service"),
		Message: drawMessageID(t), TTL: rapid.SampledFrom([]uint64{60_000, 60_000, 3000, 0}).Draw(t, "ttl"),
		Body: mail.Body{From: "f", Data: []byte("xyz")}, Sender: someSender.Draw(t, "sender"),
	}
}

func DrawStrict(t *rapid.T) bool { return rapid.IntRange(0, 3).Draw(t, "strict") == 3 }
