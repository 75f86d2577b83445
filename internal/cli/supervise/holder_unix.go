//go:build unix

package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// forwarded are the signals that the holder passes on to the command's group.
var forwarded = []os.Signal{
	syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
}

// notify is signal.Notify, but a SIGHUP that nohup ignores stays ignored, also in children.
func notify(c chan<- os.Signal, signals ...os.Signal) {
	for _, s := range signals {
		if s != syscall.SIGHUP || !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

// holder is the side of the process that renews the lease.
type holder struct {
	*Command
	signals     <-chan os.Signal // gets forwarded
	watchdog    *exec.Cmd
	socket      *os.File
	job         *job
	interrupted bool // SIGINT was forwarded
}

// Run runs a command, and returns when it, its process group and the strays have ended.
// It forwards signals to the group. If ctx has ended, it does not start the command; after the
// start ctx has no effect, because the command decides what a signal means.
func Run(ctx context.Context, c Command) (Result, error) {
	signals := make(chan os.Signal, 16)
	notify(signals, forwarded...)
	defer signal.Stop(signals)
	if err := c.checkStart(ctx); err != nil { // after Notify, so that no signal is missed
		return Result{}, err
	}
	relayed, stopRelay := c.Relay.Start(signals)
	defer stopRelay()
	h := &holder{Command: &c, signals: relayed}
	if err := h.startWatchdog(); err != nil {
		return Result{}, fmt.Errorf("start the watchdog: %w", err)
	}
	defer h.socket.Close()
	h.job = newJob(func(o order) { send(h.socket, o) }, h.catchUp)
	defer h.job.close()
	send(h.socket, setup{
		Expiry: h.expiry(), StopMargin: c.stopMargin(), KillMargin: c.killMargin(), Linger: c.Linger,
		Job: h.job.tty.job, Foreground: h.job.alone,
	})

	var extender sync.WaitGroup
	done := make(chan struct{})
	extender.Go(func() { h.extend(done) })
	end := h.follow()
	close(done)
	extender.Wait()
	if end == nil {
		return h.killUnguarded()
	}
	_ = h.watchdog.Wait() // it has reported all there is to know
	return h.result(end)
}

func (h *holder) startWatchdog() error {
	binary, err := executable()
	if err != nil {
		return err
	}
	// The watchdog inherits its end under the same number. ExtraFiles would overwrite
	// descriptor 3, which the user may have opened for the command.
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Close(fds[1]) }()
	syscall.CloseOnExec(fds[0])
	h.socket = os.NewFile(uintptr(fds[0]), "watchdog")
	h.watchdog = &exec.Cmd{
		Path: binary, Args: append([]string{os.Args[0], WatchdogArg, strconv.Itoa(fds[1]), h.Path}, h.Args...), Env: h.Env,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if err = h.watchdog.Start(); err != nil {
		h.socket.Close()
	}
	return err
}

// executable returns the path of this program. The link in /proc still leads to it after the
// file has been replaced or deleted.
func executable() (string, error) {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err == nil {
		return self, nil
	}
	if path, err := os.Executable(); err == nil {
		return path, nil
	}
	return exec.LookPath(os.Args[0])
}

// expiry reads the clock first, so that a pause between the two calls makes it earlier.
func (h *holder) expiry() time.Duration {
	at := now()
	return at + h.Remaining()
}

// extend keeps the watchdog informed about the lease until done is closed.
func (h *holder) extend(done <-chan struct{}) {
	tick := time.NewTicker(h.pollInterval())
	defer tick.Stop()
	for lost := h.Lost; ; {
		select {
		case <-tick.C:
			_ = h.watchdog.Process.Signal(syscall.SIGCONT) // a stopped watchdog guards nothing
			send(h.socket, order{Expiry: h.expiry()})
		case <-lost:
			lost = nil
			send(h.socket, order{Stop: true})
		case <-done:
			return
		}
	}
}

// follow handles signals and reports until the watchdog exits. It returns nil if the watchdog
// died without its last report.
func (h *holder) follow() (end *outcome) {
	reports := receive[report](json.NewDecoder(h.socket))
	for {
		select {
		case s := <-h.signals:
			h.forward(s)
		case s := <-h.job.signals:
			h.job.handle(s.(syscall.Signal))
		case r, ok := <-reports:
			switch {
			case !ok:
				return end
			case r.Started != 0:
				h.job.command = r.Started
			case r.Suspended != 0:
				h.job.commandSuspended(r.Suspended)
			case r.Lingering:
				h.job.alone = false // the holder keeps the terminal from now on
				if h.OnLinger != nil {
					h.OnLinger()
				}
			default:
				end = r.Ended
			}
		}
	}
}

func (h *holder) forward(s os.Signal) {
	h.interrupted = h.interrupted || s == syscall.SIGINT
	send(h.socket, order{Signal: s.(syscall.Signal)})
}

// signalDelay is how long package os/signal may take to deliver a signal on a busy machine.
const signalDelay = 100 * time.Millisecond

// catchUp forwards the signals that arrived while the holder was suspended.
func (h *holder) catchUp() {
	for delivered := time.After(signalDelay); ; {
		select {
		case s := <-h.signals:
			h.forward(s)
		case <-delivered:
			return
		}
	}
}

// killUnguarded kills the group after the watchdog has died. There is no time for SIGTERM,
// because nothing would follow it up if the holder died, too.
func (h *holder) killUnguarded() (result Result, _ error) {
	group := h.job.command
	if group != 0 {
		_ = syscall.Kill(-group, syscall.SIGKILL) // on Linux the kernel has done that already
		for deadline := now() + survivorTimeout; !isEmpty(group) && !result.Survivors; time.Sleep(groupPoll) {
			_, _ = syscall.Wait4(-group, nil, syscall.WNOHANG, nil) // as PID 1, this process inherits them
			result.Survivors = now() > deadline
		}
	}
	h.job.tty.restore(group)
	_ = h.watchdog.Wait()
	return result, fmt.Errorf("the command was killed, because its watchdog process ended (%v)", h.watchdog.ProcessState)
}

func (h *holder) result(end *outcome) (Result, error) {
	r := Result{Code: end.Status.ExitStatus(), Stopped: end.Stopped, CutShort: end.CutShort, Survivors: end.Survivors}
	if end.Status.Signaled() {
		r.Code, r.Signal = 128+int(end.Status.Signal()), end.Status.Signal()
		if end.Status.Signal() == syscall.SIGINT {
			r.Interrupt.missed = end.HadTerminal && !h.interrupted
			r.Interrupt.typed = r.Interrupt.missed || h.interrupted && h.job.tty.belongsTo(h.job.tty.job)
		}
	}
	r.HadTerminal = end.HadTerminal
	r.Interrupted = end.HadTerminal && r.Code == 128+int(syscall.SIGINT)
	switch {
	case end.TooLate:
		return r, ErrTooLate
	case end.StartErrno != 0:
		return r, &StartError{&fs.PathError{Op: "exec", Path: h.Path, Err: end.StartErrno}}
	case h.job.detached:
		r.Stopped = false
		return r, errors.New("the command was stopped, because it needs the terminal and no shell can bring it to the foreground")
	}
	return r, nil
}
