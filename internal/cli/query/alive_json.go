package query

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// rawAlivePage is a wire.AlivePage whose leases stay as the node sent them.
type rawAlivePage struct {
	Revision   uint64          `json:"revision"`
	Count      int             `json:"count"`
	Alive      json.RawMessage `json:"alive"`
	NextCursor string          `json:"next_cursor"`
}

// printJSON is printList for -o json.
func (c *aliveCommand) printJSON(cmd *cobra.Command, r *command.Client, query url.Values, needsLeases bool) (*wire.AlivePage, error) {
	var raw []*rawAlivePage
	count := 0
	pages, err := command.FetchPages(cmd.Context(), r, wire.PathAlive, query, func(page *rawAlivePage) string {
		raw = append(raw, page)
		count += page.Count
		return c.nextCursor(page.NextCursor)
	})
	command.WarnOfStaleness(cmd.ErrOrStderr(), pages.Header)
	if err != nil {
		return nil, err
	}

	body := pages.Only
	if body == nil {
		body = joinPages(raw, count)
	}
	if err := c.Print(cmd.OutOrStdout(), body, nil); err != nil {
		return nil, err
	}

	if needsLeases {
		return command.DecodeResponse[wire.AlivePage](body)
	}
	return &wire.AlivePage{Count: count}, nil
}

// joinPages returns one body for several pages. It has the revision of the first.
func joinPages(pages []*rawAlivePage, count int) []byte {
	head := fmt.Sprintf(`{"revision":%d,"count":%d,"alive":[`, pages[0].Revision, count)
	size := len(head)
	for _, page := range pages {
		size += len(page.Alive)
	}

	joined := bytes.NewBuffer(make([]byte, 0, size))
	joined.WriteString(head)
	separator := ""
	for _, page := range pages {
		leases := bytes.Trim(page.Alive, "[]")
		if len(leases) == 0 {
			continue
		}

		joined.WriteString(separator)
		json.HTMLEscape(joined, leases)
		separator = ","
	}

	joined.WriteString("]}")
	return joined.Bytes()
}
