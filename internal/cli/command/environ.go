package command

import (
	"os"

	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Environ returns the environment for a program that the command starts: its own, with the namespace in
// ROLLCALL_NS if the user has named one. "default" would override a namespace that the program sets for
// itself, as in a .env file. The token's choice would decide where the program takes its locks: see
// KeepNamespace.
func (c *Connection) Environ() []string {
	if !c.namesNS {
		return os.Environ()
	}
	return append(os.Environ(), transport.EnvNamespace+"="+c.NS)
}
