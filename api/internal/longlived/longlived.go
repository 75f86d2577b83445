// Package longlived counts and closes work that outlives a short request: watches,
// sessions, and the connections of loops.
package longlived

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
)

// Pool keeps track of work that goes on after its HTTP handler, or that waits long
// in it: watches, sessions, or connections of loops. It limits how many are open, and
// closes them with the server.
type Pool struct {
	kind    string // plural noun for error messages
	maxOpen int
	// WakeReaders makes reads fail at once when all are to close. It is for connections
	// that may close whenever they wait for the next request.
	WakeReaders bool
	Done        chan struct{} // closed when all are to close
	// LastWriteTimeout is how long a write in progress may still take when all are to
	// close; with 0 it keeps its deadline.
	LastWriteTimeout time.Duration
	// PerOwner limits the places of one owner's tickets.
	PerOwner tenancy.OwnerLimit

	mu      sync.Mutex // guards the fields below
	open    int
	closing bool
	forced  bool                     // connections were closed without waiting
	conns   map[net.Conn]func(error) // hijacked connections in use, with their onClosing or nil
	running sync.WaitGroup
}

// NewPool returns a pool of maxOpen places. kind is a plural noun for error messages.
func NewPool(kind string, maxOpen int) *Pool {
	return &Pool{kind: kind, maxOpen: maxOpen, Done: make(chan struct{}), conns: make(map[net.Conn]func(error))}
}

// Shared describes the pool for the ledger of tenants.
func (p *Pool) Shared() tenancy.Pool {
	return tenancy.Pool{Name: p.kind, Size: int64(p.maxOpen), PerOwner: p.PerOwner}
}

// Enter takes one of the places until Leave. It returns ErrOverloaded if
// no place is free or the server closes.
func (p *Pool) Enter() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing {
		return backend.ErrShuttingDown
	}
	if p.open >= p.maxOpen {
		return fmt.Errorf("%w: this node has %d %s open, which is its limit", backend.ErrOverloaded, p.open, p.kind)
	}
	p.open++
	p.running.Add(1)
	return nil
}

// Leave frees the place that Enter took.
func (p *Pool) Leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	p.running.Done()
}

// TrackConn adds a connection, which CloseConn or UntrackConn removes.
func (p *Pool) TrackConn(c net.Conn) { p.TrackConnFunc(c, nil) }

// TrackConnFunc is TrackConn for a connection with no goroutine that waits for Done. When all are
// to close, the pool calls onClosing with backend.ErrShuttingDown or the error of Dismiss. It must not block.
func (p *Pool) TrackConnFunc(c net.Conn, onClosing func(why error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[c] = onClosing
	if p.closing && onClosing != nil {
		onClosing(backend.ErrShuttingDown)
	}
	if p.forced {
		conns.Abort(c)
	}
}

// CloseConn removes and closes a connection.
func (p *Pool) CloseConn(c net.Conn) {
	p.UntrackConn(c)
	c.Close() // an error changes nothing: the client knows where to go on
}

// UntrackConn removes a connection that its caller goes on to use.
func (p *Pool) UntrackConn(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

// forcedCloseTimeout is how long to wait for goroutines whose connections were closed.
// One that reads a message from a hanging disk may never return, and must not keep the
// node from stopping.
const forcedCloseTimeout = 2 * time.Second

// Close asks all to close and waits for them. If ctx ends first, it closes their
// connections, waits for forcedCloseTimeout at most and returns the error of ctx.
func (p *Pool) Close(ctx context.Context) error {
	p.BeginClose()
	ended := make(chan struct{})
	go func() {
		p.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
	}
	p.closeConns()
	timer := time.NewTimer(forcedCloseTimeout)
	defer timer.Stop()
	select {
	case <-ended:
		return ctx.Err()
	case <-timer.C:
		return fmt.Errorf("%s are still open (is a disk hanging?): %w", p.kind, ctx.Err())
	}
}

// BeginClose asks all to close, and does not wait.
func (p *Pool) BeginClose() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing {
		return
	}
	p.closing = true
	close(p.Done)
	for c, onClosing := range p.conns {
		if p.LastWriteTimeout > 0 {
			_ = c.SetWriteDeadline(time.Now().Add(p.LastWriteTimeout)) // fails only if the connection is broken
		}
		if p.WakeReaders {
			_ = c.SetReadDeadline(time.Now())
		}
		if onClosing != nil {
			onClosing(backend.ErrShuttingDown)
		}
	}
}

// Dismiss asks the connections that have an onClosing to close. The pool stays open.
func (p *Pool) Dismiss(why error) {
	p.mu.Lock()
	tracked := slices.Collect(maps.Values(p.conns))
	p.mu.Unlock()

	for _, onClosing := range tracked {
		if onClosing != nil {
			onClosing(why)
		}
	}
}

// closeConns closes all connections, which ends the goroutines that read or write them.
func (p *Pool) closeConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forced = true
	for c := range p.conns {
		conns.Abort(c)
	}
}

// WatchQuota limits the watches of each namespace on this node.
type WatchQuota struct {
	Limit int // 0 for none

	mu   sync.Mutex     // guards open
	open map[string]int // by namespace, without those that have none
}

// Enter takes one of the places of a namespace until Leave.
func (q *WatchQuota) Enter(ns string) error {
	if q.Limit == 0 {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[ns] >= q.Limit {
		return wire.NewProblem(wire.CodeQuotaExceeded,
			fmt.Sprintf("namespace %q has %d watches open on this node: close some, or raise namespace-watches", ns, q.Limit))
	}
	if q.open == nil {
		q.open = make(map[string]int)
	}
	q.open[ns]++
	return nil
}

// Leave frees the place that Enter took.
func (q *WatchQuota) Leave(ns string) {
	if q.Limit == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[ns]--; q.open[ns] == 0 {
		delete(q.open, ns)
	}
}
