//go:build unix

package localcluster

import (
	"errors"
	"fmt"
	"syscall"
)

// Suspend sends SIGSTOP to the child, if there is one, and waits until all its threads have stopped.
func (p *Process) Suspend() error {
	c := p.child.Load()
	if c == nil {
		return nil
	}
	err := c.cmd.Process.Signal(syscall.SIGSTOP)
	for again := err == nil; again; again = errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(c.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	}
	if err != nil {
		return fmt.Errorf("pause %s: %w", p.Name, err)
	}
	return nil
}
