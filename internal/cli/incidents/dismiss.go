package incidents

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
)

func dismiss(ctx context.Context, r *command.Client, id string, n command.Note) (*wire.Incident, []byte, error) {
	return command.RequestJSON[wire.Incident](ctx, r, command.Request{
		Method: http.MethodPost, Path: wire.PathIncidents + "/" + id + "/dismiss", Body: wire.NewDismissal{Reason: n.Reason, Author: n.Author},
	})
}

// dismissCommand is rollcall incidents dismiss.
type dismissCommand struct {
	command.Remote
	command.Confirmation
	note    command.Note
	all     bool
	service string
}

func newDismissCmd() *cobra.Command {
	var c dismissCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "dismiss [ID...]",
		Short: "End incidents whose subjects will not recover",
		Long: `End open incidents, for example after a service was scaled down. Dismissing a machine also dismisses the incidents
of the services that died with it. A new failure opens a new incident. A broken expectation opens none unless it gets worse,
or breaks again; rollcall expect --delete removes it. With --all, the command asks for confirmation.`,
		Example:           "  rollcall incidents dismiss 12 13 --reason 'scaled down'\n  rollcall incidents dismiss --all --service web --yes",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: command.CompleteFirst(completeOpen),
		SuggestFor:        []string{"dismiss", "resolve", "close"},
	}, c.run, &c.note, &c.Confirmation)
	cmd.Flags().BoolVar(&c.all, "all", false, "dismiss all open incidents of the namespace")
	cmd.Flags().StringVar(&c.service, "service", "", "with --all: only those of this service")
	command.RefuseEmpty(cmd, "service")
	return cmd
}

func (c *dismissCommand) run(cmd *cobra.Command, r *command.Client, ids []string) error {
	err := checkIDs(ids...)
	switch {
	case c.all == (len(ids) > 0):
		return exit.Usagef("%s wants either the IDs of incidents or --all", command.Name(cmd))
	case c.all:
		ids, err = c.confirmAll(cmd, r)
	case c.service != "":
		return exit.Usagef("--service needs --all")
	}
	if err != nil {
		return err
	}
	if len(ids) == 0 && !c.WantsJSON() {
		return c.Printf(cmd.OutOrStdout(), nil, "There is no open incident to dismiss.\n")
	}
	for i := 0; i < len(ids); i++ {
		in, body, err := dismiss(cmd.Context(), r, ids[i], c.note)
		if err != nil {
			return err
		}
		if err := c.Printf(cmd.OutOrStdout(), body, "Incident %d has ended: %s.\n", in.ID, render.Printable(in.Summary)); err != nil {
			return err
		}
		if in.Subject.Kind == wire.SubjectMachine && in.Outcome == wire.OutcomeDismissed && !c.all {
			if ids, err = appendDependents(cmd, r, ids, in.Subject.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// appendDependents appends the open incidents that lack only instances which died with a machine.
func appendDependents(cmd *cobra.Command, r *command.Client, ids []string, machine string) ([]string, error) {
	list, err := fetchIncidents(cmd.Context(), r, fromLeader(), 0, io.Discard)
	if err != nil {
		return nil, err
	}
	for _, in := range list.Incidents {
		lacking := slices.DeleteFunc(in.Failures, func(f wire.Failure) bool { return f.BackAt != 0 })
		other := slices.ContainsFunc(lacking, func(f wire.Failure) bool { return !f.WithMachine || f.Machine != machine })
		if id := strconv.FormatUint(in.ID, 10); len(lacking) > 0 && !other && in.Unlisted == 0 && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// confirmAll returns the IDs of the open incidents, once the user has agreed. Those that open
// meanwhile are not among them.
func (c *dismissCommand) confirmAll(cmd *cobra.Command, r *command.Client) (ids []string, _ error) {
	query, whose := fromLeader(), ""
	if c.service != "" {
		query.Set("service", c.service)
		whose = fmt.Sprintf("service %s in ", c.service)
	}
	list, err := fetchIncidents(cmd.Context(), r, query, 0, io.Discard)
	if err != nil || list.Total == 0 {
		return nil, err
	}
	open, err := dismissible(cmd, r, list.Incidents)
	if err != nil || len(open) == 0 {
		return nil, err
	}
	for _, in := range open {
		ids = append(ids, strconv.FormatUint(in.ID, 10))
	}
	return ids, c.Confirm(cmd, "This dismisses %s of %snamespace %s.", words.Count(len(ids), "open incident"), whose, c.Namespace())
}
