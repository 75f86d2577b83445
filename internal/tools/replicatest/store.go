// Package replicatest has a real replica without Raft, for the tests of the code that reads one.
// A command is applied at once, and no lease expires unless the test applies that too.
package replicatest

import (
	"context"
	"sync"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Store is the replica of the node n1. Its methods are safe for concurrent use.
type Store struct {
	// Mu guards the fields below and the contents of Replica. The functions run with it held.
	Mu      sync.RWMutex
	Replica *registry.Replica
	Term    uint64                  // of the next entry; 1 by default
	Wall    int64                   // of the next entry, in Unix milliseconds
	Clock   func() time.Time        // if set, replaces Wall
	Mono    func() time.Duration    // the process clock; always 0 by default
	Applied func(*registry.Outcome) // if set, is called after each entry
}

// New returns a store with an empty replica at the latest rules level, on a day in 2026.
func New() *Store {
	s := &Store{Replica: registry.NewReplica("n1"), Term: 1, Wall: 1_795_000_000_000, Mono: func() time.Duration { return 0 }}
	s.ApplyLocked(registry.Entry{Commands: []registry.Command{&registry.SetRules{Level: core.LatestRules}}})
	return s
}

// Apply applies commands in one entry.
func (s *Store) Apply(commands ...registry.Command) registry.Outcome {
	return s.Advance(0, commands...)
}

// Advance is Apply after so many milliseconds of Wall and of cluster time.
func (s *Store) Advance(ms int64, commands ...registry.Command) registry.Outcome {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.Wall += ms; s.Clock != nil {
		s.Wall = s.Clock().UnixMilli()
	}
	return s.ApplyLocked(registry.Entry{Wall: s.Wall, Advance: uint32(ms), Commands: commands})
}

// ApplyLocked applies an entry with the times that it has. The caller holds Mu.
func (s *Store) ApplyLocked(e registry.Entry) registry.Outcome {
	e.Proposer = "n1"
	out := s.Replica.Apply(registry.Position{Index: s.Replica.Index() + 1, Term: s.Term}, &e, s.Mono())
	if s.Applied != nil {
		s.Applied(&out)
	}
	return out
}

// View calls f with the replica and the process clock.
func (s *Store) View(f func(*registry.Replica, time.Duration)) {
	s.Mu.RLock()
	defer s.Mu.RUnlock()
	f(s.Replica, s.Mono())
}

// Revision returns the revision of the replica.
func (s *Store) Revision() uint64 {
	s.Mu.RLock()
	defer s.Mu.RUnlock()
	return s.Replica.Revision()
}

// Commit applies one command, for code that would propose it. It never fails.
func (s *Store) Commit(_ context.Context, c registry.Command) (registry.Result, error) {
	return s.Apply(c).Results[0], nil
}
