package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// lockCommand is rollcall lock.
type lockCommand struct {
	command.Connection
	child
	ttl, wait time.Duration
	minHold   time.Duration
	maxHold   time.Duration
	limit     int
	address   string
	meta      map[string]string
	checkURLs []string
	checkCmd  string

	perRequest bool

	checks  startupChecks
	env     []string // of CMD and --check-cmd, once the lock is held
	name    string
	forever bool // --wait is not given
}

func newLockCmd() *cobra.Command {
	c := &lockCommand{}
	cmd := &cobra.Command{
		Use:   "lock NAME [flags] -- CMD [ARGUMENT]...",
		Short: "Wait for a lock, and run a command while holding it",
		Long: `Wait for the lock NAME, first come first served, run CMD, and release the lock when CMD and its descendants have
ended. CMD gets ROLLCALL_NS, ROLLCALL_LOCK, ROLLCALL_ID and the fencing token ROLLCALL_EPOCH. Signals are forwarded to
its process group. If CMD exits by itself, its descendants get --linger to finish. If they have to be stopped then,
the run has failed, and exit code 0 becomes 1. --linger 0 stops them at once, without a failure.

If the lock cannot be renewed, they all get SIGTERM and then SIGKILL before anybody else can get the lock, even if
rollcall itself is killed or stopped. Not covered are daemons (setsid), processes of other users (sudo), containers,
and, except on Linux, other process groups.

A hung CMD loses the lock in the same way after --max-hold, or if --check or --check-cmd keeps failing. Checks apply after
their first success or after --start-timeout. A nested rollcall lock that would wait for itself is refused.

In cron, --min-hold keeps a machine whose cron fires a little later from running a short job again.

The exit code is 75 if the lock was not acquired, 76 if it was lost, and 1 or 4 if the cluster is unreachable or has no
quorum. Otherwise it is CMD's, 128 + the signal that killed CMD, 127 if CMD is not found, or 126 if it cannot be executed.
Unless CMD exits with 0 or was asked to stop, the lease ends as failed, with the exit code or the signal as its reason.`,
		Example: "  rollcall lock scheduler -- ./scheduler\n" +
			"  rollcall lock scheduler --check http://127.0.0.1:8080/healthz -- ./scheduler\n" +
			"  rollcall lock backup --wait 0 --min-hold 30s --quiet -- ./backup.sh\n" +
			"  rollcall lock reboot --limit 2 --ttl 1m --wait 1h -- ./upgrade.sh",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return exit.Usagef("lock needs a name, then -- and a command: rollcall lock NAME -- CMD")
			}
			return nil
		},
		ValidArgsFunction: command.CompleteFirst(command.CompleteLocks),
		RunE:              c.run,
	}
	c.Connection.AddFlags(cmd)
	c.KeepNamespace(cmd, func() bool { return true })
	f := cmd.Flags()
	f.DurationVar(&c.ttl, "ttl", 0, "time after which the lock of a silent holder becomes free (default: the cluster's, "+wire.DefaultTTL.String()+" unless configured)")
	f.DurationVar(&c.wait, "wait", 0, "give up after this long; 0 gives up if the lock is in use, but outlasts the restart of a node (default: wait forever)")
	f.DurationVar(&c.grace, "grace", 0, graceUsage)
	f.DurationVar(&c.minHold, "min-hold", 0, "keep the lock until this long after it was acquired, even if CMD ends sooner")
	f.DurationVar(&c.maxHold, "max-hold", 0, "stop CMD this long after the lock was acquired (default: never)")
	f.DurationVar(&c.linger, "linger", defaultLinger, lingerUsage)
	f.StringArrayVar(&c.checkURLs, "check", nil, checkUsage)
	f.StringVar(&c.checkCmd, "check-cmd", "", "renew only while this shell command exits with 0; with --check, both must succeed")
	f.DurationVar(&c.checks.timeout, "start-timeout", time.Minute, "how long CMD may take to pass its first check")
	f.BoolVar(&c.quiet, "quiet", false, "print nothing about waiting, or giving up because the lock is in use")
	f.IntVar(&c.limit, "limit", 1, "how many may hold the lock at once")
	f.BoolVar(&c.perRequest, "per-request", false, "the lock guards one order or file: no metrics, and one warning per host that ends by itself")
	f.StringVar(&c.address, "address", "", "address of the holder, for others to read: HOST:PORT, HOST or :PORT")
	f.StringToStringVar(&c.meta, "meta", nil, "metadata of the holder, KEY=VALUE; may be repeated")
	return cmd
}

func (c *lockCommand) checkFlags() error {
	if c.wait < 0 {
		return exit.Usagef("wait %v: want 0 or more; without --wait, lock waits forever", c.wait)
	}
	if c.minHold < 0 {
		return exit.Usagef("min-hold %v: want 0 or more", c.minHold)
	}
	if c.maxHold != 0 && c.maxHold <= c.minHold {
		return exit.Usagef("max-hold %v: want more than --min-hold, which is %v", c.maxHold, c.minHold)
	}
	if c.limit < 1 || c.limit > wire.MaxLockLimit {
		return exit.Usagef("limit %d: want 1 to %d", c.limit, wire.MaxLockLimit)
	}
	if _, _, err := splitAddress(c.address); err != nil {
		return err
	}
	return c.checkGrace(c.ttl)
}

func (c *lockCommand) run(cmd *cobra.Command, args []string) error {
	c.name, c.forever = args[0], !cmd.Flags().Changed("wait")
	if err := cmp.Or(c.checkFlags(), c.checkLinger(), c.prepareChecks(cmd)); err != nil {
		return err
	}
	if err := c.find(cmd, args[1:]); err != nil {
		return err
	}
	defer func() { c.interrupt.Raise() }()
	defer command.DiscardSignal(syscall.SIGPIPE)() // a log collector that exits must not end the command
	c.PrintWarnings(cmd)                           // says why a wait for an unreachable cluster takes so long
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()

	lock, err := c.acquireUnlessInterrupted(cmd.Context(), r.Client)
	if err != nil {
		return c.explainRefusal(err)
	}
	defer c.release(lock)
	holdUntil := time.Now().Add(c.minHold)
	c.env = append(environment(&c.Connection, lock.ID(), lock.Epoch()), "ROLLCALL_LOCK="+c.name, "ROLLCALL_NS="+c.Namespace(), holdersVariable(lock.ID(), c.limit))
	result, err := c.runGuarded(cmd.Context(), private.Of(lock), lock.Context().Done(), &c.checks, c.env)
	switch {
	case err != nil:
		return err
	case !result.Stopped:
		c.hold(cmd.Context(), lock, time.Until(holdUntil))
		return &exit.Error{Code: result.Code}
	case lock.Context().Err() != nil:
		c.noteHang(context.Cause(lock.Context()))
		// With %w, a network error would add advice on starting a node.
		return exit.WithCode(exit.Lost, fmt.Errorf("the command was stopped: %v", context.Cause(lock.Context())))
	default: // a renewal has arrived just after the watchdog's deadline
		return exit.WithCode(exit.Lost, fmt.Errorf("the command was stopped: %s was not renewed in time", c.name))
	}
}

// explainRefusal adds the flag that would help to an error of acquire.
func (c *lockCommand) explainRefusal(err error) error {
	switch p, _ := errors.AsType[*wire.Problem](err); {
	case p == nil:
	case p.Field == "margin":
		return exit.Usagef("--grace: %s; lower it, or raise --ttl", p.Detail)
	case p.Subcode == wire.SubcodeBoundToIDs:
		return fmt.Errorf("%w; for this lock, create a token with --id '%s*'", err, strings.ReplaceAll(idPrefix(c.name), "'", `'"'"'`))
	}
	return err
}

// idPrefix returns how the ids of a lock's contenders begin. For a name such as orders/42, the
// prefix covers the other orders too.
func idPrefix(name string) string {
	key := lockname.Key(name)
	for i := 1; i < min(len(name), len(key)); i++ {
		if key[i] != name[i] {
			return key[:i+1]
		}
	}
	return key + ":"
}

// untilHangup returns a context that also ends at SIGHUP, unless nohup ignores that.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// acquireUnlessInterrupted leaves the queue at SIGINT, SIGTERM and SIGHUP.
func (c *lockCommand) acquireUnlessInterrupted(ctx context.Context, r *clientsdk.Client) (*clientsdk.Lock, error) {
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	ctx, stop := untilHangup(ctx)
	defer stop()
	lock, err := c.acquire(ctx, r)
	signal.Stop(interrupts) // returns when a signal that has ended ctx is delivered here, too
	if ctx.Err() == nil {
		return lock, err
	}
	if lock != nil {
		c.release(lock)
	}
	if len(interrupts) > 0 {
		c.interrupt = supervise.InterruptBy(<-interrupts)
	}
	return nil, exit.WithCode(exit.NotAcquired, fmt.Errorf("interrupted while waiting for %s: the command was not started", c.name))
}

// acquire tries first, so that it can say who is in the way before it waits.
func (c *lockCommand) acquire(ctx context.Context, r *clientsdk.Client) (*clientsdk.Lock, error) {
	options := []clientsdk.LockOption{
		clientsdk.LockTTL(c.ttl), clientsdk.LockLimit(c.limit), clientsdk.LockStopMargin(c.grace),
		clientsdk.LockAddress(strings.TrimSpace(c.address)), clientsdk.LockMeta(c.meta), clientsdk.LockMaxHold(c.maxHold),
	}
	if c.perRequest {
		options = append(options, clientsdk.LockPerRequest())
	}
	if c.checks.probe != nil {
		options = append(options, clientsdk.LockHealth(c.checks.health))
	}
	waiting, cancel := c.within(ctx, c.wait)
	defer cancel()
	lock, err := c.try(ctx, r, options)
	if !errors.Is(err, clientsdk.ErrLocked) {
		return lock, err
	}
	if err := c.refuseDeadlock(ctx, r); err != nil {
		return nil, err
	}
	if waiting.Err() != nil {
		state, _ := c.describe(ctx, r)
		return nil, c.skip("%s: %s", c.describeTimeout(), state)
	}

	var announcer sync.WaitGroup
	defer announcer.Wait()
	announcing, cancel := context.WithCancel(waiting)
	defer cancel()
	announcer.Go(func() {
		if state, err := c.describe(announcing, r); err == nil && !c.quiet {
			fmt.Fprintf(c.errOut, "rollcall: waiting for %s: %s\n", c.name, state)
		}
	})
	switch lock, err = r.Acquire(waiting, c.name, options...); {
	case errors.As(err, new(*clientsdk.LostError)):
		return nil, exit.WithCode(exit.NotAcquired, err)
	case err == nil || waiting.Err() == nil:
		return lock, err
	}
	state, err := c.describe(ctx, r) // the cluster may have failed during the wait
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.describeTimeout(), err)
	}
	return nil, c.skip("%s: %s", c.describeTimeout(), state)
}

// describeTimeout says that --wait has run out.
func (c *lockCommand) describeTimeout() string {
	if c.wait == 0 {
		return c.name + " was not acquired"
	}
	return fmt.Sprintf("%s was not acquired within %v", c.name, c.wait)
}

// skip returns the error for a lock that is in use. With --quiet it is only an exit code.
func (c *lockCommand) skip(format string, args ...any) error {
	if c.quiet {
		return &exit.Error{Code: exit.NotAcquired}
	}
	return exit.WithCode(exit.NotAcquired, fmt.Errorf(format, args...))
}

// within returns a context that ends after d, unless the command waits forever.
func (c *lockCommand) within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if c.forever {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, d, fmt.Errorf("gave up after %v", d))
}

// describe says why the lock is not free. It returns a text even with an error.
func (c *lockCommand) describe(ctx context.Context, r *clientsdk.Client) (string, error) {
	lock, err := r.LockState(ctx, c.name, call.Leader)
	switch {
	case err == nil && len(lock.Holders) > 0:
		return describeHolders(lock.Holders), nil
	case err == nil && len(lock.Blocked) > 0:
		slot := lock.Blocked[0]
		return fmt.Sprintf("it is blocked for up to %s, because %s may still be running", render.Milliseconds(slot.EndsInMS), render.Printable(slot.ID)), nil
	}
	return "it was in use", err
}

func describeHolders(holders []wire.Lease) string {
	text := "it is held by " + render.Printable(holders[0].ID)
	if n := len(holders) - 1; n > 0 {
		text += " and " + render.Count(uint64(n), "other")
	}
	return text
}

// release waits no longer than the lock would take to expire.
func (c *lockCommand) release(lock *clientsdk.Lock) {
	lost := lock.Context().Err() != nil
	ctx, cancel := context.WithTimeout(context.Background(), min(leaveTimeout, private.Of(lock).Remaining()))
	defer cancel()
	var err error
	if c.failure == "" {
		err = lock.Release(ctx)
	} else {
		err = lock.ReleaseFailed(ctx, c.failure)
	}
	if err != nil && !lost {
		fmt.Fprintf(c.errOut, "rollcall: the lock becomes free only after its TTL: %v\n", err)
	}
}
