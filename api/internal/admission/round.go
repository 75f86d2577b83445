package admission

import (
	"os"
	"runtime"
)

// awaitRound returns after the delay that a message from another node would have now. Such a message
// waits twice: in the network poller behind the other sockets with input, and then in a run queue.
func awaitRound() {
	if awaitPoller() != nil { // no descriptor is free, or the system cannot poll a pipe
		runtime.Gosched()
	}
}

// awaitPoller lets the network poller wake the caller.
func awaitPoller() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	defer w.Close()
	raw, err := r.SyscallConn()
	if err != nil {
		return err
	}
	// Closing the other end makes r readable. Read forgets earlier readiness before it calls the
	// function, and waits for the poller when that returns false.
	return raw.Read(func(uintptr) (done bool) { return w.Close() != nil })
}
