package server

import (
	"context"
	"runtime"
	"syscall"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// monitorSleep must be less than 10 ms. After that time the monitor thread takes
// the processor away from a goroutine in a system call, and then polls at its
// highest rate again.
const monitorSleep = 9 * time.Millisecond

// A process is busy from when it uses busyCPU within busyCheckEvery, until it uses less than idleCPU
// in a second. Below that, slowSchedulerMonitor would save less than its own wake-ups cost.
const (
	busyCheckEvery = 100 * time.Millisecond
	busyCPU        = 15 * time.Millisecond
	idleCPU        = 50 * time.Millisecond
)

// slowSchedulerMonitor makes the monitor thread of the Go runtime poll less often, until ctx is done.
// While the process is busy it keeps one of the scheduler's processors in a system call,
// and raises GOMAXPROCS by one to make up for it.
//
// The monitor sleeps while no processor is in use. The next system call wakes it,
// and it then polls every 20 µs (golang/go#18236). In a node that gets a thousand
// requests a second this happens a thousand times a second. While a processor is
// always in use, the monitor polls only every 10 ms.
// docs/internals/decisions/0031-a-slower-scheduler-monitor.md says how much CPU time that saves.
//
// GOMAXPROCS holds for the whole process, so only a process that runs a node
// calls this. If the process may use fewer processors than the machine has, by
// GOMAXPROCS or by a quota, the function does nothing: with one processor more
// the quota would be used up sooner, and the node would be paused.
func slowSchedulerMonitor(ctx context.Context) {
	if runtime.GOMAXPROCS(0) < runtime.NumCPU() {
		return
	}
	for before := cpuTime(); backoff.AwaitTick(ctx, busyCheckEvery); before = cpuTime() {
		if cpuTime()-before >= busyCPU {
			holdProcessor(ctx)
		}
	}
}

// holdProcessor returns when ctx is done, or the process is no longer busy.
func holdProcessor(ctx context.Context) {
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)
	defer func() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) - 1) }()
	for busy := true; busy && ctx.Err() == nil; {
		before := cpuTime()
		for n := time.Second / monitorSleep; n > 0 && ctx.Err() == nil; n-- {
			nap := syscall.NsecToTimespec(monitorSleep.Nanoseconds())
			_ = syscall.Nanosleep(&nap, nil) // a signal may end it early, which does no harm
			goyield()                        // else the monitor would preempt this goroutine as a long-running one
		}
		busy = cpuTime()-before >= idleCPU
	}
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// goyield is runtime.Gosched, except that it wakes no other thread to look for work. The
// runtime keeps it available to other packages (go.dev/issue/67401).
//
//go:linkname goyield runtime.goyield
func goyield()
