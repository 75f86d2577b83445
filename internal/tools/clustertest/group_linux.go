package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// StartGroup runs a program that has child processes until the test ends. It returns a function
// that reads the program's output.
func StartGroup(t testing.TB, cmd *exec.Cmd) (output func() string) {
	t.Helper()
	p := NewProcess(t, filepath.Base(cmd.Path))
	p.Launch = func(cmd *exec.Cmd) error {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM // SIGKILL would orphan the workers of nginx
		return cmd.Start()
	}
	check(t, p.Start(cmd))

	t.Cleanup(func() {
		kill := time.AfterFunc(2*time.Second, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		defer kill.Stop()
		p.Stop(time.Minute)
	})
	return func() string {
		text, _ := os.ReadFile(p.LogFile)
		return string(text)
	}
}
