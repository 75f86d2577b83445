package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// logTail is how much of the end of a server's log an error quotes, in bytes.
const logTail = 600

// process is one server that this program started. The kernel kills it when
// this program is killed.
type process struct {
	name  string
	cmd   *exec.Cmd
	log   string        // path of the file with its output
	ended chan struct{} // closed when the process has ended
}

// startProcess starts a program and writes its output to a file in dir. The caller ends
// it with kill.
func startProcess(dir, name, program string, args ...string) (*process, error) {
	p := &process{name: name, cmd: exec.Command(program, args...), log: filepath.Join(dir, name+".log"), ended: make(chan struct{})}
	out, err := os.Create(p.log)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	defer out.Close()
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true} // so that Ctrl-C reaches this program only
	started := make(chan error)
	go p.startAndWait(started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return p, nil
}

// startAndWait starts the child and keeps the thread that started it until the child has
// ended. If that thread ended, the kernel would kill the child as if this program had
// ended.
func (p *process) startAndWait(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := p.cmd.Start()
	started <- err
	if err == nil {
		_ = p.cmd.Wait() // returns an error, because the process is killed
		close(p.ended)
	}
}

// kill ends the process at once and waits until it is gone.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails if the process has ended already
	<-p.ended
}

func (p *process) isRunning() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// exitError says how a process that should run has ended. It is nil while it runs.
func (p *process) exitError() error {
	if p.isRunning() {
		return nil
	}
	output, _ := os.ReadFile(p.log) // an error leaves the quotation empty
	if len(output) > logTail {
		output = output[len(output)-logTail:]
	}
	return fmt.Errorf("%s ended (%v): %s", p.name, p.cmd.ProcessState, strings.TrimSpace(string(output)))
}

func killAll(processes []*process) {
	for _, p := range processes {
		p.kill()
	}
}

const (
	placePattern = "rollcall-peers-" // with a random suffix it names the directory of a run
	tmpfsMagic   = 0x01021994        // type of a file system in memory, see statfs(2)
)

// errInMemory is returned for a directory that is not on a disk.
var errInMemory = errors.New("is in memory, where fsync means nothing: set TMPDIR to a directory on a disk")

// place holds the directory and the ports of a run's servers. It belongs to one
// goroutine.
type place struct {
	dir   string
	lock  *os.File // locked until this program ends
	ports int      // the first port
	dirs  int      // directories made under dir
}

// checkDisk refuses a directory in memory, because writes to it would cost nothing.
func checkDisk(parent string) error {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(parent, &fs); err != nil {
		return fmt.Errorf("look at %s: %w", parent, err)
	}
	if fs.Type == tmpfsMagic {
		return fmt.Errorf("%s %w", parent, errInMemory)
	}
	return nil
}

// newPlace makes a directory for the run, and removes the directories of runs that were
// killed. The caller calls remove.
func newPlace(parent string, ports int) (*place, error) {
	removeLeftovers(parent)
	dir, err := os.MkdirTemp(parent, placePattern)
	if err != nil {
		return nil, fmt.Errorf("make a directory: %w", err)
	}
	lock, err := tryLock(dir)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &place{dir: dir, lock: lock, ports: ports}, nil
}

// remove deletes the directory of the run.
func (p *place) remove() error { return errors.Join(os.RemoveAll(p.dir), p.lock.Close()) }

// newDir makes an empty directory.
func (p *place) newDir(name string) (string, error) {
	p.dirs++
	dir := filepath.Join(p.dir, fmt.Sprintf("%s-%d", name, p.dirs))
	return dir, os.Mkdir(dir, 0o700)
}

// port returns the address of the nth port of the run.
func (p *place) port(n int) string { return fmt.Sprintf("127.0.0.1:%d", p.ports+n) }

// checkPorts fails if another program uses a port of the run.
func (p *place) checkPorts() error {
	for n := range portsNeeded {
		l, err := net.Listen("tcp", p.port(n))
		if err != nil {
			return fmt.Errorf("a port is taken, choose others with --ports (PORTS=): %w", err)
		}
		l.Close()
	}
	return nil
}

// removeLeftovers removes the directories of runs whose program has ended.
func removeLeftovers(parent string) {
	old, _ := filepath.Glob(filepath.Join(parent, placePattern+"*")) // fails only if the pattern is malformed
	for _, dir := range old {
		if lock, err := tryLock(dir); err == nil {
			_ = os.RemoveAll(dir) // fails if the directory belongs to another user
			lock.Close()
		}
	}
}

// tryLock locks the directory of a run. It fails while the program of that run holds the
// lock.
func tryLock(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), f.Close())
	}
	return f, nil
}

// datasync writes a file's data to its disk.
func datasync(f *os.File) error {
	if err := syscall.Fdatasync(int(f.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}

// tick is the unit of processor time in /proc. USER_HZ is 100 on every Linux.
const tick = 10 * time.Millisecond

var errProc = errors.New("/proc is not as proc(5) says")

// memory is the resident memory of a process in bytes.
type memory struct {
	resident  int64 // all of it, with the files that are mapped into memory
	anonymous int64 // without these files
}

// processorTime returns the processor time that the processes have used since they
// started.
func processorTime(processes []*process) (time.Duration, error) {
	sum := time.Duration(0)
	for _, p := range processes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
		if err != nil {
			return 0, fmt.Errorf("processor time of %s: %w", p.name, err)
		}
		ticks, err := parseTicks(text)
		if err != nil {
			return 0, err
		}
		sum += time.Duration(ticks) * tick
	}
	return sum, nil
}

// parseTicks adds fields 14 and 15 of /proc/PID/stat, utime and stime. The second field
// is a name, which may hold spaces. It ends with the last parenthesis.
func parseTicks(stat []byte) (int64, error) {
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 13 {
		return 0, errProc
	}
	user, err := strconv.ParseInt(string(fields[11]), 10, 64)
	system, err2 := strconv.ParseInt(string(fields[12]), 10, 64)
	return user + system, errors.Join(err, err2)
}

func (p *process) readMemory() (memory, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return memory{}, fmt.Errorf("memory of %s: %w", p.name, err)
	}
	all, err := parseKilobytes(string(text), "VmRSS:")
	anonymous, err2 := parseKilobytes(string(text), "RssAnon:")
	return memory{all, anonymous}, errors.Join(err, err2)
}

func parseKilobytes(status, name string) (int64, error) {
	_, rest, found := strings.Cut(status, "\n"+name)
	fields := strings.Fields(rest)
	if !found || len(fields) < 1 {
		return 0, fmt.Errorf("%s: %w", name, errProc)
	}
	n, err := strconv.ParseInt(fields[0], 10, 64)
	return n << 10, err
}
