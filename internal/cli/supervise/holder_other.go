//go:build !unix

package supervise

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"time"
)

// Run runs a command and waits for its end. This system has no SIGTERM, so the command is
// killed when its grace period begins. If ctx has ended, Run does not start the command.
func Run(ctx context.Context, c Command) (result Result, _ error) {
	interrupts := make(chan os.Signal, 1) // the console signals the command, too
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	if err := c.checkStart(ctx); err != nil {
		return result, err
	}
	if c.Remaining() <= c.stopMargin() {
		return result, ErrTooLate
	}
	child := &exec.Cmd{Path: c.Path, Args: c.Args, Env: c.Env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if err := child.Start(); err != nil {
		return result, &StartError{err}
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = child.Wait() // ProcessState has the exit code
	}()
	for running := true; running && !result.Stopped; {
		select {
		case <-ended:
			running = false
		case <-c.Lost:
			result.Stopped = true
		case <-time.After(min(c.pollInterval(), c.Remaining()-c.stopMargin())):
			result.Stopped = c.Remaining() <= c.stopMargin()
		}
	}
	_ = child.Process.Kill() // it may have ended
	<-ended
	result.Code = child.ProcessState.ExitCode()
	return result, nil
}

// Watchdog returns the exit code of a usage error, because this system has no watchdog.
func Watchdog([]string) int { return 2 }

// RunsUnder returns false, because any descendant of a command may outlive the lease.
func RunsUnder(int) bool { return false }

// InterruptBy returns the zero value.
func InterruptBy(os.Signal) Interrupt { return Interrupt{} }

// Raise does nothing: a console signals all processes that are attached to it.
func (Interrupt) Raise() {}
