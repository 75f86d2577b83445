package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// drainCommand is rollcall drain.
type drainCommand struct {
	changeCommand
	note       command.Note
	undo, keep bool
}

func newDrainCmd() *cobra.Command {
	var c drainCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "drain ID",
		Short: "Mark a lease as draining: it stays alive, but clients should send it no new work",
		Long: `Take an instance out of traffic, or with the id agent:NODE a whole machine. The drain outlasts a network cut, and ends
with --undo or when the holder restarts. With --keep it also outlasts restarts, and rollcall drains lists it.`,
		Example:    "  rollcall drain web-1\n  rollcall drain agent:db1 --keep --reason 'new disks'\n  rollcall drain agent:db1 --undo",
		SuggestFor: []string{"cordon", "uncordon", "undrain"},
	}, c.run, &c.note)
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, epochUsage)
	cmd.Flags().BoolVar(&c.undo, "undo", false, "mark the lease as alive again, and end a kept drain")
	cmd.Flags().BoolVar(&c.keep, "keep", false, "drain every lease of this id until --undo, also after a restart")
	return cmd
}

func (c *drainCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	switch f := cmd.Flags(); {
	case c.keep && (c.undo || f.Changed("epoch")):
		return exit.Usagef("--keep does not go with --undo or --epoch")
	case c.keep:
		return c.keepDrain(cmd, r, args[0])
	case f.Changed("reason") || f.Changed("author"):
		return exit.Usagef("--reason and --author need --keep")
	}
	// The holder's own token may undo a plain drain, but not a kept one.
	err := c.withEpoch(c.setState)(cmd, r, args)
	if errors.Is(err, wire.CodeLeaseNotFound) && !c.undo {
		if advice := adviseOnName(cmd.Context(), r, args[0]); advice != "" {
			return fmt.Errorf("%w; %s", err, advice)
		}
	}
	if exit.Code(err) == exit.NotAlive && !c.undo && c.SuggestNamespace(cmd, r, args) == "" { // --keep must not go to the wrong namespace
		return fmt.Errorf("%w; with --keep, the drain applies when it registers", err)
	}
	if err == nil || !c.undo || cmd.Flags().Changed("epoch") {
		return err
	}
	kept, _, listErr := command.RequestJSON[wire.Drains](cmd.Context(), r, command.Request{Path: wire.PathDrains, Query: url.Values{"consistency": {"leader"}}})
	if listErr != nil || !slices.ContainsFunc(kept.Drains, func(d wire.Drain) bool { return d.ID == args[0] }) {
		return err
	}
	body, _, err := r.Call(cmd.Context(), command.Request{Method: http.MethodDelete, Path: wire.PathDrains + "/" + url.PathEscape(args[0])})
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), body, "The kept drain of %s has ended.\n", args[0])
}

func (c *drainCommand) setState(cmd *cobra.Command, r *command.Client, args []string) error {
	state := "draining"
	if c.undo {
		state = "alive"
	}
	patch := wire.Patch{Epoch: c.epoch, State: &state}
	l, body, err := command.RequestJSON[wire.Lease](cmd.Context(), r, command.Request{Method: "PATCH", Path: command.LeasePath(args[0], ""), Body: patch})
	if err != nil {
		return err
	}
	if !c.undo {
		defer warnOfShortage(cmd, r, l)
	}
	if l.Check != nil {
		defer cmd.PrintErrf("rollcall: %s keeps draining until its check passes\n", l.ID)
	} else if c.undo && l.State != state {
		defer cmd.PrintErrf("rollcall: %s may have another reason to drain: see rollcall why %s\n", l.ID, command.ShellWord(l.ID)+command.NSFlag(c.Namespace()))
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s is %s%s.\n", l.ID, l.State, c.IfWide(": epoch %d, revision %d", l.Epoch, l.Revision))
}

func (c *drainCommand) keepDrain(cmd *cobra.Command, r *command.Client, id string) error {
	body, _, err := r.Call(cmd.Context(), command.Request{
		Method: http.MethodPut, Path: wire.PathDrains + "/" + url.PathEscape(id), Body: wire.Drain{Reason: c.note.Reason, Author: c.note.Author},
	})
	if err != nil {
		return err
	}
	if l, _ := fetchLiveLease(cmd.Context(), r, id); l == nil {
		advice := cmp.Or(adviseOnName(cmd.Context(), r, id), "check the id, which is agent:NODE for a machine")
		defer c.HintAtNamesakes(cmd, r, id)
		defer cmd.PrintErrf("rollcall: the cluster knows no lease %s: %s\n", id, advice)
	} else if l.Certificate == nil {
		defer warnOfShortage(cmd, r, l)
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s is drained until rollcall drain %s --undo%s.\n", id, command.ShellWord(id), command.NSFlag(c.Namespace()))
}

// adviseOnName returns the ids to drain in place of the name of a machine or a service, or "" for any other name.
func adviseOnName(ctx context.Context, r *command.Client, name string) string {
	if l, _ := fetchLiveLease(ctx, r, catalog.MachineID(name)); l != nil {
		return fmt.Sprintf("%s is a machine, so use rollcall drain %s%s", name, command.ShellWord(l.ID), command.NSFlag(l.NS))
	}

	query := url.Values{"kind": {thing.Service}, "name": {name}, "consistency": {"leader"}}
	service, _, err := command.RequestJSON[wire.Description](ctx, r, command.Request{Path: wire.PathDescribe, Query: query})
	if err != nil {
		return ""
	}

	var ids []string
	for _, instance := range service.Parts {
		ids = append(ids, instance.Name)
	}
	if len(ids) == 0 {
		return name + " is a service, so drain its instances by their ids"
	}
	return name + " is a service, so drain its instances: " + render.Printable(command.JoinSome(ids))
}

func newDrainsCmd() *cobra.Command {
	var (
		c           command.Remote
		consistency command.Consistency
	)
	return c.Bind(&cobra.Command{Use: "drains", Short: "List the drains that were set with --keep"}, func(cmd *cobra.Command, r *command.Client, _ []string) error {
		list, body, err := command.RequestJSON[wire.Drains](cmd.Context(), r, command.Request{Path: wire.PathDrains, Query: consistency.Query()})
		if err != nil {
			return err
		}
		defer c.HintAtScope(cmd, r, len(list.Drains))
		if len(list.Drains) == 0 {
			return c.Printf(cmd.OutOrStdout(), body, "Namespace %s has no kept drains.\n", c.Namespace())
		}
		return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, _ bool) error {
			t := render.NewTable(w, "ID", "SINCE (UTC)", "AUTHOR", "REASON")
			for _, d := range list.Drains {
				t.AddRow(d.ID, render.SecondCell(d.CreatedAt), d.Author, d.Reason)
			}
			return t.Print()
		})
	}, &consistency)
}
