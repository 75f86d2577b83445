package raftlog

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// A leader writes entries to its disk while it sends them to the followers (section 10.2.1 of
// Ongaro's dissertation). Raft believes that the leader has them as soon as StoreLogs returns, so
// its commit index may be ahead of the truth. Three rules keep that from having any effect:
//
//   - The state machine waits for the write before it applies an entry or takes a snapshot (AwaitSynced).
//   - Followers and callers get a commit index that ends before the write (LimitToSynced).
//   - The write holds writeLock. So it ends before the node stores a later term, which precedes
//     every vote and every acknowledgement to another leader.

// leaderWrite is a write of the leader's own entries that Raft does not wait for.
type leaderWrite struct {
	first uint64        // index of its first entry
	done  chan struct{} // closed when it has ended
	err   error
}

// mayOverlap reports whether the entries are commands or barriers that this node has just created as the
// leader. A barrier changes nothing, but Raft acts on the commit of any other entry without the state machine.
func (s *Store) mayOverlap(logs []*raft.Log) bool {
	return s.LeadsIn != nil && s.LeadsIn(logs[0].Term) &&
		!slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand && l.Type != raft.LogBarrier })
}

// overlap adds entries to the log at once, and writes them in a goroutine. That takes over the
// caller's writeLock, so Close waits for it.
func (s *Store) overlap(logs []*raft.Log, records [][]byte, batch []byte) {
	w := &leaderWrite{first: logs[0].Index, done: make(chan struct{})}
	s.unsynced.Store(w)
	s.addJournaled(records)
	s.entriesStored(logs, records)
	go func() {
		defer s.writeLock.Unlock()
		defer close(w.done)
		if w.err = s.writeOverlapped(batch); w.err != nil {
			s.disk.ReportFatal(fmt.Errorf("%w: log append: %w", watchdog.ErrDisk, w.err))
			return
		}
		s.unsynced.Store(nil)
	}()
}

// writeOverlapped retries on a full disk, because Raft cannot be told of an error any more. It
// counts the attempts itself: any successful read resets the watchdog's count.
func (s *Store) writeOverlapped(batch []byte) error {
	err := s.writeJournal(batch)
	for tries := 1; err != nil && tries < watchdog.MaxSoftErrors && s.disk.WriteError() == nil; tries++ {
		backoff.Sleep(context.Background(), watchdog.FullDiskRetry)
		err = s.drainJournal()
	}
	return err
}

// LimitToSynced lowers a commit index of Raft to the entries that are on this node's disk.
func (s *Store) LimitToSynced(index uint64) uint64 {
	if w := s.unsynced.Load(); w != nil {
		return min(index, w.first-1)
	}
	return index
}

// AwaitSynced waits until an entry of the log is on this node's disk, or the disk has failed.
func (s *Store) AwaitSynced(index uint64) error {
	w := s.unsynced.Load()
	if w == nil || index < w.first {
		return nil
	}
	<-w.done
	return w.err
}
