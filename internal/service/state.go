// Package service reports the state of a server process to the programs that supervise it: to
// probes and Prometheus on the monitor port, and to systemd.
//
// The process outlives its node on both ends: it may wait for its name and load its data before
// the node runs, and stay alive after the node was removed.
package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// Node is the part of a running node that a State observes. Package node documents the methods.
type Node interface {
	Status() api.Status
	Probe(context.Context)
	Installing() bool
	WaitsForDisk() bool
	Applied() uint64
	Behind() bool
}

// The limits count checks, not time, so that a pause of the whole process counts once.
const (
	checkInterval   = 500 * time.Millisecond
	blockedChecks   = 30  // without a completed probe, until the node is unhealthy
	stagnantChecks  = 120 // without an applied entry, until a node that is behind has stopped catching up
	blockedDuration = blockedChecks * checkInterval
)

var (
	errLoading   = errors.New("this node is loading its data")
	errResolving = errors.New("this node waits for its --advertise name to resolve")
	errStopping  = errors.New("this node is stopping")
	errBlocked   = errors.New("the expiry loop of this node has been blocked for " + blockedDuration.String() + ": restart it")
)

// State is what a server process is doing. It is safe for concurrent use.
type State struct {
	mu       sync.Mutex // never held during a call of node
	node     Node       // nil unless it runs
	idle     error      // why no node runs
	excluded bool
	blocked  int // checks since the last completed probe
	stagnant int // checks since the node last applied an entry
}

// NewState returns the state of a process that loads its data.
func NewState() *State { return &State{idle: errLoading} }

func (s *State) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// SetResolved records whether the advertised name resolves. Loading begins when it does.
func (s *State) SetResolved(resolved bool) {
	s.update(func() {
		if s.idle = errResolving; resolved {
			s.idle = errLoading
		}
	})
}

// Exclude records that the node was removed or fenced, and that the process stays alive.
func (s *State) Exclude(reason error) {
	s.update(func() { s.idle, s.excluded = reason, true })
}

// Excluded reports whether Exclude was called.
func (s *State) Excluded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.excluded
}

// Observe reports on a running node until ctx ends.
func (s *State) Observe(ctx context.Context, n Node) {
	s.update(func() { s.node = n })
	defer s.update(func() { s.node, s.idle = nil, errStopping })
	go s.probe(ctx, n) // not awaited, because a deadlocked node never returns from Probe
	for backoff.AwaitTick(ctx, checkInterval) {
		excused := n.Installing() || n.WaitsForDisk()
		s.update(func() {
			s.blocked++
			s.stagnant++
			if excused {
				s.blocked, s.stagnant = 0, 0
			}
		})
	}
}

// probe resets the counts of Observe whenever the node shows progress.
func (s *State) probe(ctx context.Context, n Node) {
	var before uint64
	for ok := true; ok; ok = backoff.AwaitTick(ctx, checkInterval) {
		n.Probe(ctx)
		applied := n.Applied()
		s.update(func() {
			s.blocked = 0
			if applied != before {
				s.stagnant = 0
			}
		})
		before = applied
	}
}

// Report is a State at one moment.
type Report struct {
	Unhealthy error // why the process needs a restart; never caused by other nodes
	Unready   error // why it should get no requests
	HasLeader bool
	Running   bool // a node runs
	Working   bool // it is unready, and gets closer to readiness by loading or catching up
	Excluded  bool
}

// Report returns the current state. A call may block for good if the node has deadlocked and
// that is not detected yet.
func (s *State) Report() Report {
	s.mu.Lock()
	n, idle, excluded, blocked, stagnant := s.node, s.idle, s.excluded, s.blocked, s.stagnant
	s.mu.Unlock()
	switch {
	case n == nil:
		return Report{Unready: idle, Working: errors.Is(idle, errLoading), Excluded: excluded}
	case blocked >= blockedChecks:
		return Report{Unhealthy: errBlocked, Unready: errBlocked, Running: true}
	}
	status := n.Status()
	return Report{
		Unhealthy: status.Stuck, Unready: status.Ready, HasLeader: status.Leader != "", Running: true,
		Working: status.Ready != nil && (n.Installing() || n.Behind() && stagnant < stagnantChecks),
	}
}
