package admin

import (
	"context"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Tokens lists the tokens of the cluster, without their texts. It needs the role admin.
func (c *Client) Tokens(ctx context.Context) ([]wire.Token, error) {
	var list wire.Tokens
	err := c.get(ctx, wire.PathTokens, &list)
	return list.Tokens, err
}

// RevokeToken revokes the token with this id. It needs the role admin.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	if !wire.IsTokenID(id) { // it may be a whole token, which must not get into a URL or an error
		return call.InvalidField("id", "this is not the id of a token: rollcall token list shows the ids")
	}
	return c.send(ctx, transport.Call{Method: http.MethodDelete, Path: wire.PathTokens + "/" + id, Repeat: true})
}

// TicketKeys lists the keys of all namespaces that the client's token covers, revoked ones
// included. It needs the role admin.
func (c *Client) TicketKeys(ctx context.Context) ([]wire.TicketKey, error) {
	var list wire.TicketKeys
	err := c.get(ctx, wire.PathTicketKeys, &list)
	return list.Keys, err
}

// Access returns what the client's token may do, and whether the responding node requires tokens.
func (c *Client) Access(ctx context.Context) (wire.Access, error) {
	var access wire.Access
	err := c.get(ctx, wire.PathAccess, &access)
	return access, err
}

// UnsecuredClients lists the clients that come to the responding node in plain text or without a
// token. It needs the role operator.
func (c *Client) UnsecuredClients(ctx context.Context) (wire.UnsecuredClients, error) {
	var clients wire.UnsecuredClients
	err := c.get(ctx, wire.PathUnsecured, &clients)
	return clients, err
}
