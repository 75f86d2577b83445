package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"os"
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
)

// onceWait is the default of --wait with --once. It outlasts the reboot of a node.
const onceWait = 5 * time.Minute

func (c *pingCommand) recordsRun() bool {
	return c.start || c.keepOutput || c.once || c.ping.Schedule != "" || c.ping.TZ != "" || c.ping.Grace != 0 || c.ping.MaxDuration != 0
}

// recordJob is runJob for a run whose start and end are recorded.
func (c *pingCommand) recordJob(cmd *cobra.Command, id string, args []string) error {
	defer command.DiscardSignal(syscall.SIGPIPE)()
	ctx, run := cmd.Context(), wire.RunReport{ID: rand.Text()}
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
	if code := clientsdk.CodeOf(lost); code == wire.CodeInvalidRequest || code == wire.CodeNotFound || code == wire.CodeQuotaExceeded {
		// A mistyped schedule or an older cluster must not hide a failure.
		fmt.Fprintf(c.errOut, "rollcall: the run of %s was refused, so only its outcome is sent: %v\n", id, lost)
		c.wait, c.ping.Schedule, c.ping.TZ, c.ping.Grace, c.ping.MaxDuration = wait, "", "", 0, 0
		_, lost = c.send(ctx, id)
	}
	if lost != nil {
		fmt.Fprintf(c.errOut, "rollcall: the outcome of %s was not reported: %v\n", id, lost)
	}
	return err
}

// claim asks the cluster whether this machine is the one to run CMD.
func (c *pingCommand) claim(cmd *cobra.Command, id, runID string) (won bool, _ error) {
	_, err := c.report(cmd.Context(), id, c.wait, wire.RunReport{ID: runID, Start: true, Once: true})
	switch {
	case err == nil:
		return true, nil
	case !clientsdk.IsTaken(err):
		return false, fmt.Errorf("%s was not run, because --once could not claim the run: %w", id, err)
	case render.IsTerminal(cmd.ErrOrStderr()): // cron would mail it
		fmt.Fprintf(c.errOut, "rollcall: %s; leave out --once to run it anyway\n", render.Printable(strings.TrimPrefix(err.Error(), string(wire.CodeIDTaken)+": ")))
	}
	return false, nil
}

// measure runs CMD while it reports the start, and notes the outcome in run and c.ping. Its
// error has the exit code.
func (c *pingCommand) measure(ctx context.Context, id string, run *wire.RunReport, output *tee) error {
	running, cancel := context.WithCancel(ctx)
	var starting sync.WaitGroup
	if !c.once { // a refusal is printed when the end gets it too
		starting.Go(func() { _, _ = c.report(running, id, math.MaxInt64, wire.RunReport{ID: run.ID, Start: true}) })
	}
	began := time.Now()
	result, err := c.execute(ctx, id, output.stdout, output.stderr)
	run.DurationMS = command.CeilMilliseconds(time.Since(began))
	cancel()
	starting.Wait()

	var lost error
	run.Output, lost = output.drain(ctx)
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
