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
		Long: `List the services and count their live members.
With --watch the command runs until Ctrl-C: on a terminal it redraws the table, otherwise it prints the table again.`,
		Example: "  rollcall services\n  rollcall services --watch",
	}, c.listServices, &c.Consistency)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "keep showing changes until Ctrl-C")
	return cmd
}

func (c *servicesCommand) listServices(cmd *cobra.Command, r *command.Client, _ []string) error {
	return c.show(cmd, r, "", func(ctx context.Context, w io.Writer, query url.Values) (http.Header, error) {
		all := wire.ServicesPage{Services: []wire.Service{}}
		query.Set("limit", strconv.Itoa(wire.MaxLimit))
		pages, err := command.FetchPages(ctx, r, wire.PathServices, query, func(page *wire.ServicesPage) string {
			all.Services = append(all.Services, page.Services...)
			return page.NextCursor
		})
		if err != nil {
			return nil, err
		}
		return pages.Header, c.Print(w, pages.Result(all), func(w io.Writer, _ bool) error {
			t := render.NewTable(w, "SERVICE", "ALIVE", "DRAINING", "HELD")
			for _, s := range all.Services {
				t.AddRow(s.Service, strconv.Itoa(s.Alive), strconv.Itoa(s.Draining), strconv.Itoa(s.Held))
			}
			return t.Print()
		})
	})
}
