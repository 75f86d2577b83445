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
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const waitPoll = 250 * time.Millisecond

// waitCommand is rollcall wait.
type waitCommand struct {
	command.Remote
	within, steady time.Duration
	replaces       []string // nil once their ports have been probed
	needsPort      bool     // one of replaces listens
}

// awaited is an id that rollcall wait polls.
type awaited struct {
	id     string
	lease  *wire.Lease // the latest one, also if it has ended; nil if there was none
	polled bool
	since  time.Time // since when that lease gets traffic; zero if it gets none
	closed bool      // the lease is alive, but nothing listens on its port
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
	cmd.Flags().StringArrayVar(&c.replaces, "replaces", nil, "an old instance's `ID`; if its port accepts connections, also wait for the new ports (repeatable)")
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
		case err == nil && pending == nil:
			return c.printAlive(cmd, all)
		case err == nil && pending.closed:
			obstacle = exit.NotAlivef("%s has not listened on %s within %s, as the instances that it replaces do",
				pending.id, render.Printable(clientsdk.ReadyAddress(pending.lease)), render.Duration(c.within))
		case err == nil:
			obstacle = exit.NotAlivef("%s has not been alive for %s within %s; rollcall why %s says more",
				pending.id, render.Duration(c.steady), render.Duration(c.within), command.ShellWord(pending.id)+command.NSFlag(c.Namespace()))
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

// pollAll returns the first id that is not steady yet, or nil.
func (c *waitCommand) pollAll(ctx context.Context, r *command.Client, all []awaited) (pending *awaited, _ error) {
	if err := c.probeReplaced(ctx, r); err != nil {
		return nil, err
	}

	for i := range all {
		a := &all[i]
		if err := a.poll(ctx, r, c.needsPort); err != nil {
			return nil, err
		}
		if a.since.IsZero() || time.Since(a.since) < c.steady {
			pending = cmp.Or(pending, a)
		}
	}
	return pending, nil
}

// probeReplaced sets needsPort. A port alone says too little: a worker may have that of its image, and never listen.
func (c *waitCommand) probeReplaced(ctx context.Context, r *command.Client) error {
	for _, id := range c.replaces {
		l, err := fetchLiveLease(ctx, r, id)
		if l == nil && !transport.IsNotFound(err) {
			return err
		}
		c.needsPort = c.needsPort || err == nil && probePort(ctx, l) == portOpen
	}
	c.replaces = nil
	return nil
}

// poll reads the lease again. A death that the first poll finds may be that of an earlier
// holder of the id, so only a later one is an error.
func (a *awaited) poll(ctx context.Context, r *command.Client, needsPort bool) error {
	l, err := fetchLiveLease(ctx, r, a.id)
	if l == nil && !transport.IsNotFound(err) {
		return err
	}

	old, first := cmp.Or(a.lease, &wire.Lease{}), !a.polled
	a.lease, a.polled, a.closed = l, true, false
	switch {
	case l != nil && l.State == "alive":
		if !a.since.IsZero() && l.Epoch == old.Epoch {
			return nil
		}
		if a.closed = needsPort && probePort(ctx, l) == portClosed; !a.closed {
			a.since = time.Now()
			return nil
		}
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
