package query

import (
	"context"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// ownersCommand is rollcall owners.
type ownersCommand struct {
	command.Remote
	command.Consistency
	state, prefix string
}

func newOwnersCmd() *cobra.Command {
	var c ownersCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "owners",
		Short: "List the owners, and when the offline ones were last seen",
		Long: `List the owners of a namespace by name. An offline owner is listed for 30 days, or until rollcall forget removes it.
An invisible owner counts as offline. WAITING counts the messages that no device has acknowledged, if the token may count all mail.
-o wide adds the kind: person or device.`,
		Example: "  rollcall owners --state offline\n  rollcall owners --prefix valve- -o json",
	}, c.listOwners, &c.Consistency)
	cmd.Flags().StringVar(&c.state, "state", "", "list only the owners in this state: online or offline")
	cmd.Flags().StringVar(&c.prefix, "prefix", "", "list only the owners whose names begin with this text")
	command.RefuseEmpty(cmd, "state", "prefix")
	return cmd
}

func (c *ownersCommand) listOwners(cmd *cobra.Command, r *command.Client, _ []string) error {
	query := c.Query()
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	command.SetUnlessEmpty(query, "state", c.state)
	command.SetUnlessEmpty(query, "owner_prefix", c.prefix)

	var lists [][]wire.ListedOwner
	pages, err := command.FetchPages(cmd.Context(), r, wire.PathOwners, query, func(page *wire.OwnersPage) string {
		lists = append(lists, page.Owners)
		return page.NextCursor
	})
	if err != nil {
		return err
	}

	all := wire.OwnersPage{Owners: slices.Concat(lists...)}
	command.WarnOfStaleness(cmd.ErrOrStderr(), pages.Header)
	defer c.HintAtScope(cmd, r, len(all.Owners), thing.Person, thing.Device)
	return c.Print(cmd.OutOrStdout(), pages.Result(all), func(w io.Writer, wide bool) error {
		var kinds map[string]string
		if wide {
			kinds = c.fetchKinds(cmd.Context(), r, answerRevision(pages.Header))
		}

		t := render.NewExtendedTable(w, wide, []string{"OWNER", "STATE", "LAST SEEN", "WAITING"}, "KIND")
		for _, o := range all.Owners {
			state, lastSeen := presenceText(o.Presence)
			waiting := ""
			if o.Waiting > 0 {
				waiting = strconv.Itoa(o.Waiting)
			} else if o.MailHidden {
				waiting = "hidden"
			}
			t.AddRow(o.Owner, state, lastSeen, waiting, kinds[o.Owner])
		}
		return t.Print()
	})
}

// fetchKinds returns the kind of each owner as of a revision, or none if the node cannot tell.
func (c *ownersCommand) fetchKinds(ctx context.Context, r *command.Client, revision uint64) map[string]string {
	query := url.Values{"kind": {thing.Person + "," + thing.Device}, "min_revision": {strconv.FormatUint(revision, 10)}}
	command.SetUnlessEmpty(query, "q", c.prefix)
	things, _ := r.ListThings(ctx, query)

	kinds := make(map[string]string, len(things))
	for i := range things {
		kinds[things[i].Name] = things[i].Kind
	}
	return kinds
}
