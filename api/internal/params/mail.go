package params

import (
	"encoding/base64"
	"strings"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// Message takes the members of a wire.NewMessage. Its body, of at most so many bytes,
// is compact JSON or the bytes that were sent as Base64.
func (f *Members) Message(most int) registry.Send {
	c := registry.Send{TTL: mail.DefaultTTL}
	if text, ok := f.Text("id", IsUUID); ok {
		c.Message, _ = ParseUUID(text)
	} else {
		c.Message = mail.MessageID(uuid.Must(uuid.NewV7())) // sorts by time; its random source never fails
	}
	c.Body.From, _ = f.Text("from", isFrom)
	c.Body.Data, c.Body.Binary = f.content(most)
	if text, ok := f.Text("after", IsUUID); ok {
		c.After, _ = ParseUUID(text)
	}
	c.Strict = f.flag("strict")
	if ttl, ok := f.integer("ttl_ms", uint64(wire.MinMessageTTL.Milliseconds()), uint64(wire.MaxMessageTTL.Milliseconds())); ok {
		c.TTL = ttl
	}
	return c
}

// Recipient takes to, owner or service of a send in a session, exactly one of which must be there.
func (f *Members) Recipient() (to, owner, service string) {
	owner, isOwner := f.Text("owner", IsOwner)
	service, isService := f.Text("service", IsRoom)
	to, isID := f.Text("to", IsID)
	switch {
	case isID && (isOwner || isService):
		f.Fail("to", "owner or service is also given: want one of them")
	case isOwner && isService:
		f.Fail("service", "owner is also given: want one of them")
	default:
		f.Require("to", isID || isOwner || isService)
	}
	return to, owner, service
}

// content takes body or body_b64, exactly one of which must be there.
func (f *Members) content(most int) (data []byte, binary bool) {
	v, isJSON := f.takeAny("body") // null is a message, too
	text, isBinary := f.TakeKind("body_b64", codec.Text)
	switch {
	case isJSON && isBinary:
		f.Fail("body_b64", "body is also given: want one of them")
	case isJSON:
		var ok bool
		if data, ok = codec.AppendJSON(nil, v); !ok {
			f.Fail("body", "contains a value that JSON cannot express")
		}
	case isBinary:
		var err error
		if data, err = base64.StdEncoding.Strict().DecodeString(text.Text); err != nil {
			f.Fail("body_b64", "want standard Base64 with its padding")
		}
	default:
		f.Require("body", false)
	}
	if len(data) > most && f.Problem == nil {
		f.Problem = problem.TooLarge(int64(most), "--max-message")
	}
	return data, isBinary
}

// messageIDs takes the ids of messages, each once.
func (f *Members) messageIDs(name string) ([]mail.MessageID, bool) {
	v, ok := f.TakeKind(name, codec.List)
	if !ok {
		return nil, false
	}
	if len(v.List) == 0 || len(v.List) > wire.MaxMessageIDs {
		f.Fail(name, "%d ids: want 1 to %d", len(v.List), wire.MaxMessageIDs)
		return nil, false
	}
	ids := make([]mail.MessageID, len(v.List))
	for i, item := range v.List {
		id, ok := ParseUUID(item.Text)
		if item.Kind != codec.Text || !ok {
			f.Fail(name, "number %d: %s", i, IsUUID(""))
			return nil, false
		}
		ids[i] = id
	}
	return ids, true
}

// Ack takes the members of a wire.Ack.
func (f *Members) Ack() registry.Ack {
	var c registry.Ack
	var upTo, ids bool
	c.Epoch, _ = f.integer("epoch", 1, wire.Unknown)
	c.UpTo, upTo = f.integer("up_to", 0, wire.Unknown)
	c.Messages, ids = f.messageIDs("ids")
	switch {
	case upTo && ids:
		f.Fail("ids", "up_to is also given: want one of them")
	case !upTo && !ids:
		f.Fail("up_to", "up_to and ids are missing: want one of them")
	}
	return c
}

// Nack takes the members of a wire.Nack.
func (f *Members) Nack() registry.Nack {
	var c registry.Nack
	var ok bool
	c.Epoch, _ = f.integer("epoch", 1, wire.Unknown)
	c.Messages, ok = f.messageIDs("ids")
	f.Require("ids", ok)
	attempt, _ := f.integer("attempt", 1, 1<<32-1)
	c.Attempt = uint32(attempt)
	c.GiveUp = f.flag("give_up")
	c.Unordered = f.flag("unordered")
	reason, _ := f.TakeKind("reason", codec.Text)
	c.Reason = wire.FitReason(reason.Text) // never refused: the message would be lost to its reader
	return c
}

// MailToDelete takes mailbox, owner or sender, exactly one of which must be there, and returns which.
func (q *Query) MailToDelete(ns string) (c *registry.DeleteMail, field string) {
	c = &registry.DeleteMail{NS: ns, Mailbox: q.Text(Mailbox, IsID), Owner: q.Text(Owner, IsOwner), Sender: q.Text(Sender, isSender)}
	for _, name := range []string{Mailbox, Owner, Sender} {
		if q.Values.Get(name) == "" {
			continue
		}
		if field != "" {
			q.Fail(name, "%s: %s is also given: want one of them", name, field)
		}
		field = name
	}
	if field == "" {
		q.Fail(Mailbox, "want one of mailbox, owner and sender, to say whose mail is deleted")
	}
	return c, field
}

func isSender(text string) string {
	kind, name, _ := strings.Cut(text, ":")
	switch kind + ":" {
	case mail.SenderOwner:
		return IsOwner(name)
	case mail.SenderToken:
		return IsTokenID(name)
	case mail.SenderFrom:
		return isWords(name, 1, wire.MaxFrom)
	}
	return "want owner:NAME, token:ID or from:NAME, as rollcall mail usage lists them"
}
