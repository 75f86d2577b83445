package clientsdk

import (
	"runtime"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// withHost returns reg with the name of this machine in its meta, so that an alert can say where
// its holder ran. Other people can read the meta of a person's device, and a child may belong to one.
func (c *Client) withHost(reg Registration) Registration {
	mayBePersonal := reg.Owner != "" || reg.Parent != nil
	if !mayBePersonal && !private.Of(reg).NoHost && c.mayNameHost() {
		reg.Meta = hostname.AddTo(reg.Meta, wire.MaxMetaPairs)
	}
	return reg
}

// mayNameHost is false in a browser, and for a client that acts for a person.
func (c *Client) mayNameHost() bool {
	// A ticket is a JWT, and may also be given as the token.
	hasTicket := c.config.Ticket != nil || strings.Count(c.transport.Credentials.Last().Text, ".") == 2
	return !hasTicket && runtime.GOOS != "js"
}
