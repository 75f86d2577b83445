package render

import (
	"encoding/base64"
	"encoding/json"

	"github.com/fxamacker/cbor/v2"
	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// UUID returns the text of a message id.
func UUID(id mail.MessageID) string { return uuid.UUID(id).String() }

// Sent returns the response to a send or a requeue.
func Sent(result *registry.Result) wire.Sent {
	m := &result.Mail.Message
	return wire.Sent{
		ID:        UUID(m.ID),
		Offset:    m.Offset,
		Duplicate: result.Code == core.Duplicate,
		State:     m.State.String(),
		Revision:  result.Revision,
	}
}

// Delivered returns the response to a message for an owner or a service.
func Delivered(id mail.MessageID, result *registry.Result) wire.Delivered {
	return wire.Delivered{
		ID:         UUID(id),
		Recipients: result.Fanout.Recipients,
		Skipped:    result.Fanout.Skipped,
		Duplicate:  result.Code == core.Duplicate,
		Revision:   result.Revision,
	}
}

// Gap returns a range of expired messages, nil for nil.
func Gap(gap *mail.Gap) *wire.Gap {
	if gap == nil {
		return nil
	}
	return &wire.Gap{From: gap.From, To: gap.To, Cause: mail.MessageExpired.String()}
}

// Message returns a message with its body.
func Message(m *mail.Message, body *mail.Body) wire.Message {
	shown := wire.Message{
		ID:         UUID(m.ID),
		Offset:     m.Offset,
		From:       body.From,
		EnqueuedAt: wire.Time(body.Wall),
		Attempts:   m.Attempts,
		Owner:      body.Owner,
		Service:    body.Service,
		Strict:     m.Strict,
		Ordered:    m.Ordered,
		Blocking:   m.Blocking,

		ExpiresInMS: int64(m.ExpiresInMS),
	}
	if body.Binary {
		shown.BodyB64 = new(base64.StdEncoding.EncodeToString(body.Data))
	} else {
		shown.Body = json.RawMessage(body.Data)
	}
	return shown
}

// MailPage and DeadPage are answers with messages. Their CBOR has message bodies as CBOR
// values, not as JSON text.
type (
	MailPage wire.MessagesPage
	DeadPage wire.DeadPage
)

// cborMessage is a wire.Message in CBOR.
type cborMessage struct {
	ID         string          `json:"id"`
	Offset     uint64          `json:"offset"`
	From       string          `json:"from"`
	Body       cbor.RawMessage `json:"body,omitempty"`
	BodyB64    *string         `json:"body_b64,omitempty"`
	EnqueuedAt wire.Time       `json:"enqueued_at"`
	Attempts   uint32          `json:"attempts"`
	Reason     string          `json:"reason,omitempty"`
	Owner      string          `json:"owner,omitempty"`
	Service    string          `json:"service,omitempty"`
	Strict     bool            `json:"strict,omitempty"`
	Ordered    bool            `json:"ordered,omitempty"`
	Blocking   bool            `json:"blocking,omitempty"`

	ExpiresInMS int64 `json:"expires_in_ms,omitempty"`
}

func messageInCBOR(m *wire.Message) (cborMessage, error) {
	c := cborMessage{
		ID: m.ID, Offset: m.Offset, From: m.From, BodyB64: m.BodyB64,
		EnqueuedAt: m.EnqueuedAt, Attempts: m.Attempts, Reason: m.Reason, Owner: m.Owner, Service: m.Service,
		Strict: m.Strict, Ordered: m.Ordered, Blocking: m.Blocking, ExpiresInMS: m.ExpiresInMS,
	}
	if m.Body == nil {
		return c, nil
	}
	var err error
	c.Body, err = codec.JSONToCBOR(m.Body)
	return c, err
}

func messagesInCBOR(messages []wire.Message) (all []cborMessage, err error) {
	all = make([]cborMessage, len(messages))
	for i := range messages {
		if all[i], err = messageInCBOR(&messages[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (p MailPage) InCBOR() (any, error) {
	messages, err := messagesInCBOR(p.Messages)
	return struct {
		Messages  []cborMessage `json:"messages"`
		Next      uint64        `json:"next"`
		Gap       *wire.Gap     `json:"gap"`
		Restarted bool          `json:"restarted,omitempty"`
	}{messages, p.Next, p.Gap, p.Restarted}, err
}

func (p DeadPage) InCBOR() (any, error) {
	messages, err := messagesInCBOR(p.Messages)
	return struct {
		Messages   []cborMessage `json:"messages"`
		NextCursor string        `json:"next_cursor,omitempty"`
	}{messages, p.NextCursor}, err
}

// PushedMessage is a wire.PushedMessage that can be encoded as JSON and as CBOR.
type PushedMessage wire.PushedMessage

func (p PushedMessage) InCBOR() (any, error) {
	message, err := messageInCBOR(&p.Message)
	return struct {
		Op        string      `json:"op"`
		NS        string      `json:"ns,omitempty"`
		To        string      `json:"to"`
		SessionMS int64       `json:"session_ms"`
		Message   cborMessage `json:"message"`
	}{p.Op, p.NS, p.To, p.SessionMS, message}, err
}

var _ = [...]codec.CBORForm{MailPage{}, DeadPage{}, PushedMessage{}}
