package raftstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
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
		send(7, configChangeDelay, command, change)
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

// largeEntries returns n entries of 0.4 MiB each, from index 11 on, in term 3.
func largeEntries(n int) (entries []*raft.Log) {
	for i := range n {
		entries = append(entries, &raft.Log{Index: uint64(11 + i), Term: 3, Data: make([]byte, partBytes*2/5)})
	}
	return entries
}

// TestLargeRequestsAreSentInParts: each part continues the one before. None has a
// commit index beyond the entries that the follower then has.
func TestLargeRequestsAreSentInParts(t *testing.T) {
	args := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 10, PrevLogTerm: 2, LeaderCommitIndex: 14, Entries: largeEntries(5)}
	var resp raft.AppendEntriesResponse
	last, term := uint64(10), uint64(2)
	err := sendParts(args, &resp, func(p *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		if p.PrevLogEntry != last || p.PrevLogTerm != term || p.Term != 4 || len(p.Entries) == 0 || len(p.Entries) > 2 {
			t.Errorf("a part after entry %d of term %d with %d entries, want %d, %d", p.PrevLogEntry, p.PrevLogTerm, len(p.Entries), last, term)
		}
		last, term = p.Entries[len(p.Entries)-1].Index, 3
		if p.LeaderCommitIndex != min(14, last) {
			t.Errorf("commit index %d in the part up to %d", p.LeaderCommitIndex, last)
		}
		resp.Success, resp.LastLog = true, last
		return nil
	})
	if err != nil || last != 15 || len(args.Entries) != 5 || !resp.Success || resp.LastLog != 15 {
		t.Errorf("sent up to %d, %d entries are left in the request, answer %+v, %v", last, len(args.Entries), resp, err)
	}
}

// TestPartsThatWereAcknowledgedCount: Raft continues after the acknowledged parts,
// whatever happened to the next one.
func TestPartsThatWereAcknowledgedCount(t *testing.T) {
	lost := errors.New("connection lost")
	for _, c := range []struct {
		name       string
		good       int // number of acknowledged parts
		then       raft.AppendEntriesResponse
		err        error
		entries    int // number of entries that Raft then counts as stored
		wantErr    error
		success    bool
		answerTerm uint64
	}{
		{name: "lost at once", err: lost, entries: 6, wantErr: lost},
		{name: "refused at once", then: raft.AppendEntriesResponse{Term: 4}, entries: 6, answerTerm: 4},
		{name: "lost later", good: 2, err: lost, entries: 4, success: true, answerTerm: 4},
		{name: "refused later", good: 1, then: raft.AppendEntriesResponse{Term: 4}, entries: 2, success: true, answerTerm: 4},
		{name: "another leader", good: 1, then: raft.AppendEntriesResponse{Term: 5}, entries: 2, answerTerm: 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			args, sent := &raft.AppendEntriesRequest{Term: 4, Entries: largeEntries(6)}, 0
			var resp raft.AppendEntriesResponse
			err := sendParts(args, &resp, func(_ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
				if sent++; sent <= c.good {
					*resp = raft.AppendEntriesResponse{Term: 4, Success: true}
					return nil
				}
				*resp = c.then
				return c.err
			})
			if !errors.Is(err, c.wantErr) || len(args.Entries) != c.entries || resp.Success != c.success || resp.Term != c.answerTerm {
				t.Errorf("%d entries, answer %+v, %v", len(args.Entries), resp, err)
			}
		})
	}
}

// TestRaftHearsOfPartsInTime: on a slow link Raft gets an answer before all parts were
// sent.
func TestRaftHearsOfPartsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		args := &raft.AppendEntriesRequest{Entries: largeEntries(200)}
		began := time.Now()
		err := sendParts(args, new(raft.AppendEntriesResponse), func(_ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
			<-time.After(300 * time.Millisecond)
			resp.Success = true
			return nil
		})
		if took := time.Since(began); err != nil || took > maxPartsTime+300*time.Millisecond || len(args.Entries) != 8 {
			t.Errorf("%d entries in %v, %v", len(args.Entries), took, err)
		}
	})
}

// TestPipelineSendsOnePart: more parts at once could block the pipeline for ever.
func TestPipelineSendsOnePart(t *testing.T) {
	args := &raft.AppendEntriesRequest{Entries: largeEntries(6)}
	if err := truncateToPart(args); err != nil || len(args.Entries) != 2 {
		t.Errorf("%d entries, %v", len(args.Entries), err)
	}
	args = &raft.AppendEntriesRequest{Entries: largeEntries(60)}
	if err := truncateToPart(args); !errors.Is(err, errFollowerLags) {
		t.Errorf("a follower that lags by 24 MiB: %v", err)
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
