package clientsdk

import (
	"context"
	"fmt"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// CreateToken creates a token. The answer is the only place that has its text. It needs the
// role admin.
//
// CreateToken tries again only if the previous try certainly had no effect, so one call
// creates at most one token. If the answer is lost, the error says so, and [Client.Tokens]
// may list a token whose text nobody has.
func (c *Client) CreateToken(ctx context.Context, token wire.NewToken) (wire.CreatedToken, error) {
	var created wire.CreatedToken
	var unsure bool
	k := transport.Call{Method: http.MethodPost, Path: wire.PathTokens, Unsure: &unsure}
	k.Check = func() bool { return created.ID != "" && created.Token != "" }
	_, _, err := c.sendCall(ctx, k, token, &created)
	if err != nil && unsure {
		err = fmt.Errorf("%w (the token may have been created: look for it with rollcall token list, and revoke it)", err)
	}
	return created, err
}

// Tokens lists the tokens of the cluster, without their texts. It needs the role admin.
func (c *Client) Tokens(ctx context.Context) ([]wire.Token, error) {
	var list wire.Tokens
	_, _, err := c.Do(ctx, http.MethodGet, wire.PathTokens, nil, nil, &list)
	return list.Tokens, err
}

// RevokeToken revokes the token with this id. It needs the role admin.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	if !wire.IsTokenID(id) { // it may be a whole token, which must not get into a URL or an error
		return invalidField("id", "this is not the id of a token: rollcall token list shows the ids")
	}
	_, _, err := c.Do(ctx, http.MethodDelete, wire.PathTokens+"/"+id, nil, nil, nil)
	return err
}

// Access returns what the client's token may do, and whether the node that answers requires
// tokens.
func (c *Client) Access(ctx context.Context) (wire.Access, error) {
	var access wire.Access
	_, _, err := c.Do(ctx, http.MethodGet, wire.PathAccess, nil, nil, &access)
	return access, err
}

// UnsecuredClients lists the clients that come in plain text or without a token to the node
// that answers. It needs the role operator.
func (c *Client) UnsecuredClients(ctx context.Context) (wire.UnsecuredClients, error) {
	var clients wire.UnsecuredClients
	_, _, err := c.Do(ctx, http.MethodGet, wire.PathUnsecured, nil, nil, &clients)
	return clients, err
}
