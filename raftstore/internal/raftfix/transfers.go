package raftfix

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ErrAsked is returned for a server that was asked earlier in the same term to take over.
var ErrAsked = errors.New("this server was asked to take over earlier in this term, and did not")

// Transfers transfers the leadership, and asks no voter twice in one term. The zero value is ready.
//
// Raft passes the request to bring the voter up to date to the goroutine that replicates to it. If
// that goroutine has not accepted an earlier request, Raft waits without end, and the leader refuses
// all entries until then, even after it was elected again (hashicorp/raft#696).
type Transfers struct {
	mu    sync.Mutex // guards the fields below
	term  uint64
	asked map[raft.ServerID]bool // in term
}

// Run transfers the leadership to a voter. timeout is Raft's election timeout, and stopped is closed
// when Raft has stopped.
func (t *Transfers) Run(r *raft.Raft, id raft.ServerID, addr raft.ServerAddress, timeout time.Duration, stopped chan struct{}) error {
	if !t.add(id, r.CurrentTerm()) {
		return fmt.Errorf("transfer leadership to %s: %w", id, ErrAsked)
	}
	err := AfterTransfer(timeout, func() error {
		return Await("transfer leadership to "+string(id), r.LeadershipTransferToServer(id, addr), stopped)
	})
	switch {
	case err == nil:
	case WasNeverStarted(err):
		t.remove(id)
	default:
		t.add(id, r.CurrentTerm()) // if an election came in between, Raft may have asked in the later term
	}
	return err
}

// AfterTransfer repeats a request until Raft has finished the previous transfer. Raft reports the
// result of a transfer first, and refuses requests until its own to the voter has returned.
func AfterTransfer(timeout time.Duration, request func() error) error {
	deadline := time.Now().Add(2 * timeout) // Raft waits this long for one transfer
	for {
		err := request()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Asked reports whether Run would return ErrAsked in a term.
func (t *Transfers) Asked(id raft.ServerID, term uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return term == t.term && t.asked[id]
}

// add remembers a server. It returns false if the server was asked before in that term.
func (t *Transfers) add(id raft.ServerID, term uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if term != t.term {
		t.term, t.asked = term, make(map[raft.ServerID]bool)
	}
	if t.asked[id] {
		return false
	}
	t.asked[id] = true
	return true
}

func (t *Transfers) remove(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.asked, id)
}
