package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/localcluster"
	"golang.org/x/sys/unix"
)

// syncDelayArgument makes this program delay syncs, by the duration that follows it.
const syncDelayArgument = "delay-syncs"

// delaySyncs adds a delay to every sync of this program and of the programs that it starts
// afterwards. They inherit a seccomp filter that reports each sync to a child process, and
// the sync begins when the child responds (seccomp_unotify(2), Linux 5.19). Unlike under a
// tracer, other system calls and signals do not stop a server. After stop, syncs fail.
func delaySyncs(delay time.Duration) (stop func(), err error) {
	listener, err := reportSyncs()
	if err != nil {
		return nil, fmt.Errorf("install a seccomp filter, which needs Linux 5.19: %w", err)
	}
	defer listener.Close()
	cmd := exec.Command(thisProgram, syncDelayArgument, delay.String())
	cmd.ExtraFiles = []*os.File{listener}
	child := &localcluster.Process{Name: syncDelayArgument, LogFile: os.DevNull}
	return child.Kill, child.Start(cmd)
}

// reportSyncs installs the filter in all threads, and returns the file of its reports.
func reportSyncs() (*os.File, error) {
	const isCall = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: isCall, K: unix.SYS_FSYNC, Jt: 2},
		{Code: isCall, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH |
		unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV // or a signal would restart the sync, and its delay
	runtime.LockOSThread() // the filter needs no_new_privs on the same thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp"), nil
}

// syncReport and syncResponse are struct seccomp_notif and struct seccomp_notif_resp.
type (
	syncReport struct {
		id uint64
		_  [72]byte
	}
	syncResponse struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// serveSyncDelay lets each sync begin after the delay, until the process is killed.
func serveSyncDelay(duration string) {
	const listener = 3 // the first of ExtraFiles
	delay, err := time.ParseDuration(duration)
	if err != nil {
		log.Fatal(err)
	}
	runtime.GOMAXPROCS(32) // a goroutine in a system call keeps its P for a while, and would hold up the next one
	for {
		var report syncReport
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&report))); errno {
		case 0:
		case unix.EINTR, unix.ENOENT: // ENOENT: the caller was interrupted or killed
			continue
		default:
			log.Fatal(errno)
		}
		go func() { // one for each thread that waits in a sync
			// time.Sleep can be a millisecond late.
			for left := unix.NsecToTimespec(int64(delay)); errors.Is(unix.Nanosleep(&left, &left), unix.EINTR); {
			}
			response := syncResponse{id: report.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for errno := unix.EINTR; errno == unix.EINTR; { // any other error means that the caller was killed
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
			}
		}()
	}
}

var errEscapes = errors.New("has a file open with O_DSYNC, whose writes escape the sync delay")

// checkNoSyncedFiles fails if a server syncs without calling fsync or fdatasync.
func checkNoSyncedFiles(s server) error {
	for _, p := range s.nodes() {
		if p.PID() == 0 {
			continue // the workload has killed it
		}
		files, err := readProc(p, procfs.Proc.FileDescriptorsInfo)
		if err != nil {
			return err
		}
		for _, f := range files {
			if flags, _ := strconv.ParseUint(f.Flags, 8, 64); flags&unix.O_DSYNC != 0 {
				return fmt.Errorf("%s %w", p.Name, errEscapes)
			}
		}
	}
	return nil
}
