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

// Message is a message to send, with a Body or Binary of at most 64 KiB.
type Message struct {
	ID     string // a UUID (default random); duplicates are dropped until 24 h after it ends
	From   string // for the reader; at most 128 bytes
	Body   any    // encoded as JSON
	Binary []byte
	TTL    time.Duration // default 24 h, at most 30 days
	Strict bool          // later messages wait for this one, even with several workers; not for tickets
}

// ErrMessageExpired says that a message's TTL ran out while Send was retrying.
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

// Received is a message from a mailbox.
type Received struct {
	To         string
	ID         string
	Offset     uint64
	From       string
	Owner      string // set by SendToOwner
	Service    string // set by SendToService
	Body       json.RawMessage
	Binary     []byte
	EnqueuedAt time.Time
	Attempts   int    // failures so far
	Reason     string // of the last failure
}

// Decode unmarshals Body into out. Its error is marked with [GiveUp].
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

// Send stores a message durably in the mailbox of an id, which need not be alive or known. Its holder
// reads it with [Client.Inbox]. After an error the message may still have arrived: send it again with
// the same Message.ID, and it arrives once.
func (c *Client) Send(ctx context.Context, to string, m Message) (*wire.Sent, error) {
	return sendMessage[wire.Sent](ctx, c, call.MailboxPath(to), transport.Recipient{ID: to}, m)
}

// SendToOwner is [Client.Send] to each device of an owner. New devices get the message too, until
// one acknowledges it.
func (c *Client) SendToOwner(ctx context.Context, owner string, m Message) (*wire.Delivered, error) {
	return sendMessage[wire.Delivered](ctx, c, ownerPath(owner), transport.Recipient{Owner: owner}, m)
}

// SendToService is [Client.Send] to each lease that is in a service now, or to each device in a room.
// An empty service is no error: check the result's Recipients.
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
