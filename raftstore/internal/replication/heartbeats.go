package replication

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// maxSilence is how long after an accepted request was sent a heartbeat leaves, unless the follower has
// accepted a later one. It exceeds idleRepeat, and is less than the 360 ms that Raft may leave between two heartbeats.
const maxSilence = 300 * time.Millisecond

// heartbeats holds back Raft's heartbeats while they would tell neither side anything. Each request of a
// pipeline shows the follower that the leader runs, and each response shows the leader that it still leads.
// Heartbeats are needed when the pipeline is broken or waits for a disk. The zero value is ready to use.
type heartbeats struct {
	mu       sync.Mutex
	accepted map[raft.ServerID]time.Time // when the last accepted request was sent, for each open pipeline
	released notify.Signal
}

// isHeartbeat reports whether a request says nothing about the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// noteAccepted records that a follower has accepted a request of its pipeline.
func (h *heartbeats) noteAccepted(id raft.ServerID, sent time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.accepted == nil {
		h.accepted = make(map[raft.ServerID]time.Time)
	}
	h.accepted[id] = sent
}

// noteClosed releases the heartbeats of a follower whose pipeline has ended.
func (h *heartbeats) noteClosed(id raft.ServerID) {
	h.mu.Lock()
	defer h.mu.Unlock()

	delete(h.accepted, id)
	h.released.Broadcast()
}

// hold returns when a heartbeat to the follower is needed.
func (h *heartbeats) hold(id raft.ServerID) {
	for {
		wait, released := h.untilNeeded(id)
		if wait <= 0 {
			return
		}

		select {
		case <-released:
		case <-time.After(wait):
		}
	}
}

func (h *heartbeats) untilNeeded(id raft.ServerID) (wait time.Duration, released <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()

	sent, open := h.accepted[id]
	if !open {
		return 0, nil
	}
	return backoff.UntilTick(sent, maxSilence), h.released.Next()
}
