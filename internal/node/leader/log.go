package leader

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Log is the leader's sink: each batch becomes one entry of the Raft log,
// stamped with the wall clock and with the lease clock's advance since the
// entry before it.
type Log struct {
	node  string
	store *raftstore.Store

	mu   sync.Mutex // orders stamps as the log orders entries
	last expiry.LeaseTime
}

// NewLog returns the sink for one term of a node.
func NewLog(node string, store *raftstore.Store) *Log {
	l := &Log{node: node, store: store}
	l.last = l.leaseClock()
	return l
}

func (l *Log) leaseClock() (now expiry.LeaseTime) {
	l.store.View(func(r *registry.Replica, mono time.Duration) { now = r.Expiry().Clock(mono) })
	return now
}

// Send proposes a batch and calls done when it is applied here, or has failed.
func (l *Log) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	l.store.SetThrifty(b.Routine)
	proposal := l.proposeCommands(b.Commands)
	go func() {
		outcome, err := proposal.Wait()
		if err != nil {
			done(nil, collector.Commit{}, toCollectorError(err))
			return
		}
		done(outcome.Results, collector.Commit{Index: outcome.Index, Revision: outcome.Revision}, nil)
	}()
}

func (l *Log) proposeCommands(commands []registry.Command) *raftstore.Proposal {
	now := l.leaseClock()
	l.mu.Lock()
	defer l.mu.Unlock()
	e := registry.Entry{Wall: time.Now().UnixMilli(), Proposer: l.node, Commands: commands}
	if now > l.last {
		e.Advance = uint32(min(now-l.last, 1<<31))
		l.last = now
	}
	return l.store.Propose(e.Append(nil))
}

// toCollectorError maps errors of the store to those of the collector. ErrNotSent says
// that the batch was not proposed, so that it may be sent to the next leader.
func toCollectorError(err error) error {
	if errors.Is(err, raftstore.ErrNotLeader) {
		return fmt.Errorf("%w: %w", collector.ErrNotSent, err)
	}
	return fmt.Errorf("%w: %w", collector.ErrNoLeader, err)
}
