package callback

import (
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

const (
	// maxPanicFrames is how much of a goroutine's stack CurrentPanic reads.
	maxPanicFrames = 256
	// valueMark precedes the value of a panic in the text of its error.
	valueMark = ", with the panic value: "
)

// PanicError is the error of a function that panicked.
type PanicError struct {
	site  string
	value any
	stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprint(e.site, valueMark, e.value) }

// WithoutPanicValue cuts the text of an error where the value of a PanicError begins.
func WithoutPanicValue(text string) string {
	text, _, _ = strings.Cut(text, valueMark)
	return text
}

// CurrentPanic describes the panic whose deferred calls this goroutine is running, as in "panic in
// main.load (main.go:42)". It names the innermost function of the program's own module, or else the
// innermost one. It reads the stack, because recover would change the crash and its trace.
//
// It returns "" if there is no panic, or if recovers is true for a function that the panic will reach.
func CurrentPanic(recovers func(function string) bool) string {
	var (
		stack     [maxPanicFrames]uintptr
		frames    = runtime.CallersFrames(slices.Clone(stack[:runtime.Callers(2, stack[:])])) // keeps the array off the heap
		panicking bool
		site      runtime.Frame
	)
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()

		switch {
		case f.Function == "runtime.gopanic":
			panicking = true
			site = runtime.Frame{} // of nested panics, the outermost came first
		case !panicking, strings.HasPrefix(f.Function, "runtime."), strings.HasPrefix(f.Function, "internal/runtime/"):
		case recovers(f.Function):
			return ""
		case site.Function == "", isOwn(f.Function) && !isOwn(site.Function):
			site = f
		}
	}

	if site.Function == "" {
		return ""
	}
	return fmt.Sprintf("panic in %s (%s:%d)", path.Base(site.Function), path.Base(site.File), site.Line)
}

// isOwn reports whether a function belongs to the program, and not to a dependency or the standard library.
func isOwn(function string) bool {
	if strings.HasPrefix(function, "main.") {
		return true
	}

	rest, ok := strings.CutPrefix(function, mainModule())
	return ok && (strings.HasPrefix(rest, ".") || strings.HasPrefix(rest, "/"))
}

var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Path
	}
	return ""
})
