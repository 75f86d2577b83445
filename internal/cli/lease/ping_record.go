package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/cmdline"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// longWait is the default of --wait with --once or --heartbeat. It outlasts the reboot of a node.
const longWait = 5 * time.Minute

// runJob runs CMD and reports its run. A report that is lost does not change the exit code.
func (c *pingCommand) runJob(cmd *cobra.Command, id string, args []string) error {
	defer command.DiscardSignal(syscall.SIGPIPE)() // a log collector that exits must not end the job
	ctx, run := cmd.Context(), wire.RunReport{ID: newRunID(), FiredAt: wire.Time(time.Now().UnixMilli())}
	output := &tee{stdout: os.Stdout, stderr: os.Stderr}
	defer output.close(ctx)
	err := c.find(cmd, args)
	if err == nil && c.keepOutput {
		err = output.open()
	}
	if c.once {
		if err != nil {
			return err // another machine may be able to run it
		}
		if won, err := c.claim(cmd, id, run); !won {
			return err
		}
	}
	if err != nil {
		c.fail("the command could not start: " + err.Error())
	} else {
		err = c.measure(ctx, id, &run, output)
	}

	if lost := c.reportEnd(ctx, id, run); lost != nil {
		fmt.Fprintf(c.errOut, "rollcall: the outcome of %s was not reported: %v\n", id, lost)
	}
	return err
}

// reportEnd reports how a run has ended. It leaves out what the cluster refuses, since a mistyped schedule must not
// hide a failure.
func (c *pingCommand) reportEnd(ctx context.Context, id string, run wire.RunReport) error {
	if c.askedToStop || ctx.Err() != nil {
		ctx, c.wait = context.WithoutCancel(ctx), min(c.wait, leaveTimeout)
	}

	_, err := c.report(ctx, id, c.wait, run)
	if p, ok := errors.AsType[*wire.Problem](err); ok && c.dropOption(p.Field) {
		fmt.Fprintf(c.errOut, "rollcall: the run of %s is sent without the refused option: %v\n", id, err)
		_, err = c.report(ctx, id, c.wait, run)
	}
	if !isRefusedForGood(err) || run.Stopped {
		return err
	}

	if c.dropTiming() || c.keepOutput || c.heartbeat {
		fmt.Fprintf(c.errOut, "rollcall: the run of %s was refused, so only its outcome is sent: %v\n", id, err)
	}
	_, err = c.send(ctx, id)
	return err
}

func isRefusedForGood(err error) bool {
	code := transport.CodeOf(err)
	return code == wire.CodeInvalidRequest || code == wire.CodeQuotaExceeded
}

// dropTiming leaves out the parameters that need a record of the job, and reports whether there were any.
func (c *pingCommand) dropTiming() bool {
	p := &c.ping
	hadSchedule := p.Schedule != "" || p.TZ != ""
	hadLimits := p.Grace != 0 || p.MaxDuration != 0 || p.AwaitRetry

	p.Schedule, p.TZ = "", ""
	p.Grace, p.MaxDuration = 0, 0
	p.AwaitRetry = false
	return hadSchedule || hadLimits
}

// dropOption leaves out a parameter that the cluster has refused, and reports whether a run can do without it.
func (c *pingCommand) dropOption(name string) bool {
	switch name {
	case "grace":
		c.ping.Grace = 0
	case "max_duration":
		c.ping.MaxDuration = 0
	default:
		return false
	}
	return true
}

// claim asks the cluster whether this machine is the one to run CMD.
func (c *pingCommand) claim(cmd *cobra.Command, id string, run wire.RunReport) (won bool, _ error) {
	start := c.heartbeatOf(run)
	start.Once, start.RetryFailed = true, c.retryFailed
	_, err := c.report(cmd.Context(), id, c.wait, start)
	if err == nil {
		return true, nil
	}

	p, ok := errors.AsType[*wire.Problem](err)
	if !ok || !errors.Is(err, wire.CodeIDTaken) {
		return false, fmt.Errorf("%s was not run, because --once could not claim the run: %w", id, err)
	}
	if why := whySkipped(p, command.ShowsHints(cmd)); why != "" {
		fmt.Fprintf(c.errOut, "rollcall: %s%s\n", render.Printable(p.Detail), why)
	}
	return false, nil
}

// heartbeatOf returns the heartbeat of a run. The first one is its start.
func (c *pingCommand) heartbeatOf(run wire.RunReport) wire.RunReport {
	return wire.RunReport{ID: run.ID, FiredAt: run.FiredAt, Start: true, Heartbeat: c.heartbeat, Alive: !c.heartbeat}
}

// sendHeartbeats repeats a heartbeat until ctx ends, or until the cluster refuses it for good.
func (c *pingCommand) sendHeartbeats(ctx context.Context, id string, heartbeat wire.RunReport, began time.Time) {
	next := began
	if c.once { // the claim was the first
		next = began.Add(wire.RunHeartbeatEvery)
	}

	for backoff.Sleep(ctx, time.Until(next)) {
		next = time.Now().Add(wire.RunHeartbeatEvery)
		heartbeat.DurationMS = time.Since(began).Milliseconds()

		_, err := c.report(ctx, id, wire.RunHeartbeatTimeout, heartbeat)
		if !isRefusedForGood(err) {
			continue
		}
		if c.heartbeat { // otherwise it is enough that the end says so
			fmt.Fprintf(c.errOut, "rollcall: %s runs without heartbeats: %v\n", id, err)
		}
		return
	}
}

// measure runs CMD while it sends heartbeats, and notes the outcome in run and c.ping. Its
// error has the exit code.
func (c *pingCommand) measure(ctx context.Context, id string, run *wire.RunReport, output *tee) error {
	running, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	began := time.Now()
	heartbeat := c.heartbeatOf(*run)
	reporting.Go(func() { c.sendHeartbeats(running, id, heartbeat, began) })
	result, err := c.execute(ctx, id, output.stdout, output.stderr)
	run.DurationMS = command.CeilMilliseconds(time.Since(began))
	cancel()
	reporting.Wait()

	var lost error
	run.Output, lost = output.drain(ctx)
	if result.Code != 0 { // a wrapper such as timeout names the command that it cannot start
		run.Output = cmdline.Hide(run.Output, c.args)
	}

	switch {
	case c.askedToStop:
		run.Stopped = true
	case c.failure != "":
		c.fail(c.failure)
	case lost != nil:
		c.fail(lost.Error())
	}
	if lost != nil {
		result.Code = cmp.Or(result.Code, exit.Failed)
	}
	return cmp.Or[error](err, &exit.Error{Code: result.Code, Err: lost})
}
