package command

import (
	"context"
	"fmt"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// ExplainDrain returns a sentence for each reason of a drain that the lease itself does not show. It
// leaves out what it cannot read.
func (c *Client) ExplainDrain(ctx context.Context, l *wire.Lease) (lines []string) {
	if l.State != "draining" || l.Check != nil {
		return nil
	}
	if kept, _, err := RequestJSON[wire.Drains](ctx, c, Request{Path: wire.PathDrains}); err == nil {
		for _, d := range kept.Drains {
			if d.ID == l.ID {
				lines = append(lines, render.Printable(fmt.Sprintf("Its drain is kept since %s (author %q, reason %q).", render.Time(d.CreatedAt), d.Author, d.Reason)))
			}
		}
	}
	if l.Parent != nil {
		machine, _, err := RequestJSON[wire.Lease](ctx, c, Request{Path: LeasePath(l.Parent.ID, "")})
		if err == nil && machine.Service == catalog.AgentService && machine.State == l.State {
			lines = append(lines, fmt.Sprintf("Its machine is drained until rollcall drain %s --undo%s.", machine.ID, NSFlag(l.NS)))
		}
	}
	return lines
}
