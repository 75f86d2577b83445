//go:build unix

package supervise

import (
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// jobControl are the signals by which a terminal suspends a job, and a shell resumes it.
var jobControl = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGCONT}

// resumeTimeout is how long SIGCONT may take to arrive in a process that runs again.
const resumeTimeout = 2 * time.Second

// job makes the holder's process group and the command's look like one job to the shell,
// although only one of them can have the terminal.
//
// If the holder is alone in its group, the command gets the terminal at once. Otherwise a
// script or a pager shares the group, and needs Ctrl-C or the keyboard. Then the terminal goes
// to whichever group the kernel suspends for using it.
type job struct {
	tty   *terminal
	order func(order)
	// catchUp comes between a suspension and SIGCONT for the command. Otherwise a command that
	// reads the terminal would be suspended again before the SIGTERM of kill %1 reaches it.
	catchUp func()
	signals chan os.Signal // gets jobControl if there is a terminal
	command int            // the command's process group; 0 before it has started

	alone      bool
	suspending bool // the holder's group has been told to stop, and waits for the command to do so
	detached   bool // the command was stopped, because it can never get the terminal
}

func newJob(order func(order), catchUp func()) *job {
	j := &job{tty: openTerminal(ownGroup()), order: order, catchUp: catchUp, signals: make(chan os.Signal, 16)}
	if j.tty.fd >= 0 {
		j.alone = j.tty.job == os.Getpid() && !inPipeline()
		signal.Notify(j.signals, jobControl...)
	}
	return j
}

// inPipeline also looks for sockets, which ksh uses for pipelines.
func inPipeline() bool {
	for _, f := range []*os.File{os.Stdin, os.Stdout, os.Stderr} {
		if info, err := f.Stat(); err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 {
			return true
		}
	}
	return false
}

func (j *job) close() {
	if j.tty.fd >= 0 {
		signal.Stop(j.signals)
		signal.Ignore(syscall.SIGTTOU) // Go keeps its handler, so a write under stty tostop would spin
		j.tty.close()
	}
}

// handle handles a signal of jobControl that the holder has received.
func (j *job) handle(s syscall.Signal) {
	switch {
	case s == syscall.SIGCONT:
		j.resume()
	case s != syscall.SIGTSTP && j.command == 0: // it is not known yet whose the terminal is
	case s != syscall.SIGTSTP && j.commandHasTerminal(): // a neighbor of the holder wants it back
		j.alone = false
		j.giveTerminal(j.tty.job)
		_ = syscall.Kill(0, syscall.SIGCONT)
	case s == syscall.SIGTSTP || !j.tty.belongsTo(j.tty.job):
		j.suspending = true
		j.order(order{Signal: syscall.SIGTSTP})
	}
}

// commandSuspended handles the report that signal s has suspended the command.
func (j *job) commandSuspended(s syscall.Signal) {
	wantsTerminal := s == syscall.SIGTTIN || s == syscall.SIGTTOU
	switch {
	case j.suspending:
		j.suspend(syscall.SIGTSTP)
	case wantsTerminal && (j.tty.belongsTo(j.tty.job) || j.commandHasTerminal()):
		j.giveTerminal(j.command)
		j.order(order{Signal: syscall.SIGCONT})
	case wantsTerminal && j.tty.fd >= 0:
		j.awaitForeground(s)
	case j.commandHasTerminal():
		j.giveTerminal(j.tty.job)
		j.signalNeighbors(syscall.SIGTSTP)
		j.suspend(syscall.SIGTSTP)
	}
}

// suspend stops the holder until the shell resumes it. The lease is not renewed meanwhile.
func (j *job) suspend(s syscall.Signal) {
	stopSelf(s)
	j.catchUp()
	j.resume()
}

// awaitForeground suspends a job in the background. The kernel refuses that for an orphaned
// group, whose shell is gone. The command would then stay suspended and hold the lease forever.
func (j *job) awaitForeground(s syscall.Signal) {
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	j.signalNeighbors(s)
	stopSelf(s)
	select {
	case <-resumed: // j.signals gets it, too
		j.catchUp()
	case <-time.After(resumeTimeout):
		j.detached = true
		j.order(order{Stop: true})
	}
}

func (j *job) resume() {
	j.suspending = false
	if j.alone && j.command != 0 && j.tty.belongsTo(j.tty.job) {
		j.giveTerminal(j.command)
	}
	j.order(order{Signal: syscall.SIGCONT})
}

func (j *job) commandHasTerminal() bool { return j.command != 0 && j.tty.belongsTo(j.command) }

func (j *job) giveTerminal(group int) {
	j.tty.giveTo(group)
	signal.Notify(j.signals, syscall.SIGTTOU)
}

// signalNeighbors sends a signal to the other members of the holder's group.
func (j *job) signalNeighbors(s syscall.Signal) {
	signal.Ignore(s)
	_ = syscall.Kill(0, s)
	signal.Notify(j.signals, s)
}
