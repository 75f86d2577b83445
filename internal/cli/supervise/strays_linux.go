package supervise

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// process is a part of /proc/PID/stat.
type process struct{ pid, parent, group, session, started string }

// readProcess returns the zero value if there is no such process.
func readProcess(pid string) process {
	text, _ := os.ReadFile("/proc/" + pid + "/stat")
	f := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])) // the name may contain anything
	if len(f) < 20 {
		return process{}
	}
	return process{pid: pid, parent: f[1], group: f[2], session: f[3], started: f[19]}
}

// signalStrays sends s to the descendants of this process that are in its session but not in
// group, and reports whether there are any. Orphans are among them, because of adoptChildren.
// As with kill(2), signal 0 only looks.
func signalStrays(group int, s syscall.Signal) (found bool) {
	self := readProcess(strconv.Itoa(os.Getpid()))
	if link, _ := os.Readlink("/proc/self"); link == "" || link != self.pid {
		return false // /proc is missing, or belongs to another PID namespace
	}
	children := make(map[string][]process)
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		if name := entry.Name(); name[0] <= '9' {
			p := readProcess(name)
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for queue := children[self.pid]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if p.session != self.session || s == syscall.SIGTERM && p.isWatchdog() { // a nested lock forwards SIGTERM itself
			continue
		}
		queue = append(queue, children[p.pid]...)
		if p.group != strconv.Itoa(group) {
			found = true
			p.signal(s)
		}
	}
	return found
}

// RunsUnder reports whether the holder with that pid keeps its lease until this process has ended.
func RunsUnder(holder int) bool {
	self := readProcess("self")
	for p := self; p.pid != "" && p.session == self.session; p = readProcess(p.parent) {
		if p.pid == strconv.Itoa(holder) {
			return true
		}
	}
	return false
}

func (p process) isWatchdog() bool {
	line, _ := os.ReadFile("/proc/" + p.pid + "/cmdline")
	_, args, _ := strings.Cut(string(line), "\x00")
	return strings.HasPrefix(args, WatchdogArg+"\x00")
}

// signal spares a process that has reused the pid. Since Linux 5.3 the handle is a pidfd, so
// the pid cannot be reused after the check either.
func (p process) signal(s syscall.Signal) {
	pid, _ := strconv.Atoi(p.pid)
	handle, _ := os.FindProcess(pid) // it always succeeds on Unix
	if readProcess(p.pid).started == p.started {
		_ = handle.Signal(s)
	}
	_ = handle.Release()
}
