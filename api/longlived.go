package api

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// longLived keeps track of work that goes on after its HTTP handler, or that waits long
// in it: watches, sessions, or connections of loops. It limits how many are open, and
// closes them with the server.
type longLived struct {
	kind    string // plural noun for error messages
	maxOpen int
	// wakeReaders makes reads fail at once when all are to close. It is for connections
	// that may close whenever they wait for the next request.
	wakeReaders bool
	done        chan struct{} // closed when all are to close
	// lastWriteTimeout is how long a write in progress may still take when all are to
	// close; with 0 it keeps its deadline.
	lastWriteTimeout time.Duration

	mu      sync.Mutex // guards the fields below
	open    int
	closing bool
	forced  bool                  // connections were closed without waiting
	conns   map[net.Conn]struct{} // hijacked connections in use
	running sync.WaitGroup
}

func newLongLived(kind string, maxOpen int) *longLived {
	return &longLived{kind: kind, maxOpen: maxOpen, done: make(chan struct{}), conns: make(map[net.Conn]struct{})}
}

// enter takes one of the places, and leave gives it back. It returns ErrOverloaded if
// no place is free or the server closes.
func (st *longLived) enter() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closing {
		return fmt.Errorf("%w: this node is shutting down", ErrOverloaded)
	}
	if st.open >= st.maxOpen {
		return fmt.Errorf("%w: this node has %d %s open, which is its limit", ErrOverloaded, st.open, st.kind)
	}
	st.open++
	st.running.Add(1)
	return nil
}

func (st *longLived) leave() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.open--
	st.running.Done()
}

// trackConn adds a connection, which closeConn or untrackConn removes.
func (st *longLived) trackConn(c net.Conn) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.conns[c] = struct{}{}
	if st.forced {
		abortConn(c)
	}
}

// closeConn removes and closes a connection.
func (st *longLived) closeConn(c net.Conn) {
	st.untrackConn(c)
	c.Close() // an error changes nothing: the client knows where to go on
}

// untrackConn removes a connection that its caller goes on to use.
func (st *longLived) untrackConn(c net.Conn) {
	st.mu.Lock()
	defer st.mu.Unlock()
	delete(st.conns, c)
}

// forcedCloseTimeout is how long to wait for goroutines whose connections were closed.
// One that reads a message from a hanging disk may never return, and must not keep the
// node from stopping.
const forcedCloseTimeout = 2 * time.Second

// close asks all to close and waits for them. If ctx ends first, it closes their
// connections, waits for forcedCloseTimeout at most and returns the error of ctx.
func (st *longLived) close(ctx context.Context) error {
	st.beginClose()
	ended := make(chan struct{})
	go func() {
		st.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
	}
	st.closeConns()
	timer := time.NewTimer(forcedCloseTimeout)
	defer timer.Stop()
	select {
	case <-ended:
		return ctx.Err()
	case <-timer.C:
		return fmt.Errorf("%s are still open (is a disk hanging?): %w", st.kind, ctx.Err())
	}
}

// beginClose asks all to close, and does not wait.
func (st *longLived) beginClose() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closing {
		return
	}
	st.closing = true
	close(st.done)
	for c := range st.conns {
		if st.lastWriteTimeout > 0 {
			_ = c.SetWriteDeadline(time.Now().Add(st.lastWriteTimeout)) // fails only if the connection is broken
		}
		if st.wakeReaders {
			_ = c.SetReadDeadline(time.Now())
		}
	}
}

// closeConns closes all connections, which ends the goroutines that read or write them.
func (st *longLived) closeConns() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.forced = true
	for c := range st.conns {
		abortConn(c)
	}
}

// watchQuota limits the watches of each namespace on this node.
type watchQuota struct {
	limit int // 0 for none

	mu   sync.Mutex     // guards open
	open map[string]int // by namespace, without those that have none
}

// enter takes one of the places of a namespace, and leave gives it back.
func (q *watchQuota) enter(ns string) error {
	if q.limit == 0 {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[ns] >= q.limit {
		return wire.NewProblem(wire.CodeQuotaExceeded,
			fmt.Sprintf("namespace %q has %d watches open on this node: close some, or raise namespace-watches", ns, q.limit))
	}
	q.open[ns]++
	return nil
}

func (q *watchQuota) leave(ns string) {
	if q.limit == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[ns]--; q.open[ns] == 0 {
		delete(q.open, ns)
	}
}
