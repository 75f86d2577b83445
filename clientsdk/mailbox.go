package clientsdk

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Message is a message to send. It has either a Body or Binary, of at most 64 KiB.
type Message struct {
	// ID is a UUID. If it is "", Send makes one. Sending a message with the same ID again
	// has no effect as long as the mailbox remembers the ID, which is 24 h after the
	// message has ended.
	ID     string
	From   string        // sender, as information for the reader; at most 128 bytes
	Body   any           // any value that encoding/json can encode
	Binary []byte        // the content instead of Body, unless it is nil
	TTL    time.Duration // how long the message can wait to be read, counted from the call of Send: 1 ms to 30 days, 0 means 24 h
	// Strict holds the later messages of the mailbox back until this one is acknowledged, expired or a
	// dead letter, even if it does not fail or the reader has several workers. Tickets cannot set it.
	Strict bool
}

// ErrMessageExpired is returned by Send if the TTL of the message ran out before a
// try was sent. The message may still have arrived with an earlier try.
var ErrMessageExpired = errors.New("the message expired before it could be sent")

// remakeBody returns the function that makes the body for a further try. The body has only
// the rest of the TTL, so the TTL does not begin again with each try. remakeBody returns
// nil if the message has no TTL.
func (m *Message) remakeBody(body wire.NewMessage, c bootclock.Clock) func() ([]byte, error) {
	if m.TTL <= 0 {
		return nil
	}
	ttl, began := m.TTL, c.Now()
	return func() ([]byte, error) {
		left := ttl - c.Since(began)
		if left <= 0 {
			return nil, ErrMessageExpired
		}
		rest := body
		rest.TTLMS = call.WholeMS(left)
		return json.Marshal(rest)
	}
}

// Received is a message that was read from a mailbox.
type Received struct {
	To         string // the mailbox
	ID         string
	Offset     uint64 // position in the mailbox, which rises in the order of sending
	From       string
	Owner      string          // the owner to whom the message was sent, if any
	Service    string          // the service to which the message was sent, if any
	Body       json.RawMessage // nil if the message is binary
	Binary     []byte          // nil if the message has a Body
	EnqueuedAt time.Time
	Attempts   int    // how often the message was given back
	Reason     string // why it was given back the last time
}

// Decode decodes the JSON of Body into out. No retry can fix its error, so that is marked with [GiveUp].
func (m *Received) Decode(out any) error {
	if m.Binary != nil {
		return GiveUp(fmt.Errorf("message %s is binary, not JSON", m.ID))
	}
	if err := json.Unmarshal(m.Body, out); err != nil {
		return GiveUp(fmt.Errorf("decode message %s: %w", m.ID, err))
	}
	return nil
}

func newReceived(to string, m *wire.Message) (Received, error) {
	r := Received{
		To: to, ID: m.ID, Offset: m.Offset, From: m.From, Owner: m.Owner, Service: m.Service, Body: m.Body,
		EnqueuedAt: m.EnqueuedAt.Time(), Attempts: int(m.Attempts), Reason: m.Reason,
	}
	if m.BodyB64 == nil {
		return r, nil
	}
	var err error
	if r.Binary, err = base64.StdEncoding.DecodeString(*m.BodyB64); err != nil {
		return r, GiveUp(fmt.Errorf("decode message %s: %w", m.ID, err))
	}
	return r, nil
}

// Send puts a message into the mailbox of an id. The id need not be alive, and need not
// have existed before. Send returns when a majority of the voters has the message on disk.
//
// All tries carry the same message ID. So a message that arrived although its answer was
// lost is not stored twice, and Sent.Duplicate is true. If Send fails, the message may
// still have arrived. Send it again with the same Message.ID, and it arrives once.
func (c *Client) Send(ctx context.Context, to string, m Message) (*wire.Sent, error) {
	return sendMessage[wire.Sent](ctx, c, call.MailboxPath(to), transport.Recipient{ID: to}, m)
}

// SendToOwner puts a message into the mailbox of each device of an owner. Until a device
// acknowledges the message, each new device of the owner gets it too. It is retried like
// [Client.Send].
func (c *Client) SendToOwner(ctx context.Context, owner string, m Message) (*wire.Delivered, error) {
	return sendMessage[wire.Delivered](ctx, c, ownerPath(owner), transport.Recipient{Owner: owner}, m)
}

// SendToService puts a message into the mailbox of each live lease of a service, or of the
// device whose membership that lease is. Leases that register later do not get it. It is
// retried like [Client.Send].
func (c *Client) SendToService(ctx context.Context, service string, m Message) (*wire.Delivered, error) {
	return sendMessage[wire.Delivered](ctx, c, wire.PathServices+"/"+url.PathEscape(service), transport.Recipient{Service: service}, m)
}

// sendMessage sends a message to the recipient whose path is given.
func sendMessage[T any](ctx context.Context, c *Client, path string, to transport.Recipient, m Message) (*T, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	body, err := call.Message(m).Wire()
	if err != nil {
		return nil, err
	}
	k := transport.Call{
		Method: http.MethodPost, Path: path + "/messages", Repeat: true, Op: wire.OpSend, To: to,
		Remake: m.remakeBody(body, c.clock),
	}
	return callJSON[T](ctx, c, k, body)
}

func (c *Client) messages(ctx context.Context, id string, q call.MessagesQuery, how ...ReadOption) (*wire.MessagesPage, error) {
	return callJSON[wire.MessagesPage](ctx, c, c.messagesCall(id, q), nil, how...)
}

func (c *Client) messagesCall(id string, q call.MessagesQuery) transport.Call {
	return transport.Call{
		Method: http.MethodGet, Path: call.MailboxPath(id) + "/messages", Query: q.Values(),
		Repeat: true, Unmonitored: c.config.LowTraffic,
	}
}

func (c *Client) mailbox(ctx context.Context, id string, how ...ReadOption) (*wire.Mailbox, error) {
	return readJSON[wire.Mailbox](ctx, c, call.MailboxPath(id), nil, how)
}

func (c *Client) messageState(ctx context.Context, id, message string, how ...ReadOption) (*wire.MessageStatus, error) {
	return readJSON[wire.MessageStatus](ctx, c, call.MessagePath(id, message), nil, how)
}

func (c *Client) ack(ctx context.Context, id string, ack wire.Ack, overHTTP bool) (*wire.Acked, error) {
	k := transport.Call{Method: http.MethodPost, Path: call.MailboxPath(id) + "/ack", Repeat: true, Op: wire.OpAck, About: id, Direct: overHTTP}
	return callJSON[wire.Acked](ctx, c, k, ack)
}

func (c *Client) nack(ctx context.Context, id string, nack wire.Nack, overHTTP bool) (*wire.Nacked, error) {
	nack.Reason = publicReason(nack.Reason)
	k := transport.Call{
		Method: http.MethodPost, Path: call.MailboxPath(id) + "/nack", Repeat: nack.Attempt > 0,
		Op: wire.OpNack, About: id, Direct: overHTTP,
	}
	return callJSON[wire.Nacked](ctx, c, k, nack)
}
