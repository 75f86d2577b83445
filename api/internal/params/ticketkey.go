package params

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/policy"
)

// NewTicketKey takes the members of a wire.NewTicketKey. Its complaints quote no value, since that
// may be a private key.
func (f *Members) NewTicketKey() (k policy.TicketKey) {
	k.Name, _ = f.Text("name", isTokenName)
	text, found := f.Text("public_key", IsAnything)
	f.Require("public_key", found)
	der, algorithm, err := wire.ParseTicketKey(text)
	if err != nil {
		f.Fail("public_key", "%v", err)
	}
	k.Public, k.Algorithm = string(der), algorithm
	return k
}

// IsTicketKeyID is the rule of a ticket key's id in a path.
func IsTicketKeyID(text string) string {
	if !wire.IsTokenID(text) {
		return "want the id of a key as rollcall ticket-key list shows it"
	}
	return ""
}
