// Package notify wakes goroutines through channels, without ever blocking the sender.
package notify

// Wake leaves a token in ch, which must have a buffer. If the buffer is full, the receiver is
// about to wake anyway.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Latest sends v on ch, which must have a buffer. If the buffer is full, it drops the oldest
// value first, and reports that. A channel must have only one sender at a time.
func Latest[T any](ch chan T, v T) (dropped bool) {
	for {
		select {
		case ch <- v:
			return dropped
		default:
		}
		select {
		case <-ch:
			dropped = true
		default:
		}
	}
}

// Closed reports whether ch, on which nothing is ever sent, is closed.
func Closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// Signal wakes all goroutines that wait for the next change of some state. The lock of that
// state must guard the Signal, too. The zero value is ready, and allocates only for waiters.
type Signal struct{ next chan struct{} }

// Next returns a channel that the next Broadcast closes.
func (s *Signal) Next() <-chan struct{} {
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Broadcast wakes the current waiters.
func (s *Signal) Broadcast() {
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}
