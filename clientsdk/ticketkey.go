package clientsdk

import (
	"context"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
)

// AddTicketKey registers a public key that verifies the tickets of the client's namespace. Adding
// the same key again is no error. It needs the role admin.
//
// A text that is not a public key, such as a private one, is refused without being sent.
func (c *Client) AddTicketKey(ctx context.Context, key wire.NewTicketKey) (added wire.TicketKey, err error) {
	if _, _, err := wire.ParseTicketKey(key.PublicKey); err != nil {
		return added, invalidField("public_key", err.Error())
	}
	_, _, err = c.Do(ctx, http.MethodPost, wire.PathTicketKeys, c.transport.WithNamespace(wire.PathLeases, nil), key, &added)
	return added, err
}

// TicketKeys lists the keys of all namespaces that the client's token covers, revoked ones
// included. It needs the role admin.
func (c *Client) TicketKeys(ctx context.Context) ([]wire.TicketKey, error) {
	var list wire.TicketKeys
	_, _, err := c.Do(ctx, http.MethodGet, wire.PathTicketKeys, nil, nil, &list)
	return list.Keys, err
}

// RevokeTicketKey revokes the key with this id for good, and so all tickets that it verifies. It
// needs the role admin.
func (c *Client) RevokeTicketKey(ctx context.Context, id string) (revoked wire.TicketKey, err error) {
	if !wire.IsTokenID(id) {
		return revoked, invalidField("id", "this is not the id of a ticket key: rollcall ticket-key list shows the ids")
	}
	_, _, err = c.Do(ctx, http.MethodDelete, wire.PathTicketKeys+"/"+id, nil, nil, &revoked)
	return revoked, err
}
