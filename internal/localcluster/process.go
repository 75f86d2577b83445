package localcluster

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// logTailBytes is how much of the end of a log LogTail returns.
const logTailBytes = 1_500

// Process runs one child process at a time and can be started again after the child has
// exited. On Linux the kernel kills the child when this program dies. The methods are
// safe for concurrent use.
type Process struct {
	Name    string // for error messages
	LogFile string // collects the output of all starts

	// Launch, if set, is called in place of cmd.Start. It runs on a thread that no other
	// goroutine uses afterwards, so it may move that thread into a namespace.
	Launch func(cmd *exec.Cmd) error

	child atomic.Pointer[child] // nil before Start and after Kill or Stop
}

type child struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when cmd.Wait has returned
}

// Start starts cmd, after killing the previous child if there is one. It appends the
// standard error to the log, and the standard output too unless cmd redirects it.
func (p *Process) Start(cmd *exec.Cmd) error {
	p.Kill()
	log, err := os.OpenFile(p.LogFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer log.Close()
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	cmd.Stderr, cmd.SysProcAttr = log, childAttributes()
	c, started := &child{cmd, make(chan struct{})}, make(chan error)
	go p.supervise(c, started)
	err = <-started
	if cmd.Process != nil {
		p.child.Store(c)
	}
	if err != nil {
		p.Kill() // Launch may have failed after it started the child
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	return nil
}

// supervise starts the child and waits for it on one thread, because the kernel kills the
// child when the thread that started it exits (PR_SET_PDEATHSIG in prctl(2)).
func (p *Process) supervise(c *child, started chan<- error) {
	runtime.LockOSThread() // never unlocked: the thread exits with the goroutine
	defer close(c.done)
	if p.Launch != nil {
		started <- p.Launch(c.cmd)
	} else {
		started <- c.cmd.Start()
	}
	_ = c.cmd.Wait() // the outcome is in ProcessState
}

// PID returns the child's process ID, or 0 before Start and after Kill or Stop.
func (p *Process) PID() int {
	if c := p.child.Load(); c != nil {
		return c.cmd.Process.Pid
	}
	return 0
}

// Done returns a channel that is closed when the current child exits. It returns nil
// before Start and after Kill or Stop.
func (p *Process) Done() <-chan struct{} {
	if c := p.child.Load(); c != nil {
		return c.done
	}
	return nil
}

// Signal sends a signal to the child, if there is one.
func (p *Process) Signal(s os.Signal) {
	if c := p.child.Load(); c != nil {
		_ = c.cmd.Process.Signal(s) // fails if the child has exited
	}
}

// Kill kills the child, if there is one, and waits until it has exited.
func (p *Process) Kill() { p.end(os.Kill, 0) }

// Stop sends SIGTERM, waits, and kills the child after the timeout. It returns the exit
// code, which is -1 if a signal ended the child and 0 if there was no child.
func (p *Process) Stop(timeout time.Duration) int { return p.end(syscall.SIGTERM, timeout) }

func (p *Process) end(s os.Signal, timeout time.Duration) int {
	c := p.child.Load()
	if c == nil {
		return 0
	}
	_ = c.cmd.Process.Signal(s) // fails if the child has exited
	select {
	case <-c.done:
	case <-time.After(timeout):
		_ = c.cmd.Process.Kill()
		<-c.done
	}
	p.child.CompareAndSwap(c, nil)
	return c.cmd.ProcessState.ExitCode()
}

// ExitError returns an error that quotes the log if the child has exited without Kill or
// Stop, and nil otherwise.
func (p *Process) ExitError() error {
	if c := p.child.Load(); c != nil {
		select {
		case <-c.done:
			return fmt.Errorf("%s exited (%v): %s", p.Name, c.cmd.ProcessState, p.LogTail())
		default:
		}
	}
	return nil
}

// LogTail returns the end of the log, or "" if there is no log.
func (p *Process) LogTail() string {
	text, _ := os.ReadFile(p.LogFile)
	return strings.TrimSpace(string(text[max(0, len(text)-logTailBytes):]))
}
