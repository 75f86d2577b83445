package node

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/lifecycle"
	"github.com/rollcall/rollcall/internal/peer"
)

// Bounds of a request that is repeated until its peer is back.
const (
	replicationWait  = time.Minute // the peer may have been removed
	replicationRetry = 100 * time.Millisecond
	peersMax         = 1024 // remembered peers; with more all are forgotten until they answer again
)

// replication is Raft's transport with shorter waits. While a peer is away, Raft pauses
// between attempts to send it entries, for up to 10 s, and nothing ends the pause early.
// A peer that is back would not count for a majority for that long. So an attempt that
// fails does not return at once, but is repeated.
type replication struct {
	*raft.NetworkTransport
	leads    func(term uint64) bool // whether this node leads in that term
	patience time.Duration          // how long a peer may take to answer a heartbeat

	mu   sync.Mutex
	last map[raft.ServerID]time.Time // see noteResponse; mu guards it
}

func newReplication(t *raft.NetworkTransport, leads func(term uint64) bool, patience time.Duration) *replication {
	return &replication{NetworkTransport: t, leads: leads, patience: patience, last: make(map[raft.ServerID]time.Time)}
}

// AppendEntries sends heartbeats and entries. It repeats a request for entries that fails.
func (r *replication) AppendEntries(id raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	send := func() error { return r.NetworkTransport.AppendEntries(id, at, args, resp) }
	if !isHeartbeat(args) {
		return r.retry(args.Term, send)
	}
	err := send()
	if err == nil {
		r.noteResponse(id)
	}
	return err
}

// retry calls send until it succeeds, this node has stopped leading, or replicationWait has passed.
func (r *replication) retry(term uint64, send func() error) error {
	for began := time.Now(); ; time.Sleep(replicationRetry) {
		if err := send(); err == nil || !r.leads(term) || time.Since(began) >= replicationWait {
			return err
		}
	}
}

// errNoTakeover is returned for a peer that was asked to lead and did not answer.
var errNoTakeover = errors.New("no response in time")

// TimeoutNow asks a peer to lead. Raft takes no entries until this returns, and would wait 5 s for a
// peer that hangs. So it gives up when the peer responds to nothing else either. For a peer that is
// only slow it waits: if the leader asked another one, the two would split the vote.
func (r *replication) TimeoutNow(id raft.ServerID, at raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	type answer struct {
		resp raft.TimeoutNowResponse
		err  error
	}
	answered := make(chan answer, 1)
	go func() { // ends with the transport's own time-out
		var a answer
		a.err = r.NetworkTransport.TimeoutNow(id, at, args, &a.resp)
		answered <- a
	}()
	for {
		select {
		case a := <-answered:
			*resp = a.resp
			return a.err
		case <-time.After(r.patience):
			if !r.responds(id) {
				return errNoTakeover
			}
		}
	}
}

// isHeartbeat says that a request is a heartbeat, which carries no entries.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && args.LeaderCommitIndex == 0
}

// noteResponse notes that a peer has responded to a heartbeat, or to a request of its pipeline, which replaces heartbeats.
func (r *replication) noteResponse(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.last) >= peersMax {
		clear(r.last)
	}
	r.last[id] = time.Now()
}

// responds reports whether a peer has responded within the election timeout, in which it gets two to five requests.
func (r *replication) responds(id raft.ServerID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, known := r.last[id]
	return known && time.Since(last) < r.patience
}

// Attempts cease without a success when the follower is gone, or another node leads.
var taskSendSnapshot = failing.Task{
	Name: "snapshot_send", Problem: "cannot send its snapshot to a follower, which does not catch up", Grace: 10 * time.Second, Expiry: 2 * time.Minute,
	Cure: "check the disk and the log of the named node, and the network between the two",
}

// reportingTransport is Raft's transport that reports whether snapshots arrive, and when a handover begins.
type reportingTransport struct {
	*replication
	tasks     *failing.Tasks
	lifecycle *lifecycle.Tracker
}

// TimeoutNow asks a peer to lead.
func (t reportingTransport) TimeoutNow(id raft.ServerID, at raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.lifecycle.NoteHandover()
	return t.replication.TimeoutNow(id, at, args, resp)
}

// InstallSnapshot sends a snapshot. A follower that is down is no failure of this node.
func (t reportingTransport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.replication.InstallSnapshot(id, at, args, resp, data)
	if err == nil || t.responds(id) {
		t.tasks.Report(taskSendSnapshot.For(peer.NodeOf(string(id))), err)
	}
	return err
}
