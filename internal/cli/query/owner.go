package query

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"iter"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// ownerCommand is rollcall owner.
type ownerCommand struct {
	command.Remote
	command.Consistency
}

func newOwnerCmd() *cobra.Command {
	var c ownerCommand
	return c.Bind(&cobra.Command{
		Use:   "owner OWNER...",
		Short: "Show whether owners are online; exit code 3 if none is",
		Long: `Show for each owner whether it is online and on which devices, or when it was last seen. The exit code is 3 if none of
them is online. The states away and busy count as online, and invisible does not.
-o json prints one owner per line. To follow owners, use rollcall watch --view owners.`,
		Example: "  rollcall owner ann bob\n  rollcall owner 'auth0|5f7c' -o json",
		Args:    command.RequireArgs(1, math.MaxInt, "OWNER..."),
	}, c.showOwners, &c.Consistency)
}

func (c *ownerCommand) showOwners(cmd *cobra.Command, r *command.Client, names []string) error {
	w := cmd.OutOrStdout()
	t := render.NewTable(w, "OWNER", "STATE", "LAST SEEN", "DEVICES")
	online := false
	for i, name := range names {
		if name == "" {
			return exit.Usagef("an owner is empty")
		}
		body, header, err := r.Call(cmd.Context(), command.Request{Path: wire.PathOwners + "/" + url.PathEscape(name), Query: c.Query()})
		if err != nil {
			return err
		}
		if i == 0 {
			command.WarnOfStaleness(cmd.ErrOrStderr(), header)
		}
		o, err := command.DecodeResponse[wire.Owner](body)
		if err != nil {
			return err
		}
		online = online || o.Online
		if err := c.Print(w, body, func(io.Writer, bool) error { t.AddRow(ownerRow(o)...); return nil }); err != nil {
			return err
		}
	}
	if !c.WantsJSON() {
		if err := t.Print(); err != nil {
			return err
		}
	}
	if !online {
		return &exit.Error{Code: exit.NotAlive}
	}
	return nil
}

// maxListedDevices is how many devices of an owner the table names.
const maxListedDevices = 5

func ownerRow(o *wire.Owner) []string {
	var devices []string
	for i := range o.Devices[:min(len(o.Devices), maxListedDevices)] {
		devices = append(devices, o.Devices[i].ID)
	}
	if more := len(o.Devices) - len(devices); more > 0 {
		devices = append(devices, "and "+strconv.Itoa(more)+" more")
	}
	state, lastSeen := presenceText(o.Presence)
	if len(o.Devices) > 0 && !o.Online {
		state = wire.StatusInvisible
	}
	return []string{o.Owner, state, lastSeen, strings.Join(devices, " ")}
}

func presenceText(p wire.Presence) (state, lastSeen string) {
	switch {
	case p.Online:
		return cmp.Or(p.Status, wire.StatusOnline), ""
	case p.LastSeen == 0:
		return "offline", ""
	}
	return "offline", render.Time(p.LastSeen)
}

// splitOwners returns the names in the values of --owner. A comma separates names, unless a space
// follows it, as in "Doe, Jo", or it is escaped, or quoted as in other lists of the command line.
func splitOwners(values []string) (owners []string) {
	for _, value := range values {
		if names, err := csv.NewReader(strings.NewReader(value)).Read(); err == nil && strings.Contains(value, `"`) {
			owners = append(owners, names...)
		} else if value != "" {
			owners = append(owners, wire.SplitOwners(strings.NewReplacer(`\,`, `\,`, ", ", `\, `).Replace(value))...)
		}
	}
	return owners
}

// watchView is rollcall watch with a view other than that of leases. Its events carry no time,
// so a line begins with that of this machine.
func (c *watchCommand) watchView(cmd *cobra.Command, r *command.Client, service string) error {
	if c.view != wire.ViewOwners && c.view != wire.ViewStatus && c.view != wire.ViewCount {
		return exit.Usagef("view %q: want leases, owners, status or count", c.view)
	}
	for _, name := range []string{"id", "prefix", "tag", "after", "on", "exec", "post", "state"} {
		if cmd.Flags().Changed(name) {
			return exit.Usagef("--view %s and --%s exclude each other", c.view, name)
		}
	}
	switch {
	case c.view != wire.ViewCount && (len(c.owners) == 0 || service != ""):
		return exit.Usagef("--view %s needs --owner, and takes no SERVICE", c.view)
	case c.view == wire.ViewCount && len(c.owners) > 0:
		return exit.Usagef("--view count and --owner exclude each other")
	}
	ctx, w := cmd.Context(), cmd.OutOrStdout()
	if err := checkReachable(ctx, r); err != nil {
		return err
	}
	if c.view == wire.ViewCount {
		return printEach(ctx, w, c.Output, r.WatchCount(ctx, service), func(n wire.CountEvent) string {
			return joinPhrases(render.Count(uint64(n.Leases), "lease"), render.Count(uint64(n.Owners), "owner"), c.IfWide("revision %d", n.Revision))
		})
	}
	follow := r.Follow
	if c.view == wire.ViewStatus {
		follow = r.FollowStatus
	}
	return printEach(ctx, w, c.Output, follow(ctx, c.owners...), func(p wire.Presence) string {
		state, lastSeen := presenceText(p)
		if lastSeen != "" {
			lastSeen = "last seen " + lastSeen
		}
		return joinColumns(fmt.Sprintf("%-7s", state), p.Owner, lastSeen)
	})
}

// printEach prints a line for each event until ctx is done, which is not an error.
func printEach[T any](ctx context.Context, w io.Writer, o command.Output, events iter.Seq2[T, error], text func(T) string) error {
	for event, err := range events {
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = o.Printf(w, event, "%s  %s\n", render.Time(wire.Time(time.Now().UnixMilli())), render.Printable(text(event)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
