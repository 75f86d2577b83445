package clientsdk

import (
	"context"
	"iter"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// Ban ends the sessions and leases of an owner's tickets, or only the memberships in ban.Room. It
// refuses the tickets that were issued so far, and all others until ban.Until; without Until it is a
// kick, which lifts no ban. It returns the ban in force, and needs the role gateway, operator or admin.
func (c *Client) Ban(ctx context.Context, ban wire.Ban) (*wire.Ban, error) {
	return callJSON[wire.Ban](ctx, c, transport.Call{Method: http.MethodPost, Path: wire.PathBans, Repeat: true, QuotaIsFinal: true}, ban)
}

// Unban lifts the ban of an owner from a room, or from the namespace if room is "". Tickets from
// before the ban stay refused. Without such a ban the error has wire.CodeNotFound.
func (c *Client) Unban(ctx context.Context, owner, room string) (*wire.Ban, error) {
	query := url.Values{"owner": {owner}}
	setParam(query, "room", room)
	return callJSON[wire.Ban](ctx, c, transport.Call{Method: http.MethodDelete, Path: wire.PathBans, Query: query, Repeat: true}, nil)
}

// Bans iterates over the bans and recent kicks of an owner, or of the namespace if owner is "",
// sorted by owner and room. The iteration ends with the first error.
func (c *Client) Bans(ctx context.Context, owner string, how ...ReadOption) iter.Seq2[wire.Ban, error] {
	return readPages(ctx, c, wire.PathBans, Query{Owner: owner}, how, func(p *wire.Bans) ([]wire.Ban, string) {
		return p.Bans, p.NextCursor
	})
}
