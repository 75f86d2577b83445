// Package rawio reads and writes sockets without telling Go's scheduler of the system calls.
//
// Package net makes every socket non-blocking, yet announces each call as one that may block. In an idle
// process that wakes the runtime's monitor thread, which then polls every 20 µs (golang/go#18236). In a
// busy one the monitor hands the caller's processor to another thread. Both cost more than the call.
package rawio
