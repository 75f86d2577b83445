// Package scan runs reads that visit much of the replica, such as a search, without delaying
// renewals, and picks one page of what they find.
package scan

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/registry"
)

// MaxScans is how many scans a Gate admits at once. It bounds their memory.
const MaxScans = 16

// View calls f with the replica, which is locked meanwhile.
type View func(f func(r *registry.Replica, mono time.Duration))

// Gate admits scans, and lets them take turns step by step. So together they use at most half of
// the CPUs, and a short scan does not wait for the end of a long one.
type Gate struct {
	admitted chan struct{}
	turns    chan struct{}
}

// NewGate returns a gate without scans.
func NewGate() *Gate {
	return &Gate{admitted: make(chan struct{}, MaxScans), turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// Run calls f with a new scan, or returns backend.ErrOverloaded at once. If ctx ends, the steps of
// the scan are skipped, and Run returns the error of ctx: what f has computed is incomplete then.
func (g *Gate) Run(ctx context.Context, view View, f func(*Scan)) error {
	select {
	case g.admitted <- struct{}{}:
		defer func() { <-g.admitted }()
	default:
		return fmt.Errorf("%w: this node is busy with %d searches and lists of instances or events; try again, or ask another node", backend.ErrOverloaded, MaxScans)
	}
	f(&Scan{turns: g.turns, view: view, done: ctx.Done()})
	return ctx.Err()
}

// Scan is one admitted read.
type Scan struct {
	turns chan struct{}
	view  View
	done  <-chan struct{}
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
	read := func(r *registry.Replica, mono time.Duration) { found, more = step(r, mono, found[:0]) }
	work := func() {
		s.view(read)
		for i := range found {
			visit(&found[i])
		}
	}
	for more && s.Do(work) {
	}
}

// EachID visits the ids of a new scan.
func (s *Scan) EachID(ids *registry.IDScan, visit func(*registry.Brief)) {
	Each(s, func(r *registry.Replica, _ time.Duration, found []registry.Brief) ([]registry.Brief, bool) {
		return r.ScanIDs(ids, found)
	}, visit)
}
