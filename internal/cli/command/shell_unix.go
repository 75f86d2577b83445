//go:build unix

package command

import (
	"cmp"
	"context"
	"os/exec"
	"syscall"
)

// Shell prepares a shell in a process group of its own, so that the end of ctx kills
// its children too, and Ctrl-C does not. The caller calls release when the shell has ended.
func Shell(ctx context.Context, line string) (child *exec.Cmd, release func()) {
	child = exec.CommandContext(ctx, "/bin/sh", "-c", line)
	release = EndChildWithParent(child)
	child.SysProcAttr = cmp.Or(child.SysProcAttr, &syscall.SysProcAttr{})
	child.SysProcAttr.Setpgid = true
	child.Cancel = func() error { return syscall.Kill(-child.Process.Pid, syscall.SIGKILL) }
	return child, release
}
