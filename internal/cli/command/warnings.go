package command

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"
)

// PrintWarnings is [Connection.LogWarnings] in the format of the command's other messages.
func (c *Connection) PrintWarnings(cmd *cobra.Command) {
	c.log = slog.New(warningPrinter{NewImpatientWriter(cmd.ErrOrStderr())})
}

// warningPrinter prints the message of a warning, and of its attributes only the error.
type warningPrinter struct{ w io.Writer }

func (warningPrinter) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (p warningPrinter) WithAttrs([]slog.Attr) slog.Handler         { return p }
func (p warningPrinter) WithGroup(string) slog.Handler              { return p }

func (p warningPrinter) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	for a := range r.Attrs {
		if a.Key == "error" {
			text += ": " + a.Value.String()
		}
	}
	_, err := fmt.Fprintln(p.w, "rollcall:", hideCredentials(text))
	return err
}
