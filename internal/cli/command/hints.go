package command

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	// hintTimeout is how long the requests for a hint may delay the end of a command.
	hintTimeout = time.Second
	// maxHintNames is how many names a hint lists, and how many hints a command prints.
	maxHintNames = 8
)

// ShowsHints reports whether a command prints hints: only to a terminal, because cron mails standard error and
// scripts read it, and never with -o json. A hint helps to read a result. A warning reports a fault, and is always printed.
func ShowsHints(cmd *cobra.Command) bool {
	format := cmd.Flag("output")
	return render.IsTerminal(cmd.ErrOrStderr()) && (format == nil || format.Value.String() != "json")
}

// Hint prints the lines that find returns on standard error. It calls find only if the command shows hints.
// find returns none if a request fails.
func Hint(cmd *cobra.Command, find func(ctx context.Context) []string) {
	if !ShowsHints(cmd) {
		return
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), hintTimeout)
	defer cancel()

	lines := find(ctx)
	if more := len(lines) - maxHintNames; more > 0 {
		lines = append(lines[:maxHintNames], fmt.Sprintf("and %d more", more))
	}
	for _, line := range lines {
		fmt.Fprintln(cmd.ErrOrStderr(), "rollcall:", render.Printable(line))
	}
}

// HintLine is Hint for a line that needs no request.
func HintLine(cmd *cobra.Command, format string, args ...any) {
	Hint(cmd, func(context.Context) []string { return []string{fmt.Sprintf(format, args...)} })
}

// JoinSome lists the first names, and counts the others.
func JoinSome(names []string) string {
	if more := len(names) - maxHintNames; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxHintNames], ", "), more)
	}
	return strings.Join(names, ", ")
}

// ListThings returns all things that a query selects.
func (r *Client) ListThings(ctx context.Context, query url.Values) (things []wire.Thing, _ error) {
	query = maps.Clone(query)
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	_, err := FetchPages(ctx, r, wire.PathThings, query, func(page *wire.Things) string {
		things = append(things, page.Things...)
		return page.NextCursor
	})
	return things, err
}

// StatusCommand returns the command line that describes a thing.
func StatusCommand(t *wire.Thing) string {
	return "rollcall status " + t.Kind + " " + ShellWord(t.Name) + NSFlag(t.NS)
}
