package query

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// servicesCommand is rollcall services.
type servicesCommand struct {
	command.Connection
	command.Output
	command.Consistency
	watch bool
}

func newServicesCmd() *cobra.Command {
	var c servicesCommand
	cmd := &cobra.Command{
		Use:   "services",
		Short: "List the services, and how many members of each are alive",
		Long: "List the services, and how many members of each are alive.\n" +
			"With --watch it goes on until Ctrl-C: on a terminal it redraws the table when it changes, elsewhere it prints the\n" +
			"table again.",
		Example: "  rollcall services\n  rollcall services --watch",
		Args:    command.RequireArgs(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.listServices(cmd) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.Consistency.AddFlags(cmd)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "go on until Ctrl-C and show changes")
	return cmd
}

func (c *servicesCommand) listServices(cmd *cobra.Command) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query := url.Values{"limit": {strconv.Itoa(wire.MaxLimit)}}
	c.Consistency.AddToQuery(query)
	text, header, err := c.fetchText(cmd.Context(), r, query)
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)
	if c.watch {
		return c.watchServices(cmd, r, query, text, answerRevision(header))
	}
	return render.PrintText(cmd.OutOrStdout(), text)
}

// fetchText returns the text to print, made of all pages, and the header of the
// first page. A watch must begin at the revision in that header: later changes may
// be missing in the text.
func (c *servicesCommand) fetchText(ctx context.Context, r *command.Client, query url.Values) (text []byte, first http.Header, err error) {
	all := wire.ServicesPage{Services: []wire.Service{}}
	query.Del("cursor")
	for first == nil || all.NextCursor != "" {
		command.SetUnlessEmpty(query, "cursor", all.NextCursor)
		body, header, err := r.Call(ctx, command.Request{Path: wire.PathServices, Query: query})
		if err != nil {
			return nil, nil, err
		}
		var page wire.ServicesPage
		if err := json.Unmarshal(body, &page); err != nil {
			return nil, nil, fmt.Errorf("decode the answer: %w", err)
		}
		if first == nil && c.WantsJSON() && page.NextCursor == "" {
			return append(bytes.TrimSpace(body), '\n'), header, nil
		}
		if first == nil {
			first = header
		}
		all.Services, all.NextCursor = append(all.Services, page.Services...), page.NextCursor
	}
	var b bytes.Buffer
	err = c.printServices(&b, &all)
	return b.Bytes(), first, err
}

// answerRevision returns the revision in the header of an answer, or 0 if a proxy
// has removed it.
func answerRevision(header http.Header) uint64 {
	revision, _ := strconv.ParseUint(header.Get(wire.HeaderRevision), 10, 64)
	return revision
}

func (c *servicesCommand) printServices(w io.Writer, all *wire.ServicesPage) error {
	if c.WantsJSON() {
		return render.PrintJSON(w, all)
	}
	t := render.NewTable(w, "SERVICE", "ALIVE", "DRAINING", "HELD")
	for _, s := range all.Services {
		t.AddRow(s.Service, strconv.Itoa(s.Alive), strconv.Itoa(s.Draining), strconv.Itoa(s.Held))
	}
	return t.Print()
}

// watchServices shows text, which was made at revision, and a new one after each
// change until Ctrl-C.
func (c *servicesCommand) watchServices(cmd *cobra.Command, r *command.Client, query url.Values, text []byte, revision uint64) error {
	view := newLiveView(cmd, c.WantsJSON())
	return view.showUntilInterrupt(r, clientsdk.WatchQuery{After: &revision}, text, func(ctx context.Context, revision uint64) ([]byte, error) {
		query.Set("min_revision", strconv.FormatUint(revision, 10))
		text, _, err := c.fetchText(ctx, r, query)
		return text, err
	})
}
