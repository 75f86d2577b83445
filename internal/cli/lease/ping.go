package lease

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/cli/supervise"
)

// pingCommand is rollcall ping.
type pingCommand struct {
	command.Remote
	child
	ping     clientsdk.PingOptions
	exitCode int
	wait     time.Duration
}

func newPingCmd() *cobra.Command {
	c := &pingCommand{}
	cmd := &cobra.Command{
		Use:   "ping ID [flags] [-- CMD [ARGUMENT]...]",
		Short: "Report that a cron job has run, or has failed",
		Long: `Register or renew the lease of a job that runs now and then. The lease expires unless the next ping comes within its
TTL. Flags that are left out keep the values of earlier pings.

With CMD, run it and then report its outcome; nothing is printed unless that fails. CMD runs even if the cluster is
down. The exit code is CMD's, 128 + the signal that killed CMD, 127 if CMD is not found, or 126 if it cannot be executed.
No ping is sent for a CMD that was asked to stop.`,
		Example: "  rollcall ping backup --ttl 25h --service cron\n" +
			"  rollcall ping backup --failed --reason 'disk full'\n" +
			"  rollcall ping backup --ttl 25h --service cron -- ./backup.sh",
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash == 1 && len(args) > 1 || dash <= 0 && len(args) == 1 {
				return nil
			}
			return exit.Usagef("ping wants ID, or ID -- CMD; see %s --help", cmd.CommandPath())
		},
		RunE: c.run,
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	f := cmd.Flags()
	f.DurationVar(&c.ping.TTL, "ttl", 0, "longest time until the next ping (default: as before, or "+render.Duration(wire.DefaultPingTTL)+")")
	f.StringVar(&c.ping.Service, "service", "", "service that the lease belongs to")
	f.StringVar(&c.ping.Address, "address", "", "address of the job: HOST:PORT, HOST or :PORT")
	f.StringArrayVar(&c.ping.Tags, "tag", nil, "tag of the lease; may be repeated")
	f.StringToStringVar(&c.ping.Meta, "meta", nil, "metadata of the lease, KEY=VALUE; KEY= removes a key; may be repeated")
	f.BoolVar(&c.ping.Failed, "failed", false, "report that the job has failed")
	f.IntVar(&c.exitCode, "exit", 0, "exit code of the job; any but 0 reports a failure")
	f.StringVar(&c.ping.Reason, "reason", "", "why the job has failed; with --exit or CMD, it is used only after a failure")
	f.DurationVar(&c.wait, "wait", 30*time.Second, "how long to retry while the cluster is unavailable")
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
	if len(job) > 0 {
		return c.runJob(cmd, id, job)
	}
	if c.exitCode != 0 {
		c.fail(fmt.Sprint("exit code ", c.exitCode))
	}
	l, err := c.send(cmd.Context(), id)
	switch w := cmd.OutOrStdout(); {
	case err != nil:
		return err
	case c.WantsJSON():
		return render.PrintJSON(w, l)
	case l.Certificate != nil:
		fmt.Fprintf(w, "%s has failed%s. It is dead until its next ping.\n", l.ID, c.IfWide(": epoch %d", l.Epoch))
	default:
		fmt.Fprintf(w, "%s is %s: %sthe next ping is due within %s.\n", l.ID, l.State, c.IfWide("epoch %d, ", l.Epoch), render.Milliseconds(l.TTLMS))
	}
	return nil
}

func (c *pingCommand) checkFlags(cmd *cobra.Command, hasJob bool) error {
	switch hasExit := cmd.Flags().Changed("exit"); {
	case hasJob && (hasExit || c.ping.Failed), hasExit && c.ping.Failed:
		return exit.Usagef("--failed, --exit and CMD each say how the job ended: want one of them")
	case c.ping.Reason != "" && !hasJob && !hasExit && !c.ping.Failed:
		return exit.Usagef("--reason explains a failure: add --failed or --exit")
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

// runJob runs CMD and reports its outcome. A ping that is lost does not change the exit code.
//
// A job that was asked to stop has neither failed nor done its work, so its TTL runs on.
func (c *pingCommand) runJob(cmd *cobra.Command, id string, args []string) error {
	defer command.DiscardSignal(syscall.SIGPIPE)() // a log collector that exits must not end the job
	var result supervise.Result
	ctx, err := cmd.Context(), c.find(cmd, args)
	if err != nil {
		c.failure = describeFailure(result, err)
	} else {
		job := exec.Command(c.binary, args[1:]...)
		job.Args[0], job.Env = args[0], environment(&c.Connection, id, 0)
		job.Stdin, job.Stdout, job.Stderr = os.Stdin, os.Stdout, os.Stderr
		result, err = c.runAndJudge(ctx, func() (supervise.Result, error) { return superviseChild(ctx, job, nil) })
	}
	if c.failure != "" {
		c.fail(c.failure)
	}
	if c.askedToStop {
		fmt.Fprintf(c.errOut, "rollcall: %s was asked to stop, so no ping was sent\n", id)
	} else if _, lost := c.send(ctx, id); lost != nil {
		fmt.Fprintf(c.errOut, "rollcall: the outcome of %s was not reported: %v\n", id, lost)
	}
	if err != nil {
		return err
	}
	return &exit.Error{Code: result.Code}
}

// send retries the ping for c.wait, because the next one may be a day away.
func (c *pingCommand) send(ctx context.Context, id string) (*wire.Lease, error) {
	config := c.ClientConfig()
	config.Retry.Tries = math.MaxInt32
	r, err := command.NewClient(config)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if !c.ping.Failed {
		c.ping.Reason = ""
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.wait, fmt.Errorf("the ping was not acknowledged within %v", c.wait))
	defer cancel()
	return r.Ping(ctx, id, c.ping)
}
