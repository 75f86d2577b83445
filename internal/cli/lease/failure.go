package lease

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/cli/supervise"
)

// stopSignalDelay is how long after the end of CMD the signal that ended it may reach this
// process. A terminal and a service manager signal both at once.
const stopSignalDelay = 100 * time.Millisecond

// runAndJudge calls run, which runs CMD, and notes in c whether CMD was asked to stop or has failed.
//
// CMD has not failed if it was asked to stop: by SIGINT or SIGTERM, which end ctx, or by a SIGHUP
// or SIGQUIT of which it died. Many programs live on after the last two, and may crash later.
func (c *child) runAndJudge(ctx context.Context, run func() (supervise.Result, error)) (supervise.Result, error) {
	received := make(map[int]chan os.Signal) // by the exit code that the signal causes
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // CMD inherits what nohup ignores
			received[128+int(s)] = make(chan os.Signal, 1)
			signal.Notify(received[128+int(s)], s)
		}
	}
	result, err := run()
	err = c.hideCommandLine(err)
	asked := result.Interrupted || errors.Is(err, supervise.ErrInterrupted)
	if cause := received[result.Code]; cause != nil && !asked {
		select {
		case <-cause:
			asked = true
		case <-time.After(stopSignalDelay):
		}
	}
	for _, signals := range received {
		signal.Stop(signals) // returns when pending signals are delivered
	}
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		if len(received[128+int(s)]) > 0 {
			asked = true
		}
	}
	c.askedToStop = asked || ctx.Err() != nil
	if !c.askedToStop {
		c.failure = describeFailure(result, err)
	}
	return result, c.explainStartError(err)
}

// describeFailure returns the reason for the end record, or "" if CMD has succeeded.
func describeFailure(result supervise.Result, err error) string {
	switch {
	case errors.As(err, new(*supervise.StartError)):
		return "the command could not start: " + err.Error()
	case err != nil:
		return err.Error()
	case result.Stopped:
		return "stopped, because its lease was not renewed in time"
	case result.Signal != 0:
		return fmt.Sprintf("killed by signal %d (%s)", result.Signal, signalName(result.Signal))
	case result.Code != 0:
		return fmt.Sprintf("exit code %d", result.Code)
	}
	return ""
}
