// Package admin has the calls that operators and their tools need: for the cluster, its tokens, the
// leases of other programs, mailboxes, and reports of availability.
//
//	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//
//	_, err = admin.New(client).Evict(ctx, "web-1")
//
// The calls use the connections, the token and the namespace of the [clientsdk.Client]. They retry
// and fail as [clientsdk.Client.Do] describes. In a secured cluster, the token's role must allow
// the call.
//
// Creating tokens, adding and revoking ticket keys, and bans are methods of [clientsdk.Client].
package admin

import (
	"context"
	"net/http"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Client makes the calls of an operator. It is safe for concurrent use, and holds nothing that
// must be closed.
type Client struct{ caller call.Caller }

// New returns a Client that works until client is closed. It panics unless [clientsdk.New] has
// made client.
func New(client *clientsdk.Client) *Client {
	if client == nil || private.Of(client) == nil {
		panic("admin.New: the client is not initialized: call clientsdk.New")
	}
	return &Client{private.Of(client)}
}

// send makes a call whose response has no content of interest.
func (c *Client) send(ctx context.Context, k transport.Call) error {
	_, _, err := c.caller.Send(ctx, k, nil, nil)
	return err
}

// get decodes the response to a GET request into out.
func (c *Client) get(ctx context.Context, path string, out any) error {
	k := transport.Call{Method: http.MethodGet, Path: path, Repeat: true}
	_, _, err := c.caller.Send(ctx, k, nil, out)
	return err
}
