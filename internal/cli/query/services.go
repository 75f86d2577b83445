package query

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// servicesCommand is rollcall services.
type servicesCommand struct{ viewCommand }

func newServicesCmd() *cobra.Command {
	var c servicesCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "services",
		Short: "List the services and count their live members",
		Long: `List the services and count their live members. A service without a live member has no row, and rooms, agents, jobs and
devices are counted under their service names too. -o wide adds the kind and the state; rollcall status services lists only services.
With --watch the command runs until Ctrl-C: on a terminal it redraws the table, otherwise it prints the table again.`,
		Example:    "  rollcall services\n  rollcall services --watch",
		SuggestFor: []string{"catalog", "svc"},
	}, c.listServices, &c.Consistency)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "keep showing changes until Ctrl-C")
	return cmd
}

func (c *servicesCommand) listServices(cmd *cobra.Command, r *command.Client, _ []string) error {
	var all wire.ServicesPage
	var kinds rowKinds
	err := c.show(cmd, r, "", func(ctx context.Context, w io.Writer, query url.Values) (http.Header, error) {
		all = wire.ServicesPage{Services: []wire.Service{}}
		query.Set("limit", strconv.Itoa(wire.MaxLimit))
		pages, err := command.FetchPages(ctx, r, wire.PathServices, query, func(page *wire.ServicesPage) string {
			all.Services = append(all.Services, page.Services...)
			return page.NextCursor
		})
		if err != nil {
			return nil, err
		}

		if c.WantsWide() {
			kinds = fetchRowKinds(ctx, r, all.Services, url.Values{"min_revision": {strconv.FormatUint(answerRevision(pages.Header), 10)}})
		}
		return pages.Header, c.Print(w, pages.Result(all), func(w io.Writer, wide bool) error { return printServices(w, all.Services, kinds, wide) })
	})
	if err != nil || c.watch {
		return err
	}

	command.Hint(cmd, func(ctx context.Context) []string {
		if !c.WantsWide() {
			kinds = fetchRowKinds(ctx, r, all.Services, url.Values{})
		}
		return kinds.hints(all.Services, c.Namespace())
	})
	c.HintAtScope(cmd, r, len(all.Services))
	return nil
}

func printServices(w io.Writer, rows []wire.Service, kinds rowKinds, wide bool) error {
	t := render.NewExtendedTable(w, wide, []string{"SERVICE", "ALIVE", "DRAINING", "HELD"}, "KIND", "STATE")
	for _, s := range rows {
		t.AddRow(s.Service, strconv.Itoa(s.Alive), strconv.Itoa(s.Draining), strconv.Itoa(s.Held), kinds[s.Service].Kind, kinds[s.Service].State)
	}
	return t.Print()
}
