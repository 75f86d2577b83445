//go:build unix

package supervise

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// clockPoll is the longest time between two readings of the clock. Timers stand still while
// the machine sleeps, and the lease does not.
const clockPoll = 100 * time.Millisecond

// maxUnread limits the reports of suspensions between two orders. A holder that is stopped reads
// none, and a full socket would block the watchdog.
const maxUnread = 16

// watchdog is the parent of the command. One goroutine reaps and signals the group, and it
// never signals a group that it has found empty. So no signal hits one that has reused the id.
// It writes nothing to standard error, which may block.
type watchdog struct {
	setup
	holder *os.File
	tty    *terminal
	group  int

	outcome      outcome
	unread       int           // reports of suspensions since the last order
	exited       bool          // the command itself has been reaped
	emptied      bool          // so has the rest of its group
	childless    bool          // the watchdog has no children, and so there are no strays
	lingerUntil  time.Duration // when the processes that the command has left get SIGTERM; 0 unless it exited by itself
	terminatedAt time.Duration // when the group last got SIGTERM, for any reason; 0 if never
	killAt       time.Duration // when the group gets SIGKILL; 0 until it is stopping
}

// Watchdog is the main function of a watchdog, and returns its exit code. args follow
// [WatchdogArg]: the descriptor of the socket to the holder, and the command's path and
// arguments.
func Watchdog(args []string) int {
	w, orders, err := connect(args)
	if err != nil {
		fmt.Fprintf(os.Stderr, "rollcall: %s is started by rollcall lock and rollcall run: %v\n", WatchdogArg, err)
		return 2
	}
	// These signals are meant for the holder, as from pkill. Ignoring them would be inherited.
	notify(make(chan os.Signal, 1), append(forwarded, jobControl...)...)
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	runtime.LockOSThread() // the parent-death signal is tied to the thread
	w.tty = openTerminal(w.Job)
	resetModes := w.tty.saveModes()

	if now() >= w.Expiry-w.StopMargin {
		w.outcome.TooLate = true
	} else if err := w.start(args[1], args[2:]); err != nil {
		w.outcome.StartErrno, _ = errors.AsType[syscall.Errno](err)
	} else {
		send(w.holder, report{Started: w.group})
		w.guard(orders, children)
	}
	w.outcome.HadTerminal = w.tty.restore(w.group) || w.outcome.HadTerminal
	if w.outcome.HadTerminal && w.outcome.Stopped { // a full-screen program may have had no chance to
		resetModes()
	}
	send(w.holder, report{Ended: &w.outcome})
	return 0
}

// connect reads the setup from the holder.
func connect(args []string) (*watchdog, <-chan order, error) {
	if len(args) < 3 {
		return nil, nil, errors.New("too few arguments")
	}
	fd, err := strconv.ParseUint(args[0], 10, 31)
	if err != nil {
		return nil, nil, err
	}
	syscall.CloseOnExec(int(fd))
	w := &watchdog{holder: os.NewFile(uintptr(fd), "holder")}
	stream := json.NewDecoder(w.holder)
	if err := stream.Decode(&w.setup); err != nil {
		return nil, nil, err
	}
	return w, receive[order](stream), nil
}

// start starts the command as the leader of a new group. A command that is no leader could
// leave the group by setpgid(0, 0), as timeout(1) and interactive shells do.
func (w *watchdog) start(path string, args []string) (err error) {
	attr := &syscall.SysProcAttr{Setpgid: true}
	if w.Foreground && w.tty.belongsTo(w.Job) {
		attr.Foreground, attr.Ctty = true, w.tty.fd
	}
	adoptChildren(attr)
	w.group, err = syscall.ForkExec(path, args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attr})
	if err == nil {
		killOnExit(w.group)
	}
	return err
}

// guard returns when the command, all members of its group and the strays have ended.
func (w *watchdog) guard(orders <-chan order, children <-chan os.Signal) {
	for {
		// The deadline comes first: a command that has ended after it has not ended in time.
		pause := w.enforce()
		if w.reap(); w.exited {
			w.emptied = w.emptied || isEmpty(w.group)
			if w.emptied && !w.signalStrays(0) {
				return
			}
			if !w.linger() {
				w.stop(now() + w.StopMargin)
			}
			if w.outcome.Survivors = w.killAt != 0 && now() > w.killAt+survivorTimeout; w.outcome.Survivors {
				return
			}
			if !w.emptied { // the search for strays is costly, and the last of them sends SIGCHLD
				pause = min(pause, groupPoll)
			}
		}
		select {
		case o, ok := <-orders:
			if ok {
				w.obey(o)
			} else {
				orders = nil
				w.abandon()
			}
		case <-children:
		case <-time.After(pause):
		}
	}
}

// enforce sends the signal that is due, and returns how long the watchdog may sleep.
func (w *watchdog) enforce() time.Duration {
	if w.killAt == 0 {
		if left := w.Expiry - w.StopMargin - now(); left > 0 {
			return min(left, clockPoll)
		}
		w.obey(order{Stop: true})
	}
	if left := w.killAt - now(); left > 0 {
		return min(left, clockPoll)
	}
	w.outcome.CutShort = w.outcome.CutShort || w.exited
	w.signal(syscall.SIGKILL)
	w.signalStrays(syscall.SIGKILL)
	return clockPoll
}

func (w *watchdog) obey(o order) {
	w.Expiry, w.unread = max(w.Expiry, o.Expiry), 0
	if o.Signal != 0 && w.lingering() {
		w.signalLingering(o.Signal)
	} else if o.Signal != 0 {
		w.signal(o.Signal)
	}
	if o.Stop {
		w.outcome.Stopped = w.outcome.Stopped || !w.exited || w.lingering()
		w.stop(w.Expiry)
	}
}

// abandon stops the group after the holder has died. A holder that is killed after SIGTERM
// has used up its time, so the group is killed with it. That also keeps the command of a
// nested lock within the deadline of the outer one.
func (w *watchdog) abandon() {
	if w.terminatedAt != 0 && w.killAt == 0 {
		w.killAt = now()
	}
	w.stop(w.Expiry)
}

// stop sends SIGTERM, and schedules SIGKILL for killAt or the deadline, whichever is earlier.
// Only the first call counts, so a later renewal does not put off the end.
func (w *watchdog) stop(killAt time.Duration) {
	if w.killAt != 0 {
		return
	}
	terminate := w.terminatedAt == 0 || now() > w.terminatedAt+w.StopMargin // a second one often aborts a graceful shutdown
	w.outcome.CutShort = w.lingering() || w.succeeded() && (terminate || w.signalStrays(0))
	w.killAt = min(killAt, w.Expiry-w.KillMargin)
	if terminate {
		w.signal(syscall.SIGTERM)
	}
	if now() < w.killAt { // a suspended command must not run again after its deadline
		w.signal(syscall.SIGCONT)
	}
	if now() < w.killAt && w.signalStrays(syscall.SIGTERM) && now() < w.killAt {
		w.signalStrays(syscall.SIGCONT)
	}
}

// signalStrays signals the strays, and reports whether it has found any.
func (w *watchdog) signalStrays(s syscall.Signal) bool {
	return !w.childless && signalStrays(w.group, s)
}

func (w *watchdog) signal(s syscall.Signal) {
	if w.emptied {
		return
	}
	if s == syscall.SIGTERM {
		w.terminatedAt = now()
	}
	_ = syscall.Kill(-w.group, s) // guard notices an empty group and survivors
	if s == syscall.SIGKILL && !w.exited {
		_ = syscall.Kill(w.group, s) // the command may have joined another group
	}
}

// reap collects the command and the orphans that the watchdog has adopted.
func (w *watchdog) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case pid <= 0:
			w.childless = errors.Is(err, syscall.ECHILD)
			return
		case pid != w.group || w.exited:
		case status.Exited() || status.Signaled():
			w.exited, w.outcome.Status = true, status
		case w.killAt == 0 && w.unread < maxUnread:
			w.unread++
			// Package syscall takes SIGSTOP for "continued" on the BSDs, and returns -1.
			s := status.StopSignal()
			if s < 0 {
				s = syscall.SIGSTOP
			}
			send(w.holder, report{Suspended: s})
		}
	}
}
