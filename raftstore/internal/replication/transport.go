// Package replication decides when a leader's requests leave for its followers. It wraps the
// transport that Raft sends through.
//
// New entries and commits go out at once, unless the leader is thrifty, and requests with nothing new
// wait. No follower gets a commit index beyond the entries on the leader's own disk.
package replication

import (
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// A heartbeat that tells the follower nothing new waits for idleRepeat at most, which lets the leader's lease
// lapse. After Progress.Hurry it waits for repeatAfter, which keeps the lease up to a round trip of 100 ms.
const (
	idleRepeat  = 200 * time.Millisecond
	repeatAfter = 40 * time.Millisecond
	hurryFor    = time.Minute
)

// Log is this node's log, see raftlog.Store.
type Log interface {
	Bounds() (first, last uint64)
	LimitToSynced(index uint64) uint64
	KeepFor(id raft.ServerID, index, term uint64)
	Release(id raft.ServerID)
}

// Elector sends the requests for votes and keeps the leader's lease, see election.Elector.
type Elector interface {
	RequestVote(raft.ServerID, raft.ServerAddress, *raft.RequestVoteRequest, *raft.RequestVoteResponse) error
	RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error
	HoldForNonvoter(raft.ServerID, *raft.AppendEntriesRequest) error
	NoteResponse(from raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time)
	GiveUpLease()
}

// Config holds the parts of the node that the transport works with.
type Config struct {
	Log         Log
	CachedBytes int // how much of its end the log keeps in memory; a larger request ends a pipeline
	Elector     Elector
	Gate        *raftfix.Gate // passes on the requests of other nodes
	Progress    *Progress

	// HoldHeartbeats lets a pipeline that works replace Raft's heartbeats. It needs followers that wait a second for their leader.
	HoldHeartbeats bool
	// OnAccepted is called when a follower has accepted a request of its pipeline.
	OnAccepted func(raft.ServerID)
}

// quietTransport delays Raft's messages that contain nothing new. Every CommitTimeout
// Raft tells each follower which entries are committed, even if it told the same
// before. These 150 messages a second take a fifth of a processor core in an idle
// cluster.
//
// quietTransport holds such a message back until an entry is logged or applied, but for
// idleRepeat at most. It drops the message only if new entries follow at once, and never
// answers it for the follower, because the answers tell a leader that it still leads.
type quietTransport struct {
	raft.Transport
	Config
	heartbeats *heartbeats
}

// Consumer returns the channel from which Raft reads the requests of other nodes.
func (t *quietTransport) Consumer() <-chan raft.RPC { return t.Gate.Consumer() }

// SetHeartbeatHandler leaves it to the gate which heartbeats bypass Raft's main loop.
func (t *quietTransport) SetHeartbeatHandler(fastPath func(raft.RPC)) { t.Gate.FastPath = fastPath }

// quietPreVote is a quietTransport for a transport that supports pre-votes. Raft
// detects the support by a type assertion.
type quietPreVote struct{ quietTransport }

// NewTransport returns the transport for Raft, which sends through t.
func NewTransport(t raft.Transport, cfg Config) raft.Transport {
	quiet := quietTransport{Transport: t, Config: cfg, heartbeats: new(heartbeats)}
	if _, ok := t.(raft.WithPreVote); ok {
		return &quietPreVote{quiet}
	}
	return &quiet
}

// RequestVote leaves the request to the elector, which repeats it.
func (t *quietTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.Elector.RequestVote(id, target, args, resp)
}

// RequestPreVote leaves the request to the elector, which repeats it.
func (t *quietPreVote) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.Elector.RequestPreVote(id, target, args, resp)
}

// TimeoutNow asks a voter to take over, which ends this leader's lease.
func (t *quietTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.Elector.GiveUpLease()
	return t.Transport.TimeoutNow(id, target, args, resp)
}

// Close closes the transport. Raft calls it when it stops.
func (t *quietTransport) Close() error { return Close(t.Transport) }

// Close closes a transport if it has a Close method.
func Close(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// AppendEntries sends a request and waits for its answer. Raft uses it, and no
// pipeline, for heartbeats, when a leader begins and while a follower lags.
func (t *quietTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.HoldHeartbeats && isHeartbeat(args) {
		t.heartbeats.hold(id)
	}

	args.LeaderCommitIndex = t.Log.LimitToSynced(args.LeaderCommitIndex)
	if err := t.Elector.HoldForNonvoter(id, args); err != nil {
		return err
	}
	raftfix.AwaitConfigChange(args)
	return raftfix.SendParts(args, resp, func(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		err := t.Transport.AppendEntries(id, target, args, resp)
		if err == nil {
			t.Elector.NoteResponse(id, args, resp, time.Time{})
		}
		return err
	})
}

// InstallSnapshot sends a snapshot. The entries after it stay in the log until the
// follower has caught up.
func (t *quietTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.Log.KeepFor(id, args.LastLogIndex, args.Term)
	err := t.Transport.InstallSnapshot(id, target, args, resp, data)
	if err != nil {
		t.Log.Release(id) // the next attempt sends the newest snapshot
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
	t.Log.Release(id)
	quiet := &quietPipeline{Config: t.Config, follower: id, heartbeats: t.heartbeats}
	quiet.AppendPipeline = raftfix.DrainPipeline(p, func(f raft.AppendFuture) {
		if f.Error() == nil {
			t.Elector.NoteResponse(id, f.Request(), f.Response(), f.Start())
		}
		if f.Error() == nil && f.Response().Success {
			t.heartbeats.noteAccepted(id, f.Start())
			t.OnAccepted(id)
		}
		quiet.noteResponse(f.Request().Entries)
	})
	return quiet, nil
}

// quietPipeline is used by one goroutine only: the one in Raft that replicates to this
// follower.
type quietPipeline struct {
	raft.AppendPipeline
	Config
	follower        raft.ServerID
	heartbeats      *heartbeats
	sentCommitIndex uint64 // the last commit index that was sent
	surplus         bool   // its last entries were committed without it; Progress.mu guards it
}

// Close closes the pipeline, and lets heartbeats pass.
func (p *quietPipeline) Close() error {
	defer p.heartbeats.noteClosed(p.follower)
	return p.AppendPipeline.Close()
}

// AppendEntries sends a request. It first waits if the request has nothing new or
// changes the configuration. Afterwards it announces the commit of the entries.
func (p *quietPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	args.LeaderCommitIndex = p.Log.LimitToSynced(args.LeaderCommitIndex)
	if len(args.Entries) == 0 && args.LeaderCommitIndex == p.sentCommitIndex && p.awaitEntries(args.PrevLogEntry) {
		return nil, nil // Raft ignores the future, and sends the entries next
	}
	if p.Elector.HoldForNonvoter(p.follower, args) != nil {
		// The leadership has ended, so Raft closes the pipeline. It would log an error with a data race.
		return nil, nil
	}
	raftfix.AwaitConfigChange(args)
	p.sentCommitIndex = args.LeaderCommitIndex
	if err := raftfix.TruncateToPart(args, p.CachedBytes); err != nil {
		return nil, err
	}
	future, err := p.AppendPipeline.AppendEntries(args, resp)
	if err == nil && len(args.Entries) > 0 {
		err = p.announceCommits(args)
	}
	return future, err
}
