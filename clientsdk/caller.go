package clientsdk

import (
	"cmp"
	"context"
	"io"
	"iter"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// sharedCaller gives package admin and the commands the caller of a Client.
type sharedCaller = private.Field[call.Caller]

// caller implements call.Caller.
type caller struct{ client *Client }

func (c caller) Send(ctx context.Context, k transport.Call, body, out any) ([]byte, http.Header, error) {
	return c.client.sendCall(ctx, k, body, out)
}

func (c caller) Bulk(ctx context.Context, method, path string, query url.Values, body *call.Body) (io.ReadCloser, http.Header, error) {
	if err := c.client.checkUsable(); err != nil {
		return nil, nil, err
	}
	return c.client.transport.Bulk(ctx, transport.Call{Method: method, Path: path, Query: query}, body.ApplyTo)
}

func (c caller) Heartbeat(ctx context.Context, id string, beat wire.Heartbeat) (*wire.Renewed, error) {
	return c.client.heartbeat(ctx, id, beat)
}

func (c caller) Patch(ctx context.Context, id string, patch wire.Patch) (*wire.Lease, error) {
	return c.client.patch(ctx, id, splitPatch(patch))
}

func (c caller) Messages(ctx context.Context, id string, q call.MessagesQuery, options call.Options) (*wire.MessagesPage, error) {
	return call.JSON[wire.MessagesPage](ctx, c, c.client.messagesCall(id, q), nil, options)
}

func (c caller) Ack(ctx context.Context, id string, ack wire.Ack) (*wire.Acked, error) {
	return c.client.ack(ctx, id, ack, false)
}

func (c caller) Nack(ctx context.Context, id string, nack wire.Nack) (*wire.Nacked, error) {
	return c.client.nack(ctx, id, nack, false)
}

// callJSON sends a call and decodes the response as a T.
func callJSON[T any](ctx context.Context, c *Client, k transport.Call, body any, how ...ReadOption) (*T, error) {
	return call.JSON[T](ctx, caller{c}, k, body, call.Apply(how))
}

// readJSON sends a GET request and decodes the response as a T.
func readJSON[T any](ctx context.Context, c *Client, path string, query url.Values, how []ReadOption) (*T, error) {
	return call.Get[T](ctx, caller{c}, path, query, call.Apply(how))
}

// readPages iterates over the items of a list. items returns those of a page, and the next cursor.
func readPages[P, T any](ctx context.Context, c *Client, path string, q Query, how []ReadOption, items func(*P) ([]T, string)) iter.Seq2[T, error] {
	q.Limit = cmp.Or(q.Limit, wire.MaxLimit)
	return call.Pages(ctx, caller{c}, path, q.values(), call.Apply(how), items)
}
