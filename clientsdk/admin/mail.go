package admin

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Mailbox returns the numbers of messages in the mailbox of an id.
func (c *Client) Mailbox(ctx context.Context, id string, how ...clientsdk.ReadOption) (*wire.Mailbox, error) {
	return call.Get[wire.Mailbox](ctx, c.caller, call.MailboxPath(id), nil, call.Apply(how))
}

// MessageState returns the state of a message. After the message has ended, its state is
// available as long as the mailbox remembers it.
func (c *Client) MessageState(ctx context.Context, id, message string, how ...clientsdk.ReadOption) (*wire.MessageStatus, error) {
	return call.Get[wire.MessageStatus](ctx, c.caller, call.MessagePath(id, message), nil, call.Apply(how))
}

// MessagesQuery selects messages of a mailbox.
type MessagesQuery struct {
	After uint64        // messages after this offset, and earlier ones that were nacked and are due again
	Limit int           // at most 1000; 0 means 100
	Wait  time.Duration // how long to wait if there is no message yet, at most 5 minutes; 0 means no waiting
}

// Messages reads pending messages in the order of their offsets. Reading removes no message;
// [Client.Ack] does. The holder of a lease reads its mail with [clientsdk.Client.Inbox].
func (c *Client) Messages(ctx context.Context, id string, q MessagesQuery, how ...clientsdk.ReadOption) (*wire.MessagesPage, error) {
	return c.caller.Messages(ctx, id, call.MessagesQuery(q), call.Apply(how))
}

// Ack acknowledges messages, which removes them from the mailbox. Repeating it has no effect.
func (c *Client) Ack(ctx context.Context, id string, ack wire.Ack) (*wire.Acked, error) {
	return c.caller.Ack(ctx, id, ack)
}

// Nack reports that messages have failed. Each comes again after a pause, which doubles every time,
// until it becomes a dead letter. A message that is marked as Ordered holds back the later ones
// meanwhile, so do not handle those that you have read ahead.
//
// Set nack.Attempt, so that repeating the nack has no effect and Nack can retry after a failure.
func (c *Client) Nack(ctx context.Context, id string, nack wire.Nack) (*wire.Nacked, error) {
	return c.caller.Nack(ctx, id, nack)
}

// DeadLetters iterates over the messages that have failed for good, in the order of
// their offsets. The iteration ends with the first error.
func (c *Client) DeadLetters(ctx context.Context, id string, how ...clientsdk.ReadOption) iter.Seq2[wire.Message, error] {
	items := func(p *wire.DeadPage) ([]wire.Message, string) { return p.Messages, p.NextCursor }
	return call.Pages(ctx, c.caller, call.MailboxPath(id)+"/dead", pageOf(wire.DefaultLimit), call.Apply(how), items)
}

// Requeue puts a dead letter back at the end of its mailbox, like a new message.
func (c *Client) Requeue(ctx context.Context, id, message string) (*wire.Sent, error) {
	path := call.MailboxPath(id) + "/dead/" + url.PathEscape(message) + "/requeue"
	return call.JSON[wire.Sent](ctx, c.caller, transport.Call{Method: http.MethodPost, Path: path}, nil, call.Options{})
}
