package clientsdk

import (
	"context"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// The tests of this package cannot import package admin, so they make its calls with these methods.

func (c *Client) readCluster(ctx context.Context) (*wire.Cluster, error) {
	return readJSON[wire.Cluster](ctx, c, wire.PathCluster, nil, nil)
}

func (c *Client) readAccess(ctx context.Context) (*wire.Access, error) {
	return readJSON[wire.Access](ctx, c, wire.PathAccess, nil, nil)
}

func (c *Client) evict(ctx context.Context, id string) (*wire.Certificate, error) {
	k := transport.Call{Method: http.MethodDelete, Path: call.LeasePath(id), Query: url.Values{"evict": {"true"}}}
	return callJSON[wire.Certificate](ctx, c, k, nil)
}

func (c *Client) requeue(ctx context.Context, id, message string) (*wire.Sent, error) {
	k := transport.Call{Method: http.MethodPost, Path: call.MailboxPath(id) + "/dead/" + message + "/requeue"}
	return callJSON[wire.Sent](ctx, c, k, nil)
}
