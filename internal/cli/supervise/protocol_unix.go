//go:build unix

package supervise

import (
	"encoding/json"
	"errors"
	"io"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// setup is the holder's first message to the watchdog. Orders follow it.
type setup struct {
	Expiry                 time.Duration // as in order
	StopMargin, KillMargin time.Duration
	Linger                 time.Duration
	Job                    int  // the holder's process group
	Foreground             bool // give the terminal to the command, if Job has it
}

// order is a message from the holder to the watchdog.
type order struct {
	// Expiry is the earliest time at which the lease can expire, as a reading of now. It is
	// absolute, so that a delayed order extends nothing.
	Expiry time.Duration  `json:",omitempty"`
	Signal syscall.Signal `json:",omitempty"` // send this to the group
	Stop   bool           `json:",omitempty"`
}

// report is a message from the watchdog to the holder. One of its fields is set.
type report struct {
	Started   int            `json:",omitempty"` // the pid of the command, and so the id of its group
	Suspended syscall.Signal `json:",omitempty"`
	Lingering bool           `json:",omitempty"`
	Ended     *outcome       `json:",omitempty"`
}

// outcome is the watchdog's last report.
type outcome struct {
	TooLate     bool
	StartErrno  syscall.Errno
	Status      syscall.WaitStatus
	Stopped     bool
	CutShort    bool
	Survivors   bool
	HadTerminal bool
}

// receive delivers the messages of a stream, and closes the channel at its end.
func receive[T any](d *json.Decoder) <-chan T {
	messages := make(chan T)
	go func() {
		defer close(messages)
		for {
			var m T
			if d.Decode(&m) != nil {
				return
			}
			messages <- m
		}
	}()
	return messages
}

// send ignores errors, because the receiving goroutine notices when the other side is gone.
// Concurrent calls on one *os.File do not mix their messages.
func send(w io.Writer, message any) { _ = json.NewEncoder(w).Encode(message) }

// now reads a monotonic clock that all processes share.
func now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(clockID, &ts); err != nil {
		panic(err) // the clock exists on every system that Go supports
	}
	return time.Duration(ts.Nano())
}

const (
	// groupPoll is how often a process group is checked for members while it is ending.
	groupPoll = 10 * time.Millisecond
	// survivorTimeout is how long to wait for a group after SIGKILL. What remains is a zombie
	// whose parent has left the group, hangs in the kernel, or belongs to another user.
	survivorTimeout = 5 * time.Second
)

// isEmpty reports whether a process group has no members, not even zombies.
func isEmpty(group int) bool { return errors.Is(syscall.Kill(-group, 0), syscall.ESRCH) }
