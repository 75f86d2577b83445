package raftfix

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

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
	err := SendParts(args, &resp, func(p *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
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
			err := SendParts(args, &resp, func(_ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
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
		err := SendParts(args, new(raft.AppendEntriesResponse), func(_ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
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
	if err := TruncateToPart(args, 16<<20); err != nil || len(args.Entries) != 2 {
		t.Errorf("%d entries, %v", len(args.Entries), err)
	}
	args = &raft.AppendEntriesRequest{Entries: largeEntries(60)}
	if err := TruncateToPart(args, 16<<20); !errors.Is(err, ErrFollowerLags) {
		t.Errorf("a follower that lags by 24 MiB: %v", err)
	}
}
