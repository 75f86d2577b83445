package replication

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// syncedLog is a log whose entries are all on disk.
type syncedLog struct {
	Log
	last atomic.Uint64
}

func (l *syncedLog) Bounds() (first, last uint64) { return 1, l.last.Load() }

func (l *syncedLog) LimitToSynced(index uint64) uint64 { return index }

// votersOnly is the elector of a cluster in which every server votes.
type votersOnly struct{ Elector }

func (votersOnly) HoldForNonvoter(raft.ServerID, *raft.AppendEntriesRequest) error { return nil }

// sentPipeline records what was sent, and when.
type sentPipeline struct {
	raft.AppendPipeline
	sent []time.Time
}

func (p *sentPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sent = append(p.sent, time.Now())
	return nil, nil
}

// TestOnlyNewsIsSentAtOnce: entries and a new commit index are sent at once. A repeated
// commit index waits for news or for repeatAfter, and a change of the configuration
// waits until Raft has finished with it.
func TestOnlyNewsIsSentAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, to, log := new(Progress), new(sentPipeline), new(syncedLog)
		p := &quietPipeline{AppendPipeline: to, Config: Config{Log: log, Elector: votersOnly{}, Progress: n}}
		send := func(commit uint64, want time.Duration, entries ...*raft.Log) {
			t.Helper()
			began := time.Now()
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: commit, Entries: entries}, nil); err != nil {
				t.Fatal(err)
			}
			if took := to.sent[len(to.sent)-1].Sub(began); took != want {
				t.Errorf("commit %d, %d entries: sent after %v, want %v", commit, len(entries), took, want)
			}
		}
		command, change := &raft.Log{Type: raft.LogCommand}, &raft.Log{Type: raft.LogConfiguration}
		send(7, 0)
		send(7, idleRepeat)
		n.Hurry()
		send(7, repeatAfter)
		send(7, 0, command)
		send(7, raftfix.ConfigChangeDelay, command, change)
		send(8, 0)
		n.Notify() // a signal that no goroutine waited for
		time.AfterFunc(10*time.Millisecond, n.Notify)
		send(8, 10*time.Millisecond)
		send(8, repeatAfter)
		began := time.Now()
		time.AfterFunc(time.Millisecond, func() { log.last.Add(1); n.Notify() })
		for range 2 { // new entries replace a repetition, whether they come during its wait or before
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: 8}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); len(to.sent) != 8 || took != time.Millisecond {
			t.Errorf("%d were sent, and the last two took %v", len(to.sent), took)
		}
	})
}

// TestPreVotesGoThrough: Raft checks by a type assertion whether a transport supports
// pre-votes.
func TestPreVotesGoThrough(t *testing.T) {
	_, memory := raft.NewInmemTransport("a")
	if _, ok := NewTransport(memory, Config{}).(raft.WithPreVote); !ok {
		t.Error("a transport with pre-votes has lost them")
	}
	type bare struct{ raft.Transport }
	if _, ok := NewTransport(bare{memory}, Config{}).(raft.WithPreVote); ok {
		t.Error("a transport without pre-votes has got them")
	}
}
