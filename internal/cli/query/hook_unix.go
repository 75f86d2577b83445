//go:build unix

package query

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/disk"
)

// newHookProcess prepares a [command.Shell] with env and the variables of the event.
func newHookProcess(ctx context.Context, line string, env []string, e *hookEvent) (child *exec.Cmd, release func()) {
	child, release = command.Shell(ctx, line)
	child.Env = append(env,
		"ROLLCALL_EVENT_TYPE="+e.Type, "ROLLCALL_EVENT_ID="+e.ID, "ROLLCALL_EVENT_SERVICE="+e.Service, "ROLLCALL_EVENT_TEXT="+e.Text,
		"ROLLCALL_EVENT_OWNER="+e.Owner)
	return child, release
}

// tryLockFile locks a file until it is closed, or fails at once.
func tryLockFile(f *os.File) error {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// renameDurably replaces a file, and returns when the new name is on disk.
func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return disk.SyncDirectory(filepath.Dir(to))
}
