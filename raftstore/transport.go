package raftstore

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// repeatAfter is how long a heartbeat that tells the follower nothing new may wait.
const repeatAfter = 40 * time.Millisecond

// configChangeDelay is how long a change of the configuration waits before it is sent.
// Raft writes a server's new address after it has passed the change to the goroutine
// that replicates to that server. When the follower answers, that goroutine reads the
// address without a lock (raft 1.8.0, raft.go:625 and replication.go:660). So the
// answer must not arrive before Raft has written the address.
const configChangeDelay = 10 * time.Millisecond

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
	gate     *requestGate // passes on the requests of other nodes
	log      *logStore
	elector  *elector
	lease    *leaderLease
}

// Consumer returns the channel from which Raft reads the requests of other nodes.
func (t *quietTransport) Consumer() <-chan raft.RPC { return t.gate.requests }

// SetHeartbeatHandler leaves it to the gate which heartbeats bypass Raft's main loop.
func (t *quietTransport) SetHeartbeatHandler(fastPath func(raft.RPC)) { t.gate.fastPath = fastPath }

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
	awaitConfigChange(args)
	if nextPartLen(args.Entries) == len(args.Entries) {
		return t.Transport.AppendEntries(id, target, args, resp)
	}
	return sendParts(args, resp, func(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		return t.Transport.AppendEntries(id, target, args, resp)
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
	return &quietPipeline{AppendPipeline: drainPipeline(p, func(f raft.AppendFuture) { t.lease.noteResponse(id, f) }), progress: t.progress, log: t.log}, nil
}

// quietPipeline is used by one goroutine only: the one in Raft that replicates to this
// follower.
type quietPipeline struct {
	raft.AppendPipeline
	progress        *progressSignal
	log             *logStore
	sentCommitIndex uint64 // the last commit index that was sent
}

// AppendEntries sends a request. It first waits if the request has nothing new or
// changes the configuration. Afterwards it announces the commit of the entries.
func (p *quietPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	args.LeaderCommitIndex = p.log.limitToSynced(args.LeaderCommitIndex)
	if len(args.Entries) == 0 && args.LeaderCommitIndex == p.sentCommitIndex && p.awaitEntries(args.PrevLogEntry) {
		return nil, nil // Raft ignores the future, and sends the entries next
	}
	awaitConfigChange(args)
	p.sentCommitIndex = args.LeaderCommitIndex
	if err := truncateToPart(args); err != nil {
		return nil, err
	}
	future, err := p.AppendPipeline.AppendEntries(args, resp)
	if err == nil && len(args.Entries) > 0 {
		err = p.announceCommits(args)
	}
	return future, err
}

// awaitConfigChange waits for configChangeDelay if the request changes the
// configuration.
func awaitConfigChange(args *raft.AppendEntriesRequest) {
	if slices.ContainsFunc(args.Entries, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		backoff.Sleep(context.Background(), configChangeDelay)
	}
}

// progressSignal wakes the goroutines that hold back a heartbeat until there is news
// for the follower.
type progressSignal struct {
	mu        sync.Mutex
	next      notify.Signal
	committed logPosition // the last entry that the state machine was given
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

// Raft puts up to batchEntries entries into one request, whatever their size. If they
// hold messages, that may be hundreds of megabytes. A slow link cannot carry them
// before the request times out, and then Raft sends all of them again. So such a
// request is sent in parts, and the follower acknowledges each part.
const (
	// partBytes is the largest size of the entries in one part. A single larger entry
	// makes a part of its own.
	partBytes = 1 << 20
	// maxPartsTime is how long the parts of one request are sent. After that time Raft
	// learns which entries the follower has, and sends the rest in another request.
	maxPartsTime = time.Second
)

// nextPartLen returns how many of the entries go into the next part; at least one.
func nextPartLen(entries []*raft.Log) int {
	size := 0
	for i, l := range entries {
		if size += payloadSize(l); size > partBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// requestPart returns a request for args.Entries[from:to].
func requestPart(args *raft.AppendEntriesRequest, from, to int) *raft.AppendEntriesRequest {
	p := *args
	p.Entries = args.Entries[from:to]
	if from > 0 {
		before := args.Entries[from-1]
		p.PrevLogEntry, p.PrevLogTerm = before.Index, before.Term
	}
	if to < len(args.Entries) {
		p.LeaderCommitIndex = min(args.LeaderCommitIndex, args.Entries[to-1].Index)
	}
	return &p
}

// sendParts sends a request in parts and waits for the answer to each. If the follower
// has not acknowledged all parts, args.Entries keeps only the acknowledged entries, so
// that Raft continues after them. An error or a refusal is returned only if it answers
// the first part. A later one recurs when Raft sends the rest.
func sendParts(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, send func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error) error {
	began, sent := time.Now(), 0
	for sent < len(args.Entries) && (sent == 0 || time.Since(began) < maxPartsTime) {
		to := sent + nextPartLen(args.Entries[sent:])
		var answer raft.AppendEntriesResponse
		err := send(requestPart(args, sent, to), &answer)
		refused := err != nil || !answer.Success
		if sent == 0 || !refused || answer.Term > args.Term {
			*resp = answer
		}
		if refused && sent == 0 {
			return err
		}
		if refused {
			break
		}
		sent = to
	}
	args.Entries = args.Entries[:sent]
	return nil
}

// errFollowerLags ends the pipeline to a follower that lags so far that the entries it
// needs are no longer in memory. Raft then sends single requests, see sendParts, until
// the follower has caught up, and begins a new pipeline.
var errFollowerLags = errors.New("the follower lags too far for a pipeline")

// truncateToPart shortens a request of a pipeline to one part. Raft sends the rest in
// the next request, a few milliseconds later. The parts must not be sent at once: Raft
// notices only between two requests that the follower has refused one.
func truncateToPart(args *raft.AppendEntriesRequest) error {
	n := nextPartLen(args.Entries)
	if n == len(args.Entries) {
		return nil
	}
	size := 0
	for _, l := range args.Entries {
		size += payloadSize(l)
	}
	if size > windowBytes {
		return errFollowerLags
	}
	args.Entries = args.Entries[:n]
	return nil
}
