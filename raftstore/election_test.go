package raftstore

import (
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/election"
)

func (f *scriptedFollower) wait(d time.Duration) { backoff.Sleep(f.t.Context(), d) }

// follow makes the node a follower without a vote of its own, so that it never campaigns. Its log ends at index 3.
func (f *scriptedFollower) follow() {
	configuration := &raft.Log{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: f.configuration(raft.Nonvoter)}
	f.append(0, 1, append([]*raft.Log{configuration}, grantEntries(2, 3, 2)...))
}

func headerOf(candidate string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate), Addr: []byte(candidate)}
}

func (f *scriptedFollower) preVotes(candidate string, lastIndex uint64) bool {
	f.t.Helper()
	var resp raft.RequestPreVoteResponse
	must(f.t, f.leader.RequestPreVote("n1", "n1", &raft.RequestPreVoteRequest{
		RPCHeader: headerOf(candidate), Term: f.Term() + 1, LastLogTerm: 2, LastLogIndex: lastIndex,
	}, &resp))
	return resp.Granted
}

func (f *scriptedFollower) votes(candidate string, term, lastIndex uint64) bool {
	f.t.Helper()
	var resp raft.RequestVoteResponse
	must(f.t, f.leader.RequestVote("n1", "n1", &raft.RequestVoteRequest{
		RPCHeader: headerOf(candidate), Term: term, LastLogTerm: 2, LastLogIndex: lastIndex,
	}, &resp))
	return resp.Granted
}

// The candidate is not in the node's configuration, as after a change of members that the node has missed.
func TestFollowerVotesOnlyAfterGivingUpOnItsLeader(t *testing.T) {
	for name, c := range map[string]struct {
		evidence func(*scriptedFollower)
		after    time.Duration
	}{
		"silence":              {func(*scriptedFollower) {}, time.Second},
		"a refused connection": {func(f *scriptedFollower) { f.wait(1); f.NoteUnreachable("leader") }, 200 * time.Millisecond},
		"another node's port":  {func(f *scriptedFollower) { f.wait(1); f.NoteUnreachable("other") }, time.Second},
		"a message after that": {func(f *scriptedFollower) {
			f.wait(1)
			f.NoteUnreachable("leader")
			f.append(2, 3, grantEntries(3, 3, 2))
		}, time.Second},
		"a restart": {(*scriptedFollower).restart, 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, f *scriptedFollower) {
				f.follow()
				f.wait(time.Second / 2)
				f.append(2, 3, grantEntries(3, 3, 2))
				c.evidence(f)
				f.wait(c.after - time.Millisecond)
				if f.preVotes("new", 3) || f.votes("new", scriptedTerm+1, 3) || f.Term() != scriptedTerm {
					t.Fatal("the node votes too early")
				}
				f.wait(time.Millisecond)
				if leader, _ := f.Leader(); leader != "" {
					t.Errorf("the node still names %s as the leader", leader)
				}
				if f.preVotes("new", 2) || !f.preVotes("new", 3) || !f.votes("new", scriptedTerm+1, 3) {
					t.Error("the node does not vote by the logs")
				}
			})
		})
	}
}

func TestFollowerBacksOneCandidateAtATime(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.follow()
		f.wait(2 * time.Second)
		for i, step := range []struct {
			candidate string
			lastIndex uint64
			want      bool
		}{{"c", 3, true}, {"d", 3, false}, {"b", 3, true}, {"c", 3, false}, {"d", 4, true}, {"b", 3, false}, {"d", 4, true}} {
			if got := f.preVotes(step.candidate, step.lastIndex); got != step.want {
				t.Errorf("step %d: granted %t to %+v", i, got, step)
			}
		}
		f.wait(4 * time.Second)
		if !f.preVotes("c", 3) {
			t.Error("a candidate that does not win keeps the others out")
		}
	})
}

// Whichever write fails, the node must not take its vote of an earlier term for one in the new
// term: Raft confirms that without comparing logs (hashicorp/raft#661).
func TestInterruptedVoteElectsNoStaleCandidate(t *testing.T) {
	for failing := range int32(4) {
		withFollower(t, func(t *testing.T, f *scriptedFollower) {
			f.follow()
			f.wait(2 * time.Second)
			if !f.votes("a", 10, 3) {
				t.Fatal("the first vote was refused")
			}
			var writes atomic.Int32
			f.cfg.Dir.Inject(func(op string) error {
				if op == "stable store" && writes.Add(1) == failing+1 {
					return &fs.PathError{Op: "write", Path: op, Err: syscall.ENOSPC}
				}
				return nil
			})
			granted := f.votes("b", 11, 3)
			f.restart()
			f.wait(time.Second)
			if f.votes("a", 11, 2) {
				t.Errorf("after write %d failed, a candidate with an older log got the vote", failing+1)
			}
			if granted && f.votes("c", 11, 3) {
				t.Error("the node voted twice in one term")
			}
		})
	}
}

func TestOnlyTheLeaderCanAskAFollowerToTakeOver(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.append(0, 1, []*raft.Log{{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: f.configuration(raft.Voter)}})
		for _, from := range []string{"former", "leader"} {
			err := f.leader.TimeoutNow("n1", "n1", &raft.TimeoutNowRequest{RPCHeader: headerOf(from)}, new(raft.TimeoutNowResponse))
			if synctest.Wait(); (err == nil) != (from == "leader") || (f.Term() > scriptedTerm) != (from == "leader") {
				t.Errorf("asked by %s: %v, in term %d", from, err, f.Term())
			}
		}
	})
}

func TestALostRequestForAVoteIsRepeated(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.append(0, 1, []*raft.Log{{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: f.configuration(raft.Voter)}})
		for began, lost := time.Now(), 0; !f.IsLeader(); synctest.Wait() {
			rpc := <-f.leader.Consumer()
			switch req := rpc.Command.(type) {
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: true}, nil)
			case *raft.RequestVoteRequest:
				if req.LeadershipTransfer || req.Term != scriptedTerm+1 || time.Since(began) > 1500*time.Millisecond {
					t.Fatalf("after %v: %+v", time.Since(began), req)
				}
				if lost++; lost < 3 {
					rpc.Respond(nil, syscall.ECONNRESET)
				} else {
					rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: true}, nil)
				}
			}
		}
	})
}

func TestLeaderLeaseEndsBeforeAFollowerVotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l := c.leader()
		l.HoldsLease(l.Term()) // an idle leader keeps its lease only after a call
		backoff.Sleep(t.Context(), time.Second)
		if !l.HoldsLease(l.Term()) || l.HoldsLease(l.Term()-1) || c.follower().HoldsLease(l.Term()) {
			t.Fatal("only the leader should hold the lease, and only for its term")
		}
		name, _, _ := cutID(l.id)
		c.connect(name, false)
		backoff.Sleep(t.Context(), l.timing.Unreachable-time.Millisecond)
		if !l.IsLeader() || l.HoldsLease(l.Term()) {
			t.Error("a leader that is cut off keeps its lease")
		}
	})
}

func TestLeaderLeaseEndsWithARequestToTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		l, to := c.leader(), c.follower()
		backoff.Sleep(t.Context(), time.Second)
		name, _, _ := cutID(to.id)
		c.connect(name, false)
		if l.askUnchecked(to) == nil {
			t.Fatal("a voter that is cut off has taken over")
		}
		backoff.Sleep(t.Context(), time.Second)
		if !l.IsLeader() || l.HoldsLease(l.Term()) {
			t.Error("the leader relies on its lease, although its request may still arrive")
		}
	})
}

func TestElectionTimeoutFollowsTheMultiplier(t *testing.T) {
	for multiplier, want := range map[float64]time.Duration{0.1: 200, 0.5: 500, 1: 1000, 2: 1300, 10: 3700, 50: 15700} {
		timing := election.NewTiming(multiplier)
		if timing.Silence != want*time.Millisecond || election.LeaseDuration >= timing.Unreachable || timing.Unreachable > timing.Silence {
			t.Errorf("multiplier %v: %+v", multiplier, timing)
		}
	}
}
