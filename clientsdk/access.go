package clientsdk

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// CreateToken needs the role admin. Only its response has the token's text; a lost one may leave a
// token to revoke.
func (c *Client) CreateToken(ctx context.Context, token wire.NewToken) (wire.CreatedToken, error) {
	var created wire.CreatedToken
	var unsure bool
	k := transport.Call{Method: http.MethodPost, Path: wire.PathTokens, Unsure: &unsure}
	if ns := c.transport.Namespace; ns != "" && ns != wire.DefaultNS {
		k.Query = url.Values{"ns": {ns}}
	}
	k.Check = func() bool { return created.ID != "" && created.Token != "" }
	_, _, err := c.sendCall(ctx, k, token, &created)
	if err != nil && unsure {
		err = fmt.Errorf("%w (the token may have been created: look for it with rollcall token list, and revoke it)", err)
	}
	return created, err
}

// AddTicketKey registers a public key that verifies the namespace's tickets. It is idempotent, and
// needs the role admin.
func (c *Client) AddTicketKey(ctx context.Context, key wire.NewTicketKey) (added wire.TicketKey, err error) {
	// A private key must not leave this machine.
	if _, _, err := wire.ParseTicketKey(key.PublicKey); err != nil {
		return added, call.InvalidField("public_key", err.Error())
	}
	_, _, err = c.Do(ctx, http.MethodPost, wire.PathTicketKeys, c.transport.WithNamespace(wire.PathLeases, nil), key, &added)
	return added, err
}

// RevokeTicketKey revokes a key and its tickets for good. It needs the role admin.
func (c *Client) RevokeTicketKey(ctx context.Context, id string) (revoked wire.TicketKey, err error) {
	if !wire.IsTokenID(id) {
		return revoked, call.InvalidField("id", "this is not the id of a ticket key: rollcall ticket-key list shows the ids")
	}
	_, _, err = c.Do(ctx, http.MethodDelete, wire.PathTicketKeys+"/"+id, nil, nil, &revoked)
	return revoked, err
}

// Ban ends the sessions and leases of an owner's tickets, or only those in ban.Room. It refuses earlier
// tickets, and new ones until ban.Until; without Until it is a kick, which lifts no ban. It needs the
// role gateway, operator or admin.
func (c *Client) Ban(ctx context.Context, ban wire.Ban) (*wire.Ban, error) {
	return callJSON[wire.Ban](ctx, c, transport.Call{Method: http.MethodPost, Path: wire.PathBans, Repeat: true, QuotaIsFinal: true}, ban)
}

// Unban lifts a ban from a room, or from the namespace if room is "". Earlier tickets stay refused.
// Without a ban it fails with wire.CodeNotFound.
func (c *Client) Unban(ctx context.Context, owner, room string) (*wire.Ban, error) {
	query := url.Values{"owner": {owner}}
	setParam(query, "room", room)
	return callJSON[wire.Ban](ctx, c, transport.Call{Method: http.MethodDelete, Path: wire.PathBans, Query: query, Repeat: true}, nil)
}

// Bans iterates over the bans and recent kicks of an owner, or all if owner is "".
func (c *Client) Bans(ctx context.Context, owner string, how ...ReadOption) iter.Seq2[wire.Ban, error] {
	return readPages(ctx, c, wire.PathBans, Query{Owner: owner}, how, func(p *wire.Bans) ([]wire.Ban, string) {
		return p.Bans, p.NextCursor
	})
}
