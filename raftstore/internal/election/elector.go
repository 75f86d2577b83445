// Package election decides when a node gives up on its leader, starts elections, and keeps the
// leader's lease.
//
// A follower does not vote for a while after a message of its leader, unless that leader hands over.
// So no other node can be elected while [Elector.HoldsLease] is true. A node also backs only one
// candidate at a time, which prevents split votes.
package election

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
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

// Node is the node for which an Elector acts.
type Node interface {
	// Leader returns the leader that the node reports to its callers, or "".
	Leader() (serverID, addr string)
	// Committed returns the highest index that the node knows to be committed.
	Committed() uint64
	// FreeSpaceLow reports whether the node's disk is nearly full.
	FreeSpaceLow() bool
}

// Config configures an Elector. Only Failing may be nil.
type Config struct {
	Self      raft.ServerID
	Timing    Timing
	Node      Node
	Transport raft.Transport
	Logger    *slog.Logger
	Failing   *failing.Tasks

	LeadsIn   func(term uint64) bool   // reports whether this node leads, and was elected in that term
	VoteFloor func() raftlog.VoteFloor // returns the end of the shortest log that may get this node's vote
	MeanWrite func() time.Duration     // how long a write to the log takes on average
	// ReloadConfig changes Raft's configuration. The store serializes it with its own changes.
	ReloadConfig func(change func(*raft.ReloadableConfig)) error
}

// Elector decides when this node gives up on its leader, and then starts an election.
//
// hashicorp/raft has one timeout for a leader's lease and for its followers, and notices a silent
// leader only after up to three of them. So Raft gets a long timeout, which keeps a slow leader in
// office, and the elector acts before it: it collects pre-votes itself, and with a majority tells
// Raft to campaign. See docs/internals/decisions/0028-elections.md.
type Elector struct {
	cfg     Config
	raft    *raft.Raft
	gate    *raftfix.Gate
	running chan struct{}  // closed by Run; Raft's goroutines wait for it, because they may start before Attach
	wake    chan struct{}  // capacity 1: the leader has become unreachable
	polls   sync.WaitGroup // the goroutines that ask for pre-votes
	backing backing
	lease   lease
	// ownTerm is the term of the last election that the elector started.
	ownTerm atomic.Uint64
	// settledTerm is the last term whose leader lasted, or the term at the start.
	settledTerm atomic.Uint64

	mu          sync.Mutex // guards the fields below
	heard       time.Time  // when the last message of a leader arrived
	unreachable time.Time  // since when the leader is unreachable; void unless it is after heard
}

// New returns an elector, which needs Attach and then Run.
func New(cfg Config) *Elector {
	// This node may have confirmed a leader's lease just before it restarted, so the start counts as
	// a message of a leader. It knows none, so the shorter timeout applies.
	now := time.Now()
	return &Elector{cfg: cfg, running: make(chan struct{}), wake: make(chan struct{}, 1), heard: now.Add(-1), unreachable: now}
}

// Attach gives the elector its Raft, and the gate through which it starts elections.
func (e *Elector) Attach(r *raft.Raft, gate *raftfix.Gate) { e.raft, e.gate = r, gate }

func (e *Elector) leads() bool { return e.raft.State() == raft.Leader }

// servers returns the latest configuration, which the caller must not change.
func (e *Elector) servers() ([]raft.Server, error) {
	f := e.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, err
	}
	return f.Configuration().Servers, nil
}

// SkipFirstTimeout lets a node that has never followed a leader campaign at once.
func (e *Elector) SkipFirstTimeout() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heard = time.Time{}
	notify.Wake(e.wake)
}

// NoteUnreachable records that a connection to a server could not be opened. If that is the leader,
// Timing.Unreachable applies until its next message.
func (e *Elector) NoteUnreachable(id raft.ServerID) {
	if _, leader := e.raft.LeaderWithID(); leader != id {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.unreachable.After(e.heard) {
		e.unreachable = time.Now()
		notify.Wake(e.wake)
	}
}

// NoteRequest is called for each AppendEntries request, before Raft responds to it.
func (e *Elector) NoteRequest(req *raft.AppendEntriesRequest) {
	if req.Term < e.raft.CurrentTerm() {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heard = time.Now()
}

// leaderDeadline returns when this node gives up on its leader, and when it last heard from one.
func (e *Elector) leaderDeadline() (deadline, heard time.Time) {
	silence := e.cfg.Timing.silenceAt(e.backoffSteps())
	e.mu.Lock()
	defer e.mu.Unlock()
	deadline = e.heard.Add(silence)
	if early := e.unreachable.Add(e.cfg.Timing.Unreachable); e.unreachable.After(e.heard) && early.Before(deadline) {
		deadline = early
	}
	return deadline, e.heard
}

// LostLeader reports whether this node neither leads nor trusts a leader. Only then does it vote.
func (e *Elector) LostLeader() bool {
	deadline, _ := e.leaderDeadline()
	return !time.Now().Before(deadline) && !e.leads()
}

// campaignTime returns when this follower may campaign. After it has voted, or has stepped down,
// it also leaves the next leader time to appear.
func (e *Elector) campaignTime() time.Time {
	deadline, _ := e.leaderDeadline()
	if leader, _ := e.raft.LeaderWithID(); leader != "" {
		return deadline
	}
	wait := e.cfg.Timing.silenceAt(e.backoffSteps())
	if e.cfg.Node.FreeSpaceLow() { // others go first: this node may win their backing, and then fail to store its vote
		wait += wait / 2
	}
	return slices.MaxFunc([]time.Time{deadline, e.raft.LastContact().Add(wait)}, time.Time.Compare)
}

func (e *Elector) shouldCampaign() bool {
	return e.raft.State() == raft.Follower && !time.Now().Before(e.campaignTime())
}

// backoffSteps counts the elections since a leader last stayed in office, except the first.
func (e *Elector) backoffSteps() int {
	term, free := e.raft.CurrentTerm(), e.settledTerm.Load()+1
	return int(min(max(term, free)-free, maxBackoff))
}

// Run starts elections and adjusts the timeouts until ctx ends.
func (e *Elector) Run(ctx context.Context) {
	defer e.polls.Wait()
	e.settledTerm.Store(max(e.raft.CurrentTerm(), 1)) // a bootstrap sets the term to 1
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
		term := e.raft.CurrentTerm()
		switch leader, _ := e.cfg.Node.Leader(); {
		case leader == "":
			ledTerm = 0
		case term != ledTerm:
			if ledSince.IsZero() { // the elections before this node's first leader may be long ago
				e.settledTerm.Store(term - 1)
			}
			ledTerm, ledSince = term, time.Now()
			e.forgetPreVotes()
		case time.Since(ledSince) >= settleTimeouts*e.cfg.Timing.Silence:
			e.settledTerm.Store(term)
		}
		e.adjustRaftTimeout()
		e.reportElections()
		if e.shouldCampaign() && backoff.Sleep(ctx, rand.N(campaignJitter)) {
			e.campaign(ctx)
		}
		wait := time.Until(e.campaignTime())
		if e.leads() {
			wait = e.cfg.Timing.Silence
		} else if wait <= 0 {
			wait = watchEvery
		}
		timer.Reset(min(wait, e.cfg.Timing.Silence))
	}
}

// adjustRaftTimeout sets Raft's election timeout. On a leader that limits a transfer of the
// leadership, during which it refuses writes.
func (e *Elector) adjustRaftTimeout() {
	want := e.cfg.Timing.candidacyAt(e.backoffSteps())
	if e.leads() {
		want = e.cfg.Timing.TransferTimeout()
	}
	if err := e.cfg.ReloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = want }); err != nil {
		e.cfg.Logger.Error("cannot change the election timeout", "error", err)
	}
}

// campaign asks the other voters for pre-votes, and starts an election if a majority grants them.
func (e *Elector) campaign(ctx context.Context) {
	servers, err := e.servers()
	voters := slices.DeleteFunc(slices.Clone(servers), func(m raft.Server) bool { return m.Suffrage != raft.Voter })
	self := slices.IndexFunc(voters, func(m raft.Server) bool { return m.ID == e.cfg.Self })
	if err != nil || self < 0 {
		return
	}
	req, missing := e.preVoteRequest(voters[self]), len(voters)/2
	_, heard := e.leaderDeadline()
	unchanged := func() bool {
		_, last := e.leaderDeadline()
		return e.shouldCampaign() && e.raft.CurrentTerm() < req.Term && last.Equal(heard)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	granted := make(chan struct{}, len(voters))
	for _, to := range slices.Delete(voters, self, self+1) {
		e.polls.Go(func() {
			var resp raft.RequestPreVoteResponse
			if e.pollVoter(ctx, to.ID, to.Address, req, &resp, unchanged) == nil && resp.Granted {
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
	started := e.gate.StartElection(ctx, req.RPCHeader, func() bool {
		if !unchanged() || !e.backs(req) {
			return false
		}
		e.ownTerm.Store(req.Term)
		return true
	})
	if started {
		e.cfg.Logger.Info("a majority of the voters has no leader: starting an election", "term", req.Term)
	}
}

// preVoteRequest returns the request that Raft would send.
func (e *Elector) preVoteRequest(self raft.Server) *raft.RequestPreVoteRequest {
	stats := e.raft.Stats()
	term, _ := strconv.ParseUint(stats["term"], 10, 64) // 0 can only lose the pre-vote
	lastTerm, lastIndex := raftfix.LastEntry(stats)
	return &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID), Addr: e.cfg.Transport.EncodePeer(self.ID, self.Address)},
		Term:      term + 1, LastLogIndex: lastIndex, LastLogTerm: lastTerm,
	}
}

// pollVoter asks a voter for a pre-vote until it grants one or reports a later term, or wanted
// returns false. The followers of a lost leader give up on it at different times.
func (e *Elector) pollVoter(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse, wanted func() bool) (err error) {
	transport, ok := e.cfg.Transport.(raft.WithPreVote)
	req = e.cfg.VoteFloor().RestrictPreVote(*req)
	for tries := 1; ok && wanted(); tries++ {
		if e.backs(req) {
			*resp = raft.RequestPreVoteResponse{}
			err = transport.RequestPreVote(id, addr, req, resp)
			if wanted() { // else there may be a leader
				e.reportPreVote(id, err)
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

// RequestPreVote asks for a pre-vote that Raft has started, until the voter grants it or the round ends.
func (e *Elector) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return e.pollVoter(context.Background(), id, addr, req, resp, e.whileCandidate(req.Term-1))
}

// RequestVote asks for a vote until the voter has decided. Raft would ask only once in each election.
func (e *Elector) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	wanted := e.whileCandidate(req.Term)
	req = e.cfg.VoteFloor().RestrictVote(*req)
	// Raft takes the elector's election for a transfer, which would override the voters' trust in their leader.
	req.LeadershipTransfer = req.LeadershipTransfer && req.Term != e.ownTerm.Load()
	for tries := 1; ; tries++ {
		err := e.cfg.Transport.RequestVote(id, addr, req, resp)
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
func (e *Elector) whileCandidate(term uint64) func() bool {
	<-e.running
	r := e.raft
	end := time.Now().Add(2 * r.ReloadableConfig().ElectionTimeout)
	return func() bool { return r.State() == raft.Candidate && r.CurrentTerm() == term && time.Now().Before(end) }
}
