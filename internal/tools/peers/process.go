package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/localcluster"
	"golang.org/x/sys/unix"
)

// thisProgram is the path by which this program starts itself as a server.
const thisProgram = "/proc/self/exe"

// group is the processes of one server, and the addresses at which they serve clients.
type group struct {
	processes []*localcluster.Process
	hosts     []string
}

func (g *group) nodes() []*localcluster.Process { return g.processes }

// start adds a process that writes its log into dir. The caller kills all of them.
func (g *group) start(dir, name, program string, args ...string) error {
	p := &localcluster.Process{Name: name, LogFile: filepath.Join(dir, name+".log")}
	g.processes = append(g.processes, p)
	return p.Start(exec.Command(program, args...))
}

const (
	placePattern = "rollcall-peers-" // with a random suffix it names the directory of a run
	tmpfsMagic   = 0x01021994        // type of a file system in memory, see statfs(2)
)

// errInMemory is returned for a directory that is not on a disk.
var errInMemory = errors.New("is in memory, where fsync means nothing: set TMPDIR to a directory on a disk")

// place holds the directory and the ports of a run, or of one system in it.
type place struct {
	dir   string
	lock  *os.File // locked until this program ends
	ports int      // the first port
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

// describeDisk says how full the disk of a directory is.
func describeDisk(dir string) string {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("its disk has %d of %d MiB free; rollcall needs 5 %%", fs.Bavail*uint64(fs.Bsize)>>20, fs.Blocks*uint64(fs.Bsize)>>20)
}

// logTails returns the last line of each log of a server.
func logTails(s server) (lines string) {
	for _, p := range s.nodes() {
		if tail := p.LogTail(); tail != "" {
			lines += fmt.Sprintf("\n%s logged: %s", p.Name, tail[strings.LastIndex(tail, "\n")+1:])
		}
	}
	return lines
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

// port returns the address of the nth port of the run.
func (p *place) port(n int) string { return localcluster.Loopback(p.ports + n) }

// checkPorts fails if another program uses a port of the run.
func (p *place) checkPorts() error {
	for n := range portsNeeded {
		if err := localcluster.CheckFree(p.port(n)); err != nil {
			return fmt.Errorf("a port is taken, choose others with --ports (PORTS=): %w", err)
		}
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

// cpuTime returns the CPU time that the processes have used since they started.
func cpuTime(processes []*localcluster.Process) (sum time.Duration, err error) {
	for _, p := range processes {
		pid := p.PID()
		if pid == 0 { // that clock would be this program's
			return 0, fmt.Errorf("read the CPU time of %s: %w", p.Name, os.ErrProcessDone)
		}

		var used unix.Timespec
		if err := unix.ClockGettime(cpuClockOf(pid), &used); err != nil {
			return 0, fmt.Errorf("read the CPU time of %s: %w", p.Name, err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum, nil
}

// cpuClockOf is clock_getcpuclockid(3). That clock counts nanoseconds, whereas the 10 ms of /proc/PID/stat
// are what an idle node uses in a second.
func cpuClockOf(pid int) int32 {
	const schedulerClock = 2 // CPUCLOCK_SCHED
	return int32(^pid<<3 | schedulerClock)
}

// readProc reads one file of /proc for a process.
func readProc[T any](p *localcluster.Process, read func(procfs.Proc) (T, error)) (file T, err error) {
	proc, err := procfs.NewProc(p.PID())
	if err == nil {
		file, err = read(proc)
	}
	if err != nil {
		return file, fmt.Errorf("read /proc of %s: %w", p.Name, err)
	}
	return file, nil
}
