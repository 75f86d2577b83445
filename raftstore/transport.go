package raftstore

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// repeatAfter is how long a heartbeat that tells the follower nothing new may wait.
const repeatAfter = 40 * time.Millisecond

// quietTransport delays Raft's messages that contain nothing new. Every commitTimeout
// Raft tells each follower which entries are committed, even if it told the same
// before. These 150 messages a second take a fifth of a processor core in an idle
// cluster.
//
// quietTransport holds such a message back until an entry is logged or applied, but for
// repeatAfter at most. It drops the message only if new entries follow at once, and never
// answers it for the follower, because the answers tell a leader that it still leads.
type quietTransport struct {
	raft.Transport
	progress *progressSignal
	gate     *raftfix.Gate // passes on the requests of other nodes
	log      *logStore
	elector  *elector
	lease    *leaderLease
}

// Consumer returns the channel from which Raft reads the requests of other nodes.
func (t *quietTransport) Consumer() <-chan raft.RPC { return t.gate.Consumer() }

// SetHeartbeatHandler leaves it to the gate which heartbeats bypass Raft's main loop.
func (t *quietTransport) SetHeartbeatHandler(fastPath func(raft.RPC)) { t.gate.FastPath = fastPath }

// quietPreVote is a quietTransport for a transport that supports pre-votes. Raft
// detects the support by a type assertion.
type quietPreVote struct{ quietTransport }

func newQuietTransport(t raft.Transport, s *Store) raft.Transport {
	quiet := quietTransport{t, s.progress, s.gate, s.log, s.elector, &s.lease}
	if _, ok := t.(raft.WithPreVote); ok {
		return &quietPreVote{quiet}
	}
	return &quiet
}

// RequestVote asks for a vote, see elector.requestVote.
func (t *quietTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.elector.requestVote(id, target, args, resp)
}

// RequestPreVote asks for a pre-vote until it is granted, see elector.pollVoter.
func (t *quietPreVote) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.elector.pollForRaft(id, target, args, resp)
}

// TimeoutNow asks a voter to take over, which ends this leader's lease.
func (t *quietTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.lease.giveUp(t.elector.store.Term())
	return t.Transport.TimeoutNow(id, target, args, resp)
}

// Close closes the transport. Raft calls it when it stops.
func (t *quietTransport) Close() error { return closeTransport(t.Transport) }

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// AppendEntries sends a request and waits for its answer. Raft uses it, and no
// pipeline, when a leader begins and while a follower lags.
func (t *quietTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	args.LeaderCommitIndex = t.log.limitToSynced(args.LeaderCommitIndex)
	if err := t.elector.holdForNonvoter(id, args); err != nil {
		return err
	}
	raftfix.AwaitConfigChange(args)
	return raftfix.SendParts(args, resp, func(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		err := t.Transport.AppendEntries(id, target, args, resp)
		if err == nil {
			t.lease.noteResponse(id, args, resp, time.Time{})
		}
		return err
	})
}

// InstallSnapshot sends a snapshot. The entries after it stay in the log until the
// follower has caught up.
func (t *quietTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.log.lagging.add(id, keptLog{index: args.LastLogIndex, term: args.Term, appended: t.log.appended.Load()})
	err := t.Transport.InstallSnapshot(id, target, args, resp, data)
	if err != nil {
		t.log.lagging.remove(id) // the next attempt sends the newest snapshot
	}
	return err
}

// AppendEntriesPipeline returns a pipeline that delays messages with nothing new. Raft
// asks for one when the follower has all entries of the log.
func (t *quietTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	t.log.lagging.remove(id)
	quiet := &quietPipeline{follower: id, elector: t.elector, progress: t.progress, log: t.log}
	quiet.AppendPipeline = raftfix.DrainPipeline(p, func(f raft.AppendFuture) {
		if f.Error() == nil {
			t.lease.noteResponse(id, f.Request(), f.Response(), f.Start())
		}
		quiet.noteResponse(f.Request().Entries)
	})
	return quiet, nil
}

// quietPipeline is used by one goroutine only: the one in Raft that replicates to this
// follower.
type quietPipeline struct {
	raft.AppendPipeline
	follower        raft.ServerID
	elector         *elector
	progress        *progressSignal
	log             *logStore
	sentCommitIndex uint64 // the last commit index that was sent
	surplus         bool   // its last entries were committed without it; progress.mu guards it
}

// AppendEntries sends a request. It first waits if the request has nothing new or
// changes the configuration. Afterwards it announces the commit of the entries.
func (p *quietPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	args.LeaderCommitIndex = p.log.limitToSynced(args.LeaderCommitIndex)
	if len(args.Entries) == 0 && args.LeaderCommitIndex == p.sentCommitIndex && p.awaitEntries(args.PrevLogEntry) {
		return nil, nil // Raft ignores the future, and sends the entries next
	}
	if p.elector.holdForNonvoter(p.follower, args) != nil {
		// The leadership has ended, so Raft closes the pipeline. It would log an error with a data race.
		return nil, nil
	}
	raftfix.AwaitConfigChange(args)
	p.sentCommitIndex = args.LeaderCommitIndex
	if err := raftfix.TruncateToPart(args, windowBytes); err != nil {
		return nil, err
	}
	future, err := p.AppendPipeline.AppendEntries(args, resp)
	if err == nil && len(args.Entries) > 0 {
		err = p.announceCommits(args)
	}
	return future, err
}

// progressSignal wakes the goroutines that hold back a heartbeat until there is news
// for the follower.
type progressSignal struct {
	mu        sync.Mutex
	next      notify.Signal
	committed logPosition   // the last entry that the state machine was given
	thrifty   bool          // see Store.SetThrifty
	needed    notify.Signal // ends pauseIfSurplus
}

// nextChange returns a channel that the next notify closes.
func (n *progressSignal) nextChange() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.next.Next()
}

// notify wakes all waiting goroutines. It runs for every batch of entries, so it does
// nothing if none waits.
func (n *progressSignal) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.next.Broadcast()
}
