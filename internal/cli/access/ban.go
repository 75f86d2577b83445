package access

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// banCommand is rollcall ban and rollcall kick.
type banCommand struct {
	command.Remote
	command.Consistency
	ban    wire.Ban
	length time.Duration
	until  string
	end    bool
}

func newKickCmd() *cobra.Command {
	var c banCommand
	return c.Bind(&cobra.Command{
		Use:   "kick OWNER",
		Short: "End a person's sessions, and refuse the tickets issued so far",
		Long: `End the sessions and leases of an owner's tickets, and refuse the tickets that were issued so far. The person can
return with a new ticket; rollcall ban prevents that. Leases that were registered with a token stay.`,
		Example: "  rollcall kick ann --ns chat\n  rollcall kick ann --room lobby --reason 'off topic'",
	}, c.impose, &c)
}

func newBanCmd() *cobra.Command {
	var c banCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "ban [OWNER]",
		Short: "Refuse all tickets of a person for a while, or list the bans",
		Long: `Kick an owner, and refuse new tickets too for a time. --end lifts the ban, but tickets from before it stay refused.
Without an owner, list the bans and the kicks of about the last hour.`,
		Example:    "  rollcall ban ann --for 7d --reason spam\n  rollcall ban\n  rollcall ban ann --end",
		SuggestFor: []string{"unban", "block"},
	}, c.run, &c, &c.Consistency)
	f := cmd.Flags()
	f.DurationVar(&c.length, "for", 0, "how long the ban lasts, at most 366d")
	f.StringVar(&c.until, "until", "", "when the ban ends, such as '2027-03-01 10:00' in local time")
	f.BoolVar(&c.end, "end", false, "lift the ban now")
	command.RefuseEmpty(cmd, "until")
	return cmd
}

// AddFlags adds the flags that both commands have.
func (c *banCommand) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.ban.Room, "room", "", "only from this room (default: the whole namespace)")
	cmd.Flags().StringVar(&c.ban.Reason, "reason", "", "why; the person can read it")
	command.RefuseEmpty(cmd, "room")
}

func (c *banCommand) run(cmd *cobra.Command, r *command.Client, args []string) (err error) {
	timed, dated := cmd.Flags().Changed("for"), c.until != ""
	now := time.Now()
	until := now.Add(c.length)
	switch {
	case len(args) == 0 && !timed && !dated && !c.end && c.ban == wire.Ban{}:
		return c.list(cmd, r)
	case len(args) == 0 || timed && dated || c.end == (timed || dated):
		return exit.Usagef("ban wants OWNER and one of --for, --until and --end, as in rollcall ban ann --for 2h; alone it lists the bans")
	case c.end:
		return c.lift(cmd, r, args[0])
	case dated:
		if until, err = flagparse.ClockOf(cmd).Future("--until", c.until); err != nil {
			return err
		}
	}
	if length := until.Sub(now); length < time.Second || length > wire.MaxBanLife {
		return exit.Usagef("a ban must end 1s to 366d from now")
	}
	c.ban.Until = wire.Time(until.UnixMilli())
	return c.impose(cmd, r, args)
}

func (c *banCommand) impose(cmd *cobra.Command, r *command.Client, args []string) error {
	c.ban.Owner = args[0]
	ban, err := r.Ban(cmd.Context(), c.ban)
	if err != nil {
		return err
	}
	if ban.Until == 0 {
		return c.Printf(cmd.OutOrStdout(), ban, "Kicked %s. A new ticket works.\n", c.describe(ban))
	}
	return c.Printf(cmd.OutOrStdout(), ban, "Banned %s until %s.\n", c.describe(ban), render.Minute(ban.Until))
}

func (c *banCommand) lift(cmd *cobra.Command, r *command.Client, owner string) error {
	ban, err := r.Unban(cmd.Context(), owner, c.ban.Room)
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), ban, "Lifted the ban of %s.\n", c.describe(ban))
}

func (c *banCommand) describe(ban *wire.Ban) string {
	if ban.Room != "" {
		return render.Printable(ban.Owner + " from room " + ban.Room)
	}
	return render.Printable(ban.Owner + " from namespace " + c.Namespace())
}

func (c *banCommand) list(cmd *cobra.Command, r *command.Client) error {
	var all wire.Bans
	pages, err := command.FetchPages(cmd.Context(), r, wire.PathBans, c.Query(), func(page *wire.Bans) string {
		all.Bans = append(all.Bans, page.Bans...)
		return page.NextCursor
	})
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), pages.Header)
	defer c.HintAtScope(cmd, r, len(all.Bans), thing.Person, thing.Device)
	if len(all.Bans) == 0 {
		return c.Printf(cmd.OutOrStdout(), pages.Result(all), "Namespace %s has no bans.\n", c.Namespace())
	}
	return c.Print(cmd.OutOrStdout(), pages.Result(all), func(w io.Writer, _ bool) error {
		t := render.NewTable(w, "OWNER", "ROOM", "KICKED", "BANNED UNTIL", "REASON")
		for _, ban := range all.Bans {
			t.AddRow(ban.Owner, ban.Room, render.Minute(ban.IssuedBefore), render.Minute(ban.Until), ban.Reason)
		}
		return t.Print()
	})
}
