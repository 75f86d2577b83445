package query

import (
	"context"
	"os"
	"os/exec"

	"golang.org/x/sys/windows"

	"github.com/rollcall/rollcall/internal/cli/command"
)

// newHookProcess prepares cmd.exe with env. It gets no variables of the event, because it expands
// %NAME% before it parses a line, and would run the text of a client as a command.
func newHookProcess(ctx context.Context, line string, env []string, _ *hookEvent) (child *exec.Cmd, release func()) {
	child, release = command.Shell(ctx, line)
	child.Env = env
	return child, release
}

// tryLockFile locks a file until it is closed, or fails at once.
func tryLockFile(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{})
}

// renameDurably replaces a file, and returns when the new name is on disk.
func renameDurably(from, to string) error {
	source, err := windows.UTF16PtrFromString(from)
	if err != nil {
		return err
	}
	target, err := windows.UTF16PtrFromString(to)
	if err != nil {
		return err
	}
	return windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
}
