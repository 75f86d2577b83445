package lease

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const waitPoll = 250 * time.Millisecond

// waitCommand is rollcall wait.
type waitCommand struct {
	command.Remote
	within, steady time.Duration
}

// awaited is an id that rollcall wait polls.
type awaited struct {
	id     string
	lease  *wire.Lease // the latest one, also if it has ended; nil if there was none
	polled bool
	since  time.Time // since when that lease gets traffic; zero if it gets none
}

func newWaitCmd() *cobra.Command {
	var c waitCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "wait ID...",
		Short: "Wait until instances get traffic; exit code 3 if one dies or takes too long",
		Long: `Wait until all of these ids have been alive, and not draining, for --steady. A deploy script does that before it drains
the instances that they replace. The exit code is 3 if one of them dies during the wait, or if --within has passed.`,
		Example: "  rollcall wait web-3 web-4 && rollcall drain web-1",
		Args:    command.RequireArgs(1, math.MaxInt, "ID..."),
	}, c.run)
	cmd.Flags().DurationVar(&c.within, "within", 2*time.Minute, "how long to wait at most")
	cmd.Flags().DurationVar(&c.steady, "steady", 3*time.Second, "how long each id must stay alive, so that load balancers have found it")
	return cmd
}

func (c *waitCommand) run(cmd *cobra.Command, r *command.Client, ids []string) error {
	if c.steady < 0 || c.within <= c.steady {
		return exit.Usagef("--steady must be 0 or more, and less than --within")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.within)
	defer cancel()

	all := make([]awaited, len(ids))
	for i, id := range ids {
		all[i].id = id
	}

	var obstacle error
	for {
		pending, err := c.pollAll(ctx, r, all)
		switch {
		case err == nil && pending == "":
			return c.printAlive(cmd, all)
		case err == nil:
			obstacle = exit.NotAlivef("%s has not been alive for %s within %s; rollcall why %s says more",
				pending, render.Duration(c.steady), render.Duration(c.within), command.ShellWord(pending)+command.NSFlag(c.Namespace()))
		case ctx.Err() != nil: // the previous poll's obstacle explains more than the timeout
			obstacle = cmp.Or(obstacle, err)
		case clientsdk.IsRetryable(err):
			obstacle = err
		default:
			return err
		}

		if !backoff.Sleep(ctx, waitPoll) {
			return cmp.Or(cmd.Context().Err(), obstacle)
		}
	}
}

// pollAll returns the first id that is not steady yet, or "".
func (c *waitCommand) pollAll(ctx context.Context, r *command.Client, all []awaited) (pending string, _ error) {
	for i := range all {
		a := &all[i]
		if err := a.poll(ctx, r); err != nil {
			return "", err
		}
		if a.since.IsZero() || time.Since(a.since) < c.steady {
			pending = cmp.Or(pending, a.id)
		}
	}
	return pending, nil
}

// poll reads the lease again. A death that the first poll finds may be that of an earlier
// holder of the id, so only a later one is an error.
func (a *awaited) poll(ctx context.Context, r *command.Client) error {
	l, err := fetchLiveLease(ctx, r, a.id)
	if l == nil && !clientsdk.IsNotFound(err) {
		return err
	}

	old, first := cmp.Or(a.lease, &wire.Lease{}), !a.polled
	a.lease, a.polled = l, true
	switch {
	case l != nil && l.State == "alive":
		if a.since.IsZero() || l.Epoch != old.Epoch {
			a.since = time.Now()
		}
		return nil
	case l != nil && l.Certificate.Died() && !first && (old.Certificate == nil || old.Certificate.Epoch != l.Certificate.Epoch):
		return exit.NotAlivef("%s has died: %s", a.id, render.Printable(cmp.Or(l.Certificate.Reason, l.Certificate.Cause)))
	}
	a.since = time.Time{}
	return nil
}

func (c *waitCommand) printAlive(cmd *cobra.Command, all []awaited) error {
	var leases []*wire.Lease
	text := ""
	for _, a := range all {
		leases = append(leases, a.lease)
		text += fmt.Sprintf("%s is alive.\n", a.id)
	}
	return c.Printf(cmd.OutOrStdout(), map[string]any{"alive": leases}, "%s", text)
}
