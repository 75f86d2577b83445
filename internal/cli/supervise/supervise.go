// Package supervise runs a command that must have ended before its lease can expire.
//
// On Unix three processes take part. The holder calls [Run] and renews the lease. It starts a
// watchdog, which is the same binary in a process group of its own, and tells it again and
// again when the lease can expire. The watchdog starts the command as the leader of a third
// group, and alone signals and reaps that group. So the command never runs without a
// deadline, and the deadline holds when the holder is killed or stopped. On Linux the watchdog
// also awaits and stops strays: descendants in other groups of the same session.
//
// Other systems have no watchdog: the holder kills the command, but not its children.
package supervise

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"
)

// WatchdogArg is the first argument of a watchdog. A program that calls [Run] must call
// [Watchdog] when it is started with this argument.
const WatchdogArg = "__watchdog"

// ErrInterrupted is returned if the context had ended before the command was started.
var ErrInterrupted = errors.New("interrupted before the command was started")

// ErrTooLate is returned if the command would have had to stop as soon as it was started.
var ErrTooLate = errors.New("the command was not started, because its lease has ended or is about to expire")

// Command is a program, and the lease under which it runs. It inherits all open files.
type Command struct {
	Path string
	Args []string // including the name of the program
	Env  []string

	// TTL is the TTL of the lease.
	TTL time.Duration
	// Grace is how long before the lease can expire the command gets SIGTERM. Processes that
	// outlive the command get as long between SIGTERM and SIGKILL.
	Grace time.Duration
	// Linger is how long those processes may run on before SIGTERM, if the command exits by itself.
	Linger time.Duration
	// OnLinger, if set, is called when that time begins.
	OnLinger func()
	// Remaining returns for how long the lease cannot expire. Run polls it. A later result
	// never shortens the time that an earlier one promised.
	Remaining func() time.Duration
	// Lost is closed if the command has to stop before its deadline.
	Lost <-chan struct{}
	// Relay may delay the signals that are forwarded, but not those that the lease causes.
	Relay Relay
}

// Relay takes the signals of this process, and returns those for the command until stop is called.
type Relay func(in <-chan os.Signal) (out <-chan os.Signal, stop func())

// Start calls r. A nil Relay passes all signals on at once.
func (r Relay) Start(in <-chan os.Signal) (out <-chan os.Signal, stop func()) {
	if r == nil {
		return in, func() {}
	}
	return r(in)
}

// checkStart returns why the command must not be started, or nil.
func (c *Command) checkStart(ctx context.Context) error {
	if ctx.Err() != nil {
		return ErrInterrupted
	}
	select {
	case <-c.Lost:
		return ErrTooLate
	default:
		return nil
	}
}

// killMargin returns how long before the lease can expire the command gets SIGKILL. In this
// time the watchdog has to be scheduled, and the processes have to die.
func (c *Command) killMargin() time.Duration { return min(c.TTL/20, time.Second) }

// stopMargin returns how long before the lease can expire the command gets SIGTERM.
func (c *Command) stopMargin() time.Duration { return max(c.Grace, c.killMargin()) }

// pollInterval returns how often Run calls Remaining. It must be well below TTL/6, the time
// from a punctual renewal to the earliest SIGTERM.
func (c *Command) pollInterval() time.Duration { return min(c.TTL/24, time.Second) }

// Result says how a command ended.
type Result struct {
	// Code is the exit code, or 128 + the signal that ended the command.
	Code int
	// Signal is the signal that ended the command, or 0.
	Signal syscall.Signal
	// HadTerminal says that Ctrl-C would have reached only the command, and not this process.
	HadTerminal bool
	// Interrupted says that the command had the terminal and ended as after Ctrl-C.
	Interrupted bool
	// Stopped says that the command, or a process that lingered, was stopped because of the lease.
	Stopped bool
	// CutShort says that processes outlived the command, and were not left to finish: they were
	// stopped while they lingered or after exit code 0, or needed SIGKILL.
	CutShort bool
	// Survivors says that processes still ran some seconds after SIGKILL.
	Survivors bool
	// Interrupt is to be raised after the lease has been released.
	Interrupt Interrupt
}

// Interrupt is a Ctrl-C that has ended the work of this process. The zero value is none.
type Interrupt struct {
	typed  bool
	missed bool // the command had the terminal, so the holder's process group got no signal
}

// StartError says that the command could not be executed.
type StartError struct{ Err error }

func (e *StartError) Error() string { return e.Err.Error() }

func (e *StartError) Unwrap() error { return e.Err }
