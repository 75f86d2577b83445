package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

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
		n, to := new(progressSignal), new(sentPipeline)
		p := &quietPipeline{AppendPipeline: to, progress: n, log: new(logStore)}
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
		send(7, repeatAfter)
		send(7, 0, command)
		send(7, raftfix.ConfigChangeDelay, command, change)
		send(8, 0)
		n.notify() // a signal that no goroutine waited for
		time.AfterFunc(10*time.Millisecond, n.notify)
		send(8, 10*time.Millisecond)
		send(8, repeatAfter)
		began := time.Now()
		time.AfterFunc(time.Millisecond, func() { p.log.addJournaled([][]byte{nil}); n.notify() })
		for range 2 { // new entries replace a repetition, whether they come during its wait or before
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: 8}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); len(to.sent) != 7 || took != time.Millisecond {
			t.Errorf("%d were sent, and the last two took %v", len(to.sent), took)
		}
	})
}

// TestPreVotesGoThrough: Raft checks by a type assertion whether a transport supports
// pre-votes.
func TestPreVotesGoThrough(t *testing.T) {
	_, memory := raft.NewInmemTransport("a")
	if _, ok := newQuietTransport(memory, new(Store)).(raft.WithPreVote); !ok {
		t.Error("a transport with pre-votes has lost them")
	}
	type bare struct{ raft.Transport }
	if _, ok := newQuietTransport(bare{memory}, new(Store)).(raft.WithPreVote); ok {
		t.Error("a transport without pre-votes has got them")
	}
}

// TestTheLogIsKeptBehindASnapshotOnItsWay: otherwise a follower behind a slow link
// would get one snapshot after the other.
func TestTheLogIsKeptBehindASnapshotOnItsWay(t *testing.T) {
	log := openDir(t, t.TempDir()).log
	must(t, log.StoreLogs(commands(1, 100)))
	cut := func(high, wantFirst uint64) {
		t.Helper()
		must(t, log.DeleteRange(1, high))
		if first, _ := log.bounds(); first != wantFirst {
			t.Errorf("cut up to %d, the log begins at %d, want %d", high, first, wantFirst)
		}
	}
	_, memory := raft.NewInmemTransport("a")
	_, other := raft.NewInmemTransport("b")
	memory.Connect("b", other)
	transport := newQuietTransport(memory, &Store{log: log})
	refuse := func() {
		rpc := <-other.Consumer()
		rpc.Respond(&raft.InstallSnapshotResponse{}, nil)
	}
	send := func(index uint64) {
		go refuse()
		must(t, transport.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{LastLogIndex: index}, new(raft.InstallSnapshotResponse), nil))
	}
	cut(10, 11)
	send(40)
	cut(60, 40)
	cut(70, 40)
	pipeline, err := transport.AppendEntriesPipeline("b", "b") // the follower has caught up
	must(t, err)
	must(t, pipeline.Close())
	cut(70, 71)
	send(75)
	log.appended.Add(keptForLaggards + 1)
	cut(90, 91)
	send(95)
	must(t, log.DeleteRange(1, 100)) // this node has installed a snapshot itself
	if log.entryCount() > 0 {
		t.Errorf("%d entries are left", log.entryCount())
	}
}
