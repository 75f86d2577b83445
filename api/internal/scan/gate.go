// Package scan runs reads that visit much of the replica, such as a search, without delaying
// renewals.
package scan

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	// MaxScans is how many scans a Gate admits at once. It bounds their memory.
	MaxScans = 16
	// reserved is how many of these places are for clients without a running scan.
	reserved = 4
)

// Client is the sender of a request.
type Client struct {
	Token   string // id; "" for none
	Address netip.Addr
}

// View calls f with the replica, which is locked meanwhile.
type View func(f func(r *registry.Replica, mono time.Duration))

// Gate admits scans, and lets them take turns step by step. So together they use at most half of
// the CPUs, and a short scan does not wait for the end of a long one.
type Gate struct {
	turns chan struct{}

	mu      sync.Mutex // guards running
	running []Client   // one for each scan
}

// NewGate returns a gate without scans.
func NewGate() *Gate {
	return &Gate{turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// Run calls f with a new scan, or returns backend.ErrOverloaded at once. If ctx ends, the steps of
// the scan are skipped, and Run returns the error of ctx: what f has computed is incomplete then.
// If a snapshot replaces the replica meanwhile, Run calls f again, which must start over.
func (g *Gate) Run(ctx context.Context, who Client, view View, f func(*Scan)) error {
	if err := g.admit(who); err != nil {
		return err
	}
	defer g.release(who)
	for {
		s := &Scan{turns: g.turns, view: view, done: ctx.Done()}
		if f(s); !s.replaced || ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (g *Gate) admit(who Client) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n := len(g.running); n == MaxScans || n >= MaxScans-reserved && slices.Contains(g.running, who) {
		return fmt.Errorf("%w: this node is busy with %d searches and lists of instances or events; try again, or use another node", backend.ErrOverloaded, n)
	}
	g.running = append(g.running, who)
	return nil
}

func (g *Gate) release(who Client) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.running, who)
	g.running = slices.Delete(g.running, i, i+1)
}

// Scan is one admitted read.
type Scan struct {
	turns chan struct{}
	view  View
	done  <-chan struct{}

	replica  *registry.Replica // of the last view; only to be compared
	replaced bool              // positions in one replica mean nothing in another
}

// Do waits for a turn and calls work. It returns false instead if the scan was cancelled.
func (s *Scan) Do(work func()) bool {
	select {
	case <-s.done:
		return false
	default:
	}
	select {
	case <-s.done:
		return false
	case s.turns <- struct{}{}:
	}
	defer func() { <-s.turns }()
	work()
	runtime.Gosched() // renewals go first
	return true
}

// Repeat calls step in one view after another, until it returns false.
func (s *Scan) Repeat(step func(r *registry.Replica, mono time.Duration) (more bool)) {
	Each(s, func(r *registry.Replica, mono time.Duration, _ []struct{}) ([]struct{}, bool) {
		return nil, step(r, mono)
	}, nil)
}

// Each is Repeat for a step that appends items to found. It visits them outside of the views.
func Each[T any](s *Scan, step func(r *registry.Replica, mono time.Duration, found []T) (_ []T, more bool), visit func(*T)) {
	var found []T
	more := true
	read := func(r *registry.Replica, mono time.Duration) {
		s.replica, s.replaced = r, s.replaced || s.replica != nil && s.replica != r
		found, more = step(r, mono, found[:0])
	}
	work := func() {
		s.view(read)
		for i := range found {
			visit(&found[i])
		}
	}
	for more && !s.replaced && s.Do(work) {
	}
}

// EachID visits the ids of a new scan.
func (s *Scan) EachID(ids *query.IDScan, visit func(*query.Brief)) {
	Each(s, func(r *registry.Replica, _ time.Duration, found []query.Brief) ([]query.Brief, bool) {
		return r.Query().ScanIDs(ids, found)
	}, visit)
}
