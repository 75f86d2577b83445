package clientsdk

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
)

// maxPanicFrames is how much of a goroutine's stack currentPanic reads.
const maxPanicFrames = 256

// currentPanic describes the panic whose deferred calls this goroutine is running, as in "panic in
// main.load (main.go:42)". It reads the stack, because recover would change the crash and its trace.
//
// It returns "" if there is no panic, or if the panic will most likely not end the program.
func currentPanic() string {
	var (
		stack     [maxPanicFrames]uintptr
		frames    = runtime.CallersFrames(slices.Clone(stack[:runtime.Callers(2, stack[:])])) // keeps the array off the heap
		panicking bool
		site      string
	)
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()

		switch {
		case f.Function == "runtime.gopanic":
			panicking, site = true, "" // of nested panics, the outermost came first
		case !panicking, strings.HasPrefix(f.Function, "runtime."), strings.HasPrefix(f.Function, "internal/runtime/"):
		case callsHandlers(f.Function):
			return ""
		case site == "":
			site = fmt.Sprintf("panic in %s (%s:%d)", path.Base(f.Function), path.Base(f.File), f.Line)
		}
	}
	return site
}

// callsHandlers reports whether a function belongs to a server that survives the panics of its
// handlers: HTTP servers and the SDK recover them, and gRPC servers do so with an interceptor.
func callsHandlers(function string) bool {
	return strings.HasSuffix(function, ".ServeHTTP") ||
		strings.HasPrefix(function, "google.golang.org/grpc.(*Server).") ||
		strings.Contains(function, "/clientsdk/internal/callback.")
}

// panicSince is currentPanic for a lease, given the result of currentPanic at its registration. A
// lease that deferred code has registered, as for a cleanup, has not failed by that panic.
func panicSince(atStart string) string {
	if now := currentPanic(); now != atStart {
		return now
	}
	return ""
}

// notePanic makes the lease end as failed if its caller is panicking. It keeps an earlier reason. A
// lock is exempt: task queues take one for each task, and recover.
func (l *Lease) notePanic() {
	if reason := panicSince(l.panicAtStart); reason != "" && l.lock.name == "" {
		l.failure.CompareAndSwap(nil, &reason)
	}
}
