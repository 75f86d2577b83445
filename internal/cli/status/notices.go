package status

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// usualNotices is how many things a page has beyond those in trouble. The node computes each thing of a page.
const usualNotices = 50

// fetchNotices returns the things that have a notice, or nil if they cannot be read. In the list of all
// things, they follow those in trouble.
func (c *statusCommand) fetchNotices(ctx context.Context, r *command.Client, s *summary) []wire.Thing {
	notices := []wire.Thing{}
	if s.Verdict.Level == "ok" {
		return notices
	}

	query := c.scope("")
	query.Set("limit", strconv.Itoa(min(len(s.Trouble)+usualNotices, wire.MaxLimit)))
	for {
		page, err := get[wire.Things](ctx, r, wire.PathThings, query)
		if err != nil {
			return nil
		}

		for _, t := range page.Things {
			if t.Severity != "" {
				continue
			}
			if t.Notice == "" {
				return notices
			}
			notices = append(notices, t)
		}

		if page.NextCursor == "" {
			return notices
		}
		query.Set("cursor", page.NextCursor)
		query.Set("limit", maxPage)
	}
}

// tableWithNotices is tableLines for a summary. Notices get only the lines that the things in trouble leave free.
func (c *statusCommand) tableWithNotices(s *summary, height, wrapHeight int) []string {
	const closingLines = 2 // about further notices, and about cut reasons

	trouble := c.tableLines(s.Trouble, height, wrapHeight)
	free := c.limit(wrapHeight - len(trouble) - closingLines)
	if len(s.Trouble) == 0 {
		free = max(free, 1)
	}
	if free <= 0 || len(s.Notices) == 0 {
		return trouble
	}

	shown := s.Notices[:min(free, len(s.Notices))]
	further := len(s.Notices) - len(shown)
	if further == 0 {
		return c.tableLines(slices.Concat(s.Trouble, shown), height, wrapHeight)
	}

	lines := c.tableLines(slices.Concat(s.Trouble, shown), height-1, wrapHeight-1)
	return append(lines, fmt.Sprintf("and %s; rollcall status%s -o wide lists them all", words.Count(further, "more notice"), c.scopeFlag()))
}
