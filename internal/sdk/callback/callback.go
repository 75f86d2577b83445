// Package callback calls functions of the SDK's user, so that a panic or runtime.Goexit in them
// becomes an error instead of ending the program or a goroutine of the SDK.
package callback

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
)

// ErrGoexit is the error of a function that called runtime.Goexit.
var ErrGoexit = errors.New("it ended its goroutine with runtime.Goexit, as t.Fatal does")

// Run is Isolate for a callback with a name. It logs a panic or a Goexit.
func Run(log *slog.Logger, name string, f func() error) error {
	err := Isolate(f)
	if p, ok := err.(*PanicError); ok {
		log.Error("a callback panicked", "callback", name, "panic", p.value, "stack", string(p.stack))
		return fmt.Errorf("%s: %s", name, p.Error())
	}
	if err == ErrGoexit {
		log.Error("a callback ended its goroutine with runtime.Goexit, as t.Fatal does", "callback", name)
		return fmt.Errorf("%s: %w", name, err)
	}
	return err
}

// Notify is Run for a callback that returns nothing. f may be nil.
func Notify[T any](log *slog.Logger, name string, f func(T), arg T) {
	if f != nil {
		_ = Run(log, name, func() error { f(arg); return nil })
	}
}

// Isolate calls f and waits for it. It returns the error of f, a *PanicError or ErrGoexit. f gets
// a goroutine of its own, because nothing can stop a Goexit.
func Isolate(f func() error) (err error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer func() {
			if v := recover(); v != nil {
				site := CurrentPanic(func(string) bool { return false })
				err = &PanicError{site: site, value: v, stack: debug.Stack()}
			}
		}()
		err = ErrGoexit // stays if f does not return
		err = f()
	}()
	<-ended
	return err
}
