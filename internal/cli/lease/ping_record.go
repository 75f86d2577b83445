package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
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

func (c *pingCommand) recordsRun() bool {
	return c.start || c.keepOutput || c.once || c.heartbeat || c.ping.AwaitRetry ||
		c.ping.Schedule != "" || c.ping.TZ != "" || c.ping.Grace != 0 || c.ping.MaxDuration != 0
}

// recordJob is runJob for a run whose start and end are recorded.
func (c *pingCommand) recordJob(cmd *cobra.Command, id string, args []string) error {
	defer command.DiscardSignal(syscall.SIGPIPE)()
	ctx, run := cmd.Context(), wire.RunReport{ID: newRunID()}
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
		if won, err := c.claim(cmd, id, run.ID); !won {
			return err
		}
	}
	if err != nil {
		c.fail("the command could not start: " + err.Error())
	} else {
		err = c.measure(ctx, id, &run, output)
	}
	wait := c.wait
	if c.askedToStop || ctx.Err() != nil {
		ctx, wait = context.WithoutCancel(ctx), min(wait, leaveTimeout)
	}
	_, lost := c.report(ctx, id, wait, run)
	if p, ok := errors.AsType[*wire.Problem](lost); ok && c.dropOption(p.Field) {
		fmt.Fprintf(c.errOut, "rollcall: the run of %s is sent without the refused option: %v\n", id, lost)
		_, lost = c.report(ctx, id, wait, run)
	}
	if code := transport.CodeOf(lost); code == wire.CodeInvalidRequest || code == wire.CodeQuotaExceeded {
		// A mistyped schedule must not hide a failure.
		fmt.Fprintf(c.errOut, "rollcall: the run of %s was refused, so only its outcome is sent: %v\n", id, lost)
		c.wait, c.ping.Schedule, c.ping.TZ, c.ping.Grace, c.ping.MaxDuration, c.ping.AwaitRetry = wait, "", "", 0, 0, false
		_, lost = c.send(ctx, id)
	}
	if lost != nil {
		fmt.Fprintf(c.errOut, "rollcall: the outcome of %s was not reported: %v\n", id, lost)
	}
	return err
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
func (c *pingCommand) claim(cmd *cobra.Command, id, runID string) (won bool, _ error) {
	start := wire.RunReport{ID: runID, Start: true, Once: true, RetryFailed: c.retryFailed, Heartbeat: c.heartbeat, FiredAt: wire.Time(time.Now().UnixMilli())}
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

// accompany sends the heartbeats of a run until ctx ends. Without them, it reports the start unless the run was
// claimed, and then sends signs of life.
func (c *pingCommand) accompany(ctx context.Context, id, runID string, began time.Time) {
	if c.heartbeat {
		err := c.repeat(ctx, id, wire.RunReport{ID: runID, Heartbeat: true}, began)
		if err == nil {
			return
		}
		fmt.Fprintf(c.errOut, "rollcall: %s runs without heartbeats: %v\n", id, err)
	}

	// A refusal of these reports is printed when the end gets it too.
	if !c.once {
		_, _ = c.report(ctx, id, math.MaxInt64, wire.RunReport{ID: runID, Start: true})
	}
	if backoff.Sleep(ctx, time.Until(began.Add(wire.RunHeartbeatEvery))) { // a short run sends none
		_ = c.repeat(ctx, id, wire.RunReport{ID: runID, Alive: true}, began)
	}
}

// repeat sends a report at the pace of heartbeats until ctx ends, or until the cluster refuses it as invalid.
func (c *pingCommand) repeat(ctx context.Context, id string, run wire.RunReport, began time.Time) error {
	for {
		next := time.Now().Add(wire.RunHeartbeatEvery)
		run.DurationMS = time.Since(began).Milliseconds()
		if _, err := c.report(ctx, id, wire.RunHeartbeatTimeout, run); errors.Is(err, wire.CodeInvalidRequest) {
			return err
		}
		if !backoff.Sleep(ctx, time.Until(next)) {
			return nil
		}
	}
}

// measure runs CMD while it reports the start, and notes the outcome in run and c.ping. Its
// error has the exit code.
func (c *pingCommand) measure(ctx context.Context, id string, run *wire.RunReport, output *tee) error {
	running, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	began := time.Now()
	reporting.Go(func() { c.accompany(running, id, run.ID, began) })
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
	case c.stopSignal != 0:
		c.fail("stopped by " + signalName(c.stopSignal))
	case c.askedToStop:
		c.fail("stopped by a signal")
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
