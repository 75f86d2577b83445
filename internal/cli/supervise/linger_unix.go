//go:build unix

package supervise

import (
	"math"
	"syscall"
)

// linger reports whether the processes that have outlived the command may still run on. The first
// call starts their time, unless the command was asked to stop or ended by a signal.
func (w *watchdog) linger() bool {
	status := w.outcome.Status
	byItself := status.Exited() && status.ExitStatus() != 128+int(syscall.SIGINT) && w.terminatedAt == 0
	if byItself && w.lingerUntil == 0 && w.killAt == 0 {
		w.lingerUntil = now() + min(w.Linger, math.MaxInt64/2)
		w.outcome.HadTerminal = w.tty.restore(w.group) // background processes ignore Ctrl-C, so the holder must get it
		send(w.holder, report{Lingering: true})
	}
	return now() < w.lingerUntil
}

func (w *watchdog) lingering() bool { return w.lingerUntil != 0 && w.killAt == 0 }

func (w *watchdog) succeeded() bool { return w.exited && w.outcome.Status.ExitStatus() == 0 }

// signalLingering handles a forwarded signal while processes linger.
func (w *watchdog) signalLingering(s syscall.Signal) {
	switch s {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		if w.succeeded() { // the work is not done, and Ctrl-C must also stop a calling script
			w.outcome.Status = syscall.WaitStatus(s)
		}
		w.stop(now() + w.StopMargin)
	case syscall.SIGTSTP: // no shell would learn of the suspension, and resume them
	default:
		w.signal(s)
	}
}
