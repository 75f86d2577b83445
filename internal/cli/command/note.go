package command

import (
	"cmp"
	"os"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// Note holds the flags that say who makes a change, and why.
type Note struct{ Reason, Author string }

// AddFlags adds --reason and --author.
func (n *Note) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&n.Reason, "reason", "", "why, for others to read")
	cmd.Flags().StringVar(&n.Author, "author", "", "who; your user name unless set. With a token, the author is always the token's name")
	AddPreRun(cmd, func(*cobra.Command) error {
		if u, err := user.Current(); err == nil && n.Author == "" {
			n.Author = words.Line(cmp.Or(os.Getenv("SUDO_USER"), u.Username), wire.MaxAuthor)
		}
		return nil
	})
}
