package raftstore

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	// campaignJitter is the longest random delay of a campaign. It spreads the followers that lost
	// their leader together, and lets a process that was paused read its connections first.
	campaignJitter = 30 * time.Millisecond
	// watchEvery is how often the elector looks at Raft's role while no leader is known.
	watchEvery = 50 * time.Millisecond
)

// voteRetry is the pause before a voter is asked again.
var voteRetry = backoff.Exponential{First: 10 * time.Millisecond, Max: 200 * time.Millisecond}

// elector decides when this node gives up on its leader, and then starts an election.
//
// hashicorp/raft has one timeout for a leader's lease and for its followers, and notices a silent
// leader only after up to three of them. So Raft gets a long timeout, which keeps a slow leader in
// office, and the elector acts before it: it collects pre-votes itself, and with a majority tells
// Raft to campaign. See docs/internals/decisions/0028-elections.md.
type elector struct {
	store   *Store
	self    string // server id
	timing  timing
	running chan struct{} // closed when Store.raft is set
	wake    chan struct{} // capacity 1: the leader has become unreachable
	backing backing
	// ownTerm is the term of the last election that the elector started.
	ownTerm atomic.Uint64
	// settledTerm is the last term whose leader lasted, or the term at the start.
	settledTerm atomic.Uint64

	mu          sync.Mutex // guards the fields below
	heard       time.Time  // when the last message of a leader arrived
	unreachable time.Time  // since when the leader is unreachable; void unless it is after heard
}

func newElector(s *Store) *elector {
	// This node may have confirmed a leader's lease just before it restarted, so the start counts as
	// a message of a leader. It knows none, so the shorter timeout applies.
	now := time.Now()
	return &elector{
		store: s, self: s.cfg.Dir.Identity().ServerID(), timing: newTiming(s.cfg.Multiplier),
		running: make(chan struct{}), wake: make(chan struct{}, 1), heard: now.Add(-1), unreachable: now,
	}
}

// skipFirstTimeout lets a node that has never followed a leader campaign at once.
func (e *elector) skipFirstTimeout() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heard = time.Time{}
	notify.Wake(e.wake)
}

// NoteUnreachable tells the store that a connection to a server could not be opened. If that is the
// leader, and no message of it follows within 200 ms, this node gives up on it.
func (s *Store) NoteUnreachable(serverID string) {
	if _, leader := s.raft.LeaderWithID(); string(leader) != serverID {
		return
	}
	e := s.elector
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.unreachable.After(e.heard) {
		e.unreachable = time.Now()
		notify.Wake(e.wake)
	}
}

// NoteRequest is called for each AppendEntries request, before Raft responds to it.
func (e *elector) NoteRequest(req *raft.AppendEntriesRequest) {
	if req.Term < e.store.Term() {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heard = time.Now()
}

// leaderDeadline returns when this node gives up on its leader, and when it last heard from one.
func (e *elector) leaderDeadline() (deadline, heard time.Time) {
	silence := e.timing.silenceAt(e.backoffSteps())
	e.mu.Lock()
	defer e.mu.Unlock()
	deadline = e.heard.Add(silence)
	if early := e.unreachable.Add(e.timing.unreachable); e.unreachable.After(e.heard) && early.Before(deadline) {
		deadline = early
	}
	return deadline, e.heard
}

// lostLeader reports whether this node neither leads nor trusts a leader. Only then does it vote.
func (e *elector) lostLeader() bool {
	deadline, _ := e.leaderDeadline()
	return !time.Now().Before(deadline) && !e.store.IsLeader()
}

// campaignTime returns when this follower may campaign. After it has voted, or has stepped down,
// it also leaves the next leader time to appear.
func (e *elector) campaignTime() time.Time {
	deadline, _ := e.leaderDeadline()
	if leader, _ := e.store.raft.LeaderWithID(); leader != "" {
		return deadline
	}
	wait := e.timing.silenceAt(e.backoffSteps())
	if e.store.FreeSpaceLow() { // others go first: this node may win their backing, and then fail to store its vote
		wait += wait / 2
	}
	return slices.MaxFunc([]time.Time{deadline, e.store.raft.LastContact().Add(wait)}, time.Time.Compare)
}

func (e *elector) shouldCampaign() bool {
	return e.store.raft.State() == raft.Follower && !time.Now().Before(e.campaignTime())
}

// backoffSteps counts the elections since a leader last stayed in office, except the first.
func (e *elector) backoffSteps() int {
	term, free := e.store.Term(), e.settledTerm.Load()+1
	return int(min(max(term, free)-free, maxBackoff))
}

// run starts elections and adjusts the timeouts until ctx ends.
func (e *elector) run(ctx context.Context) {
	e.settledTerm.Store(max(e.store.Term(), 1)) // a bootstrap sets the term to 1
	close(e.running)
	timer := time.NewTimer(0)
	defer timer.Stop()
	var ledSince time.Time // since when ledTerm has a leader
	for ledTerm := uint64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-e.wake:
		}
		term := e.store.Term()
		switch leader, _ := e.store.Leader(); {
		case leader == "":
			ledTerm = 0
		case term != ledTerm:
			if ledSince.IsZero() { // the elections before this node's first leader may be long ago
				e.settledTerm.Store(term - 1)
			}
			ledTerm, ledSince = term, time.Now()
			e.forgetPreVotes()
		case time.Since(ledSince) >= settleTimeouts*e.timing.silence:
			e.settledTerm.Store(term)
		}
		e.adjustRaftTimeout()
		e.reportElections()
		if e.shouldCampaign() && backoff.Sleep(ctx, rand.N(campaignJitter)) {
			e.campaign(ctx)
		}
		wait := time.Until(e.campaignTime())
		if e.store.IsLeader() {
			wait = e.timing.silence
		} else if wait <= 0 {
			wait = watchEvery
		}
		timer.Reset(min(wait, e.timing.silence))
	}
}

// adjustRaftTimeout sets Raft's election timeout. On a leader that limits a transfer of the
// leadership, during which it refuses writes.
func (e *elector) adjustRaftTimeout() {
	want := e.timing.candidacyAt(e.backoffSteps())
	if e.store.IsLeader() {
		want = e.timing.transferTimeout()
	}
	if err := e.store.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = want }); err != nil {
		e.store.cfg.Logger.Error("cannot change the election timeout", "error", err)
	}
}

// campaign asks the other voters for pre-votes, and starts an election if a majority grants them.
func (e *elector) campaign(ctx context.Context) {
	s := e.store
	servers, err := s.Servers()
	voters := slices.DeleteFunc(servers, func(m Server) bool { return !m.Voter })
	self := slices.IndexFunc(voters, func(m Server) bool { return m.ID == e.self })
	if err != nil || self < 0 {
		return
	}
	req, missing := e.preVoteRequest(voters[self]), len(voters)/2
	_, heard := e.leaderDeadline()
	unchanged := func() bool {
		_, last := e.leaderDeadline()
		return e.shouldCampaign() && s.Term() < req.Term && last.Equal(heard)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	granted := make(chan struct{}, len(voters))
	for _, to := range slices.Delete(voters, self, self+1) {
		s.tasks.Go(func() {
			var resp raft.RequestPreVoteResponse
			if e.pollVoter(ctx, raft.ServerID(to.ID), raft.ServerAddress(to.Addr), req, &resp, unchanged) == nil && resp.Granted {
				granted <- struct{}{}
			}
		})
	}
	for missing > 0 {
		select {
		case <-granted:
			missing--
		case <-time.After(watchEvery):
			if !unchanged() {
				return
			}
		case <-ctx.Done():
			return
		}
	}
	started := s.gate.StartElection(ctx, req.RPCHeader, func() bool {
		if !unchanged() || !e.backs(req) {
			return false
		}
		e.ownTerm.Store(req.Term)
		return true
	})
	if started {
		s.cfg.Logger.Info("a majority of the voters has no leader: starting an election", "term", req.Term)
	}
}

// preVoteRequest returns the request that Raft would send. Only its statistics name the term of the last entry.
func (e *elector) preVoteRequest(self Server) *raft.RequestPreVoteRequest {
	stats := e.store.raft.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // 0 can only lose the pre-vote
		return n
	}
	last := "last_log"
	if number("last_snapshot_index") > number("last_log_index") {
		last = "last_snapshot"
	}
	id := raft.ServerID(self.ID)
	return &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: e.store.cfg.Transport.EncodePeer(id, raft.ServerAddress(self.Addr))},
		Term:      number("term") + 1, LastLogIndex: number(last + "_index"), LastLogTerm: number(last + "_term"),
	}
}

// pollVoter asks a voter for a pre-vote until it grants one or reports a later term, or wanted
// returns false. The followers of a lost leader give up on it at different times.
func (e *elector) pollVoter(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse, wanted func() bool) (err error) {
	transport, ok := e.store.cfg.Transport.(raft.WithPreVote)
	req = e.store.log.voteFloor().restrictPreVote(*req)
	for tries := 1; ok && wanted(); tries++ {
		if e.backs(req) {
			*resp = raft.RequestPreVoteResponse{}
			err = transport.RequestPreVote(id, addr, req, resp)
			if wanted() { // else there may be a leader
				e.reportPreVote(string(id), err)
			}
			if resp.Granted = resp.Granted && e.backs(req); resp.Granted || resp.Term > req.Term {
				break
			}
		}
		if !backoff.Sleep(ctx, voteRetry.Delay(tries)) {
			break
		}
	}
	return err
}

// pollForRaft is pollVoter for a pre-vote that Raft has started.
func (e *elector) pollForRaft(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return e.pollVoter(context.Background(), id, addr, req, resp, e.whileCandidate(req.Term-1))
}

// requestVote asks for a vote until the voter has decided. Raft would ask only once in each election.
func (e *elector) requestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	wanted := e.whileCandidate(req.Term)
	req = e.store.log.voteFloor().restrictVote(*req)
	// Raft takes the elector's election for a transfer, which would override the voters' trust in their leader.
	req.LeadershipTransfer = req.LeadershipTransfer && req.Term != e.ownTerm.Load()
	for tries := 1; ; tries++ {
		err := e.store.cfg.Transport.RequestVote(id, addr, req, resp)
		if err == nil && resp.Term >= req.Term {
			return nil
		}
		if time.Sleep(voteRetry.Delay(tries)); !wanted() {
			return err
		}
	}
}

// whileCandidate returns a function that reports whether the round of requests that Raft begins now
// may still be running. It ends with Raft's election timeout at the latest.
func (e *elector) whileCandidate(term uint64) func() bool {
	<-e.running
	r := e.store.raft
	end := time.Now().Add(2 * r.ReloadableConfig().ElectionTimeout)
	return func() bool { return r.State() == raft.Candidate && r.CurrentTerm() == term && time.Now().Before(end) }
}
