package command

import (
	"context"
	"os/exec"
	"syscall"
)

// Shell prepares cmd.exe, which the end of ctx kills. The caller calls release when it has ended.
func Shell(ctx context.Context, line string) (child *exec.Cmd, release func()) {
	child = exec.CommandContext(ctx, "cmd.exe")
	child.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + line + `"`, CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
	return child, func() {}
}
