package clientsdk

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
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
		rest.TTLMS = wholeMS(left)
		return json.Marshal(rest)
	}
}

// Wire returns the message in the form in which it is sent, with an ID. It fails if Body
// cannot be encoded, or if both Body and Binary are set.
func (m Message) Wire() (wire.NewMessage, error) {
	w := wire.NewMessage{ID: m.ID, From: m.From, TTLMS: wholeMS(m.TTL), Strict: m.Strict}
	if w.ID == "" {
		w.ID = newUUID()
	}
	if m.Binary != nil {
		if m.Body != nil {
			return w, invalidField("body", "a message has either a Body or Binary, not both")
		}
		w.BodyB64 = new(base64.StdEncoding.EncodeToString(m.Binary))
		return w, nil
	}
	body, err := json.Marshal(m.Body)
	if err != nil {
		return w, fmt.Errorf("encode message: %w", err)
	}
	w.Body = body
	return w, nil
}

// newUUID returns a random UUID (RFC 9562, version 4).
func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80

	h := hex.EncodeToString(b[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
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

func mailboxPath(id string) string { return wire.PathMailboxes + "/" + url.PathEscape(id) }

// Send puts a message into the mailbox of an id. The id need not be alive, and need not
// have existed before. Send returns when a majority of the voters has the message on disk.
//
// All tries carry the same message ID. So a message that arrived although its answer was
// lost is not stored twice, and Sent.Duplicate is true. If Send fails, the message may
// still have arrived. Send it again with the same Message.ID, and it arrives once.
func (c *Client) Send(ctx context.Context, to string, m Message) (*wire.Sent, error) {
	return sendMessage[wire.Sent](ctx, c, mailboxPath(to), transport.Recipient{ID: to}, m)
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
	body, err := m.Wire()
	if err != nil {
		return nil, err
	}
	k := transport.Call{
		Method: http.MethodPost, Path: path + "/messages", Repeat: true, Op: wire.OpSend, To: to,
		Remake: m.remakeBody(body, c.clock),
	}
	return callJSON[T](ctx, c, k, body)
}

// MessagesQuery selects messages of a mailbox.
type MessagesQuery struct {
	After uint64        // messages after this offset, and earlier ones that were given back and are due again
	Limit int           // limit of messages, at most 1000; 0 means 100
	Wait  time.Duration // how long to wait if there is no message yet, at most 5 minutes; 0 means no waiting
}

func (q MessagesQuery) values() url.Values {
	v := url.Values{"after": {strconv.FormatUint(q.After, 10)}}
	setParam(v, "limit", max(q.Limit, 0))
	if q.Wait > 0 {
		v.Set(transport.ParamWait, strconv.FormatInt(q.Wait.Milliseconds(), 10))
	}
	return v
}

// Messages reads pending messages in the order of their offsets. Reading removes no
// message; use [Client.Ack] for that. The holder of a lease can use [Client.Inbox], which
// reads, handles and acknowledges messages.
func (c *Client) Messages(ctx context.Context, id string, q MessagesQuery, how ...ReadOption) (*wire.MessagesPage, error) {
	k := transport.Call{
		Method: http.MethodGet, Path: mailboxPath(id) + "/messages", Query: q.values(),
		Repeat: true, Unmonitored: c != nil && c.config.LowTraffic,
	}
	return callJSON[wire.MessagesPage](ctx, c, k, nil, how...)
}

// Ack acknowledges messages, which removes them from the mailbox. Repeating it has no
// effect.
func (c *Client) Ack(ctx context.Context, id string, ack wire.Ack) (*wire.Acked, error) {
	return c.ack(ctx, id, ack, false)
}

func (c *Client) ack(ctx context.Context, id string, ack wire.Ack, overHTTP bool) (*wire.Acked, error) {
	k := transport.Call{Method: http.MethodPost, Path: mailboxPath(id) + "/ack", Repeat: true, Op: wire.OpAck, About: id, Direct: overHTTP}
	return callJSON[wire.Acked](ctx, c, k, ack)
}

// Nack gives messages back. Each message comes again after a pause, which doubles every time, until
// it becomes a dead letter. A message that is marked as Ordered holds back the later ones meanwhile, so
// do not handle those that you have read ahead. If Attempt is set, repeating the nack has no effect, so
// Nack can try again after a failure.
func (c *Client) Nack(ctx context.Context, id string, nack wire.Nack) (*wire.Nacked, error) {
	return c.nack(ctx, id, nack, false)
}

func (c *Client) nack(ctx context.Context, id string, nack wire.Nack, overHTTP bool) (*wire.Nacked, error) {
	nack.Reason = publicReason(nack.Reason)
	k := transport.Call{
		Method: http.MethodPost, Path: mailboxPath(id) + "/nack", Repeat: nack.Attempt > 0,
		Op: wire.OpNack, About: id, Direct: overHTTP,
	}
	return callJSON[wire.Nacked](ctx, c, k, nack)
}

// Mailbox returns the numbers of messages in the mailbox of an id.
func (c *Client) Mailbox(ctx context.Context, id string, how ...ReadOption) (*wire.Mailbox, error) {
	return readJSON[wire.Mailbox](ctx, c, mailboxPath(id), url.Values{}, how)
}

// MessageState returns the state of a message. After the message has ended, its state is
// available as long as the mailbox remembers it.
func (c *Client) MessageState(ctx context.Context, id, message string, how ...ReadOption) (*wire.MessageStatus, error) {
	return readJSON[wire.MessageStatus](ctx, c, mailboxPath(id)+"/messages/"+url.PathEscape(message), url.Values{}, how)
}

// DeadLetters iterates over the messages that have failed for good, in the order of
// their offsets. The iteration ends with the first error.
func (c *Client) DeadLetters(ctx context.Context, id string, how ...ReadOption) iter.Seq2[wire.Message, error] {
	return readPages(ctx, c, mailboxPath(id)+"/dead", Query{Limit: wire.DefaultLimit}, how, func(p *wire.DeadPage) ([]wire.Message, string) {
		return p.Messages, p.NextCursor
	})
}

// Requeue puts a dead letter back at the end of its mailbox, like a new message.
func (c *Client) Requeue(ctx context.Context, id, message string) (*wire.Sent, error) {
	k := transport.Call{Method: http.MethodPost, Path: mailboxPath(id) + "/dead/" + url.PathEscape(message) + "/requeue"}
	return callJSON[wire.Sent](ctx, c, k, nil)
}
