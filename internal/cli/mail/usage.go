package mail

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// newMailCmd is not part of rollcall mailbox, where a subcommand would hide the id of its name.
func newMailCmd() *cobra.Command {
	return command.Group(&cobra.Command{Use: "mail", Short: "List and cancel waiting messages, show who uses the space for mail, and delete mail"},
		newListCmd(), newShowCmd(), newCancelCmd(), newUsageCmd(), newDeleteCmd())
}

// usageCommand is rollcall mail usage.
type usageCommand struct {
	command.Remote
	command.Consistency
	ns    string
	limit int
}

func newUsageCmd() *cobra.Command {
	c := usageCommand{Remote: command.Remote{Connection: command.Connection{ClusterWide: true}}}
	cmd := c.Bind(&cobra.Command{
		Use:   "usage",
		Short: "List the senders and recipients with the most unacknowledged mail",
		Long: `List the senders and recipients with the most pending messages, copies and dead letters, largest first.
Each counts with its body and 512 bytes. An owner's row has the mail that waits for the owner or its devices.`,
		Example: "  rollcall mail usage\n  rollcall mail usage --ns chat --limit 100 -o json",
	}, c.listUsage, &c.Consistency)
	cmd.Flags().StringVar(&c.ns, "ns", "", "list only this namespace, instead of all that the token covers")
	cmd.Flags().IntVar(&c.limit, "limit", 10, "rows of each list, at most 1000")
	command.RefuseEmpty(cmd, "ns")
	return cmd
}

func (c *usageCommand) listUsage(cmd *cobra.Command, r *command.Client, _ []string) error {
	query := url.Values{"limit": {strconv.Itoa(c.limit)}}
	maps.Copy(query, c.Query())
	if c.ns != "" {
		query.Set("ns", c.ns)
	}
	usage, body, err := command.RequestJSON[wire.MailUsage](cmd.Context(), r, command.Request{Path: wire.PathMail, Query: query})
	if err != nil {
		return err
	}
	if c.ns == "" {
		defer c.HintAtBinding(cmd)
	}
	return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, _ bool) error {
		senders := render.NewTable(w, "NAMESPACE", "SENDER", "MESSAGES", "SIZE")
		for _, s := range usage.Senders {
			senders.AddRow(s.NS, cmp.Or(s.Sender, "(unknown)"), strconv.Itoa(s.Messages), render.Size(int64(s.Bytes)))
		}
		if err := senders.Print(); err != nil {
			return err
		}
		fmt.Fprintln(w)
		recipients := render.NewTable(w, "NAMESPACE", "OWNER", "MAILBOX", "MESSAGES", "SIZE")
		for _, to := range usage.Recipients {
			recipients.AddRow(to.NS, to.Owner, to.Mailbox, strconv.Itoa(to.Messages), render.Size(int64(to.Bytes)))
		}
		return recipients.Print()
	})
}
