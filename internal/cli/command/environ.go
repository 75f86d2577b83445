package command

import (
	"os"

	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Environ returns the environment for a program that the command starts: its own, with the namespace in
// ROLLCALL_NS. A namespace that is left to the token is not passed on, because the program may take
// a lock: see KeepNamespace.
func (c *Connection) Environ() []string {
	if c.choice != nil {
		return os.Environ()
	}
	return append(os.Environ(), transport.EnvNamespace+"="+c.NS)
}
