package api

import (
	"cmp"
	"context"
	"encoding/base64"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// sendMessage puts the message that f, a wire.NewMessage, describes into a mailbox.
func (s *Server) sendMessage(ctx context.Context, who caller, ns, to string, f *fields) (wire.Sent, error) {
	c := f.message(s.limits.MaxMessage)
	if err := f.done(); err != nil {
		return wire.Sent{}, err
	}
	if err := s.authorizeSender(who, ns, c.Body.From); err != nil {
		return wire.Sent{}, err
	}
	c.NS, c.ID = ns, to
	result, err := s.commitMail(ctx, &c, ns, to, 0)
	if err != nil {
		return wire.Sent{}, err
	}
	return showSent(&result), nil
}

// commitMail commits a command about a mailbox and returns its refusal as an error.
func (s *Server) commitMail(ctx context.Context, c registry.Command, ns, id string, epoch uint64) (registry.Result, error) {
	result, err := s.commit(ctx, c)
	if err != nil {
		return result, err
	}
	return result, refused(&result, ns, id, epoch)
}

func showSent(result *registry.Result) wire.Sent {
	m := &result.Mail.Message
	return wire.Sent{
		ID:        showUUID(m.ID),
		Offset:    m.Offset,
		Duplicate: result.Code == registry.Duplicate,
		State:     m.State.String(),
		Revision:  result.Revision,
	}
}

// ackMessages ends the messages that f, a wire.Ack, names: they were dealt with. The
// epoch is that of f, or fence where f has none.
func (s *Server) ackMessages(ctx context.Context, ns, id string, fence uint64, f *fields) (wire.Acked, error) {
	c := f.ack()
	if err := f.done(); err != nil {
		return wire.Acked{}, err
	}
	c.NS, c.ID, c.Epoch = ns, id, cmp.Or(c.Epoch, fence)
	result, err := s.commitMail(ctx, &c, ns, id, c.Epoch)
	if err != nil {
		return wire.Acked{}, err
	}
	return wire.Acked{Acked: result.Mail.Acked, Pending: result.Mail.Pending, Revision: result.Revision}, nil
}

// nackMessages gives back the messages that f, a wire.Nack, names, to be delivered
// again. The epoch is that of f, or fence where f has none.
func (s *Server) nackMessages(ctx context.Context, ns, id string, fence uint64, f *fields) (wire.Nacked, error) {
	c := f.nack()
	if err := f.done(); err != nil {
		return wire.Nacked{}, err
	}
	c.NS, c.ID, c.Epoch = ns, id, cmp.Or(c.Epoch, fence)
	result, err := s.commitMail(ctx, &c, ns, id, c.Epoch)
	if err != nil {
		return wire.Nacked{}, err
	}
	m := result.Mail
	return wire.Nacked{Nacked: m.Nacked, Dead: m.Dead, Pending: m.Pending, Revision: result.Revision}, nil
}

// isFrom is the rule of the from field of a message.
func isFrom(text string) string { return isWords(text, 0, wire.MaxFrom) }

// message takes the members of a wire.NewMessage. Its body, of at most so many bytes,
// is compact JSON or the bytes that were sent as Base64.
func (f *fields) message(most int) registry.Send {
	c := registry.Send{TTL: uint64(wire.MessageTTL.Milliseconds())}
	if text, ok := f.text("id", isUUID); ok {
		c.Message, _ = parseUUID(text)
	} else {
		c.Message = newMessageID()
	}
	c.Body.From, _ = f.text("from", isFrom)
	c.Body.Data, c.Body.Binary = f.content(most)
	if ttl, ok := f.integer("ttl_ms", uint64(wire.MinMessageTTL.Milliseconds()), uint64(wire.MaxMessageTTL.Milliseconds())); ok {
		c.TTL = ttl
	}
	return c
}

// content takes body or body_b64, exactly one of which must be there.
func (f *fields) content(most int) (data []byte, binary bool) {
	v, isJSON := f.takeAny("body") // null is a message, too
	text, isBinary := f.takeKind("body_b64", codec.Text)
	switch {
	case isJSON && isBinary:
		f.fail("body_b64", "body is there too: want one of them")
	case isJSON:
		data = f.jsonContent(v)
	case isBinary:
		data = f.binaryContent(text.Text)
	default:
		f.require("body", false)
	}
	if len(data) > most && f.problem == nil {
		f.problem = tooLarge(int64(most), "--max-message")
	}
	return data, isBinary
}

func (f *fields) jsonContent(v codec.Value) []byte {
	data, ok := codec.AppendJSON(nil, v)
	if !ok {
		f.fail("body", "has something in it that JSON does not have")
	}
	return data
}

func (f *fields) binaryContent(text string) []byte {
	data, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil {
		f.fail("body_b64", "want standard Base64 with its padding")
	}
	return data
}

// messageIDs takes the ids of messages, each once.
func (f *fields) messageIDs(name string) ([]registry.MessageID, bool) {
	v, ok := f.takeKind(name, codec.List)
	if !ok {
		return nil, false
	}
	if len(v.List) == 0 || len(v.List) > wire.MaxMessageIDs {
		f.fail(name, "%d ids: want 1 to %d", len(v.List), wire.MaxMessageIDs)
		return nil, false
	}
	ids := make([]registry.MessageID, len(v.List))
	for i, item := range v.List {
		id, ok := parseUUID(item.Text)
		if item.Kind != codec.Text || !ok {
			f.fail(name, "number %d: %s", i, isUUID(""))
			return nil, false
		}
		ids[i] = id
	}
	return ids, true
}

// ack takes the members of a wire.Ack.
func (f *fields) ack() registry.Ack {
	var c registry.Ack
	var upTo, ids bool
	c.Epoch, _ = f.integer("epoch", 1, wire.Unknown)
	c.UpTo, upTo = f.integer("up_to", 0, wire.Unknown)
	c.Messages, ids = f.messageIDs("ids")
	switch {
	case upTo && ids:
		f.fail("ids", "up_to is there too: want one of them")
	case !upTo && !ids:
		f.fail("up_to", "up_to and ids are missing: want one of them")
	}
	return c
}

// nack takes the members of a wire.Nack.
func (f *fields) nack() registry.Nack {
	var c registry.Nack
	var ok bool
	c.Epoch, _ = f.integer("epoch", 1, wire.Unknown)
	c.Messages, ok = f.messageIDs("ids")
	f.require("ids", ok)
	attempt, _ := f.integer("attempt", 1, 1<<32-1)
	c.Attempt = uint32(attempt)
	reason, _ := f.takeKind("reason", codec.Text)
	c.Reason = wire.FitReason(reason.Text) // never refused: the message would be lost to its reader
	return c
}
