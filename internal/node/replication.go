package node

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Bounds of a request that waits until its peer answers heartbeats again.
const (
	replicationWait = time.Minute // longest wait: the peer may have been removed
	replicationLook = 100 * time.Millisecond
	peersMax        = 1024 // remembered peers; with more all are forgotten until they answer again
)

// replication is Raft's transport with shorter waits. While a peer is away, Raft pauses
// between attempts to send it entries, for up to 10 s, and nothing ends the pause early.
// A peer that is back would not count for a majority for that long. So an attempt that
// fails does not return at once: it is repeated as soon as the peer answers a heartbeat,
// which Raft sends all the time.
type replication struct {
	*raft.NetworkTransport
	leads    func(term uint64) bool // whether this node leads in that term
	patience time.Duration          // how long a peer that is asked to lead may take to answer

	mu       sync.Mutex                      // guards what follows
	answered map[raft.ServerID]chan struct{} // closed at the next answer to a heartbeat
	last     map[raft.ServerID]time.Time     // when the last one came
}

func newReplication(t *raft.NetworkTransport, leads func(term uint64) bool, patience time.Duration) *replication {
	return &replication{NetworkTransport: t, leads: leads, patience: patience, answered: make(map[raft.ServerID]chan struct{}), last: make(map[raft.ServerID]time.Time)}
}

// AppendEntries sends heartbeats and entries. Where sending entries fails, it tries once
// more as soon as the peer answers a heartbeat.
func (r *replication) AppendEntries(id raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := r.NetworkTransport.AppendEntries(id, at, args, resp)
	if isHeartbeat(args) {
		if err == nil {
			r.noteAnswer(id)
			r.wakeWaiting(id)
		}
		return err
	}
	if err == nil || !r.awaitHeartbeat(id, args.Term) {
		return err
	}
	return r.NetworkTransport.AppendEntries(id, at, args, resp)
}

// errNoTakeover is returned for a peer that was asked to lead and did not answer.
var errNoTakeover = errors.New("no answer in time")

// TimeoutNow asks a peer to lead, and waits for its answer as long as for an
// election. Raft takes no entries until this returns, and would wait for as long as
// the transport does where the peer hangs: 5 s.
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
	select {
	case a := <-answered:
		*resp = a.resp
		return a.err
	case <-time.After(r.patience):
		return errNoTakeover
	}
}

// isHeartbeat says that a request is a heartbeat, which carries no entries.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && args.LeaderCommitIndex == 0
}

// noteAnswer notes that a peer answered a heartbeat now.
func (r *replication) noteAnswer(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.last) >= peersMax {
		clear(r.last)
	}
	r.last[id] = time.Now()
}

// answersHeartbeats says that a peer answered a heartbeat in the last three election
// time-outs, in each of which Raft sends ten.
func (r *replication) answersHeartbeats(id raft.ServerID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, known := r.last[id]
	return known && time.Since(last) < 3*r.patience
}

// wakeWaiting wakes the requests that wait for a peer.
func (r *replication) wakeWaiting(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if answered, ok := r.answered[id]; ok {
		close(answered)
		delete(r.answered, id)
	}
}

// nextAnswer returns a channel that is closed when the peer answers a heartbeat.
func (r *replication) nextAnswer(id raft.ServerID) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.answered[id] == nil {
		r.answered[id] = make(chan struct{})
	}
	return r.answered[id]
}

// awaitHeartbeat waits until the peer answers a heartbeat. It returns false after
// replicationWait, and when this node leads no longer.
func (r *replication) awaitHeartbeat(id raft.ServerID, term uint64) bool {
	answered := r.nextAnswer(id)
	tick := time.NewTicker(replicationLook)
	defer tick.Stop()
	for began := time.Now(); r.leads(term) && time.Since(began) < replicationWait; {
		select {
		case <-answered:
			return true
		case <-tick.C:
		}
	}
	r.wakeWaiting(id) // forgets the channel
	return false
}
