package raftstore

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/registry"
)

var (
	// ErrNotLeader is returned when an entry was certainly not proposed: it is in no
	// node's log, and never will be.
	ErrNotLeader = errors.New("the entry was not proposed")
	// ErrIndeterminate is returned when the entry may have been committed, or may be
	// committed later.
	ErrIndeterminate = errors.New("the entry may or may not be committed")
	// ErrClosed is returned by the methods of a Store that was closed.
	ErrClosed = raftfix.ErrClosed
)

// Proposal is an entry that was handed to Raft.
type Proposal struct {
	future  raft.ApplyFuture
	done    chan struct{}
	outcome registry.Outcome
	err     error
}

// Wait waits until this node has applied the entry, and returns its outcome. The entry
// is then on the disks of a majority. The error wraps ErrNotLeader or ErrIndeterminate,
// and the cause.
func (p *Proposal) Wait() (registry.Outcome, error) {
	<-p.done
	return p.outcome, p.err
}

// Done returns a channel that is closed when Wait can return at once.
func (p *Proposal) Done() <-chan struct{} { return p.done }

// awaitResult waits for Raft's answer and stores it in the proposal.
func (p *Proposal) awaitResult(stopped chan struct{}) {
	defer close(p.done)
	if err := raftfix.Result(p.future, stopped); err != nil {
		p.err = classifyProposalError(err)
		return
	}
	switch r := p.future.Response().(type) {
	case *registry.Outcome:
		p.outcome = *r
	case *RefusedError:
		p.err = r
	case error:
		p.err = fmt.Errorf("%w: %w", ErrIndeterminate, r)
	}
}

// classifyProposalError wraps an error of hashicorp/raft 1.8 in ErrNotLeader or
// ErrIndeterminate.
//
// ErrNotLeader stands for the errors that Raft returns before it hands an entry to its
// log: this node does not lead or has just been removed, the leadership is being
// transferred, or Raft.ApplyLog could not queue the entry.
//
// All other errors may come after the entry was stored: ErrLeadershipLost,
// ErrAbortedByRestore and errors of the log store. ErrRaftShutdown belongs to them,
// because Raft also returns it for an entry that was committed and not yet applied.
func classifyProposalError(err error) error {
	if raftfix.WasNeverStarted(err) {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return fmt.Errorf("%w: %w", ErrIndeterminate, err)
}

// proposals counts the pending proposals, so that Transfer and Close can wait for them.
// Raft never answers a proposal that it has not accepted when it stops.
type proposals struct {
	mu       sync.Mutex
	count    int
	refusals []error // one for each pause in force
}

// begin counts one more proposal, or returns the cause of the latest pause.
func (p *proposals) begin() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.refusals); n > 0 {
		return p.refusals[n-1]
	}
	p.count++
	return nil
}

// hasPending says whether any proposal is pending. If none is, then an entry that is
// applied now has no caller on this node that waits for its result.
func (p *proposals) hasPending() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count > 0
}

func (p *proposals) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count--
}

// pause refuses new proposals with cause until resume.
func (p *proposals) pause(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusals = append(p.refusals, cause)
}

// resume ends the oldest pause.
func (p *proposals) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusals = p.refusals[1:]
}
