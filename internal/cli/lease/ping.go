package lease

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// pingCommand is rollcall ping.
type pingCommand struct {
	command.Remote
	child
	ping   clientsdk.PingOptions
	status string
	wait   time.Duration

	start, stopped, keepOutput, once, retryFailed, heartbeat bool
}

func newPingCmd() *cobra.Command {
	c := &pingCommand{}
	cmd := &cobra.Command{
		Use:   "ping ID [flags] [-- CMD [ARGUMENT]...]",
		Short: "Report that a cron job has run, or has failed",
		Long: `Register or renew the lease of a job that runs now and then. The lease expires unless the next ping comes within its
TTL, or within the grace after the next time of its schedule. Flags that are left out keep their earlier values.

With CMD, run it with --ns as ROLLCALL_NS, and report its start, a heartbeat every 10 s, and its outcome; nothing is
printed unless that fails. CMD runs even if the cluster is down. The exit code is CMD's, 128 + the signal that killed
CMD, 127 if CMD is not found, or 126 if it cannot be executed. A run that is asked to stop is no failure and no success.
A run whose heartbeats stop is a warning, and is hung after --max-duration.

With --once, only the first machine to ask runs CMD for each time of the schedule, and the others exit with 0. CMD does
not run unless the cluster responds within --wait. A run that has failed or was stopped is repeated only with --retry-failed.
A retry that is skipped says why.`,
		Example: "  rollcall ping backup --ttl 25h --service cron\n" +
			"  rollcall ping backup --failed --reason 'disk full'\n" +
			"  rollcall ping backup --ttl 25h --service cron -- ./backup.sh\n" +
			"  rollcall ping backup --schedule '0 3 * * 1-5' --max-duration 2h --heartbeat --keep-output -- ./backup.sh",
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash == 1 && len(args) > 1 || dash <= 0 && len(args) == 1 {
				return nil
			}
			return exit.Usagef("ping wants ID, or ID -- CMD; see %s --help", cmd.CommandPath())
		},
		RunE: c.run,
	}
	c.Connection.AddFlags(cmd)
	c.KeepNamespace(cmd, func() bool { return c.once })
	c.Output.AddFlags(cmd)
	f := cmd.Flags()
	f.DurationVar(&c.ping.TTL, "ttl", 0, "longest time until the next ping (default: as before, or "+render.Duration(wire.DefaultPingTTL)+")")
	f.StringVar(&c.ping.Service, "service", "", "service that the lease belongs to")
	f.StringVar(&c.ping.Address, "address", "", "address of the job: HOST:PORT, HOST or :PORT")
	f.StringArrayVar(&c.ping.Tags, "tag", nil, "tag of the lease; may be repeated")
	f.StringToStringVar(&c.ping.Meta, "meta", nil, "metadata of the lease, KEY=VALUE; KEY= removes a key; may be repeated")
	f.BoolVar(&c.ping.Failed, "failed", false, "report that the job has failed")
	f.StringVar(&c.status, "exit", "", "exit code of the job, or the signal that killed it, such as TERM; any but 0 reports a failure")
	f.StringVar(&c.ping.Reason, "reason", "", "why the job has failed; with --exit or CMD, it is used only after a failure")
	f.DurationVar(&c.wait, "wait", 30*time.Second, "how long to retry while the cluster is unavailable; with --once or --heartbeat, "+render.Duration(longWait)+" unless set")
	f.StringVar(&c.ping.Schedule, "schedule", "", "when the job runs, in place of --ttl: a cron expression in quotes, @daily and the like, or a systemd timer's OnCalendar")
	f.StringVar(&c.ping.TZ, "tz", "", "time zone of the schedule, such as Europe/Berlin (default: the one of this machine's zones in which the job runs)")
	f.DurationVar(&c.ping.Grace, "grace", 0, "how late a run may be (default: as before, or "+render.Duration(wire.DefaultJobGrace)+" with a schedule)")
	f.DurationVar(&c.ping.MaxDuration, "max-duration", 0, "report a run that takes longer as hung, without stopping it (default: as before, or the grace)")
	f.BoolVar(&c.start, "start", false, "report the start of a run, which the next ping ends")
	f.BoolVar(&c.stopped, "stopped", false, "end a silent run without a failure, so that it no longer blocks --once")
	f.BoolVar(&c.keepOutput, "keep-output", false, "store the end of CMD's output in the cluster, and quote it in alerts")
	f.BoolVar(&c.once, "once", false, "run CMD on only one of the machines that have this line; needs a schedule")
	f.BoolVar(&c.retryFailed, "retry-failed", false, "with --once: run CMD again for the same time of the schedule if it has failed or was stopped")
	f.BoolVar(&c.heartbeat, "heartbeat", false, "report the run as hung as soon as its heartbeats stop, which takes less than a minute")
	f.BoolVar(&c.ping.AwaitRetry, "await-retry", false, "alert of a failure only if no retry has succeeded when the grace ends")
	command.RefuseEmpty(cmd, "schedule", "tz")
	return cmd
}

func (c *pingCommand) run(cmd *cobra.Command, args []string) (err error) {
	id, job := args[0], args[1:]
	if err := c.checkFlags(cmd, len(job) > 0); err != nil {
		return err
	}
	if c.ping.Address, c.ping.Port, err = splitAddress(c.ping.Address); err != nil {
		return err
	}
	if (c.once || c.heartbeat) && !cmd.Flags().Changed("wait") {
		c.wait = longWait
	}
	switch {
	case len(job) > 0:
		return c.runJob(cmd, id, job)
	case c.stopped:
		freed, err := c.report(cmd.Context(), id, c.wait, wire.RunReport{Stopped: true})
		if err != nil {
			return err
		}
		return c.Printf(cmd.OutOrStdout(), freed, "%s no longer waits for its silent run.%s\n", id, describeRemainder(freed))
	case c.start:
		started, err := c.report(cmd.Context(), id, c.wait, wire.RunReport{Start: true})
		if err != nil {
			return err
		}
		return c.Printf(cmd.OutOrStdout(), started, "%s has started. Its next ping ends the run.\n", id)
	}
	if killed := words.KilledBy(c.status); killed != "" {
		c.fail(killed)
	} else if code, err := strconv.ParseInt(c.status, 0, 64); err != nil && cmd.Flags().Changed("exit") {
		return exit.Usagef("--exit %q: want an exit code, such as 0 or 1, or a signal such as TERM", c.status)
	} else if code != 0 {
		c.fail(fmt.Sprint("exit code ", code))
	}
	l, err := c.send(cmd.Context(), id)
	switch w := cmd.OutOrStdout(); {
	case err != nil:
		return err
	case c.WantsJSON():
		return render.PrintJSON(w, l)
	case l.Certificate != nil && !l.Certificate.Failed && l.Certificate.Cause == "left":
		fmt.Fprintf(w, "%s is paused. To watch it again: rollcall jobs resume %s\n", l.ID, command.ShellWord(l.ID))
	case c.ping.Failed && l.Certificate == nil:
		fmt.Fprintf(w, "%s has failed. That is reported unless a retry succeeds within the grace.\n", l.ID)
	case l.Certificate != nil && !c.ping.Failed:
		fmt.Fprintf(w, "%s has succeeded, but another run of it is stuck or has failed. See rollcall jobs show %s\n", l.ID, command.ShellWord(l.ID))
	case l.Certificate != nil:
		fmt.Fprintf(w, "%s has failed%s. It is dead until its next ping.\n", l.ID, c.IfWide(": epoch %d", l.Epoch))
	case c.ping.Schedule != "" && l.TTLMS == wire.MaxPingTTL.Milliseconds(): // the lease is capped
		fmt.Fprintf(w, "%s is %s. rollcall jobs shows when it is due.\n", l.ID, l.State)
	default:
		fmt.Fprintf(w, "%s is %s: %sthe next ping is due within %s.\n", l.ID, l.State, c.IfWide("epoch %d, ", l.Epoch), render.Milliseconds(l.TTLMS))
	}
	return nil
}

// describeRemainder says what is still wrong with a job that was freed, and what ends that.
func describeRemainder(freed *wire.Job) string {
	switch freed.State {
	case wire.JobFailed, wire.JobHung, wire.JobLate:
		return " It is " + freed.State + " until a run succeeds."
	}

	if freed.Warning != "" {
		return " Its warning lasts until a run succeeds."
	}
	return ""
}

func (c *pingCommand) checkFlags(cmd *cobra.Command, hasJob bool) error {
	hasExit := cmd.Flags().Changed("exit")
	hasOutcome := hasJob || hasExit || c.ping.Failed

	switch {
	case hasJob && (hasExit || c.ping.Failed), hasExit && c.ping.Failed:
		return exit.Usagef("--failed, --exit and CMD each say how the job ended: want one of them")
	case c.ping.Reason != "" && !hasOutcome:
		return exit.Usagef("--reason explains a failure: add --failed or --exit")
	case c.start && (hasExit || c.ping.Failed):
		return exit.Usagef("--start excludes --failed and --exit: report the end with another ping")
	case c.stopped && (hasOutcome || c.start):
		return exit.Usagef("--stopped excludes --start, --failed, --exit and CMD")
	case !hasJob && (c.once || c.keepOutput || c.heartbeat):
		return exit.Usagef("--once, --heartbeat and --keep-output need a command: add -- CMD")
	case c.retryFailed && !c.once:
		return exit.Usagef("--retry-failed needs --once; without that, every retry runs")
	case c.ping.TTL < 0:
		return exit.Usagef("--ttl %v: want more than 0", c.ping.TTL)
	case c.wait <= 0:
		return exit.Usagef("--wait %v: want more than 0", c.wait)
	}
	return nil
}

// fail makes the ping report a failure, with --reason after its cause.
func (c *pingCommand) fail(cause string) {
	c.ping.Failed, c.ping.Reason = true, strings.TrimSuffix(cause+": "+c.ping.Reason, ": ")
}

func (c *pingCommand) execute(ctx context.Context, id string, stdout, stderr *os.File) (supervise.Result, error) {
	job := exec.Command(c.binary, c.args[1:]...)
	job.Args[0], job.Env = c.args[0], environment(&c.Connection, id, 0)
	job.Stdin, job.Stdout, job.Stderr = os.Stdin, stdout, stderr
	return c.runAndJudge(ctx, func() (supervise.Result, error) { return superviseChild(ctx, job, nil, nil) })
}

func (c *pingCommand) send(ctx context.Context, id string) (*wire.Lease, error) {
	return retryPing(ctx, c, c.wait, func(ctx context.Context, r *command.Client, o clientsdk.PingOptions) (*wire.Lease, error) {
		return r.Ping(ctx, id, o)
	})
}

func (c *pingCommand) report(ctx context.Context, id string, wait time.Duration, run wire.RunReport) (*wire.Job, error) {
	return retryPing(ctx, c, wait, func(ctx context.Context, r *command.Client, o clientsdk.PingOptions) (*wire.Job, error) {
		return r.ReportRun(ctx, id, o, run)
	})
}

// retryPing calls send with a client that retries for all of wait, because the next ping may be a day away.
func retryPing[T any](ctx context.Context, c *pingCommand, wait time.Duration, send func(context.Context, *command.Client, clientsdk.PingOptions) (*T, error)) (*T, error) {
	config, options := c.ClientConfig(), c.ping
	config.Retry.Tries = math.MaxInt32
	r, err := command.NewClient(config)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if !options.Failed {
		options.Reason = ""
	}
	ctx, cancel := context.WithTimeoutCause(ctx, wait, fmt.Errorf("the ping was not acknowledged within %v", wait))
	defer cancel()
	return send(ctx, r, options)
}
