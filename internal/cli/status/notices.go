package status

import (
	"context"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// usualNotices is how many things a page has beyond those in trouble. The node computes each thing of a page.
const usualNotices = 50

// fetchNotices returns the things that have a notice, or nil if they cannot be read. In the list of all
// things, they follow those in trouble.
func (c *statusCommand) fetchNotices(ctx context.Context, r *command.Client, s *summary) []wire.Thing {
	notices := []wire.Thing{}
	if s.Verdict == nil || s.Verdict.Level == "ok" {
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
			switch {
			case t.Severity != "":
			case t.Notice != "":
				notices = append(notices, t)
			default:
				return notices
			}
		}

		if page.NextCursor == "" {
			return notices
		}
		query.Set("cursor", page.NextCursor)
		query.Set("limit", maxPage)
	}
}
