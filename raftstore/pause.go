package raftstore

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// refusalDelay keeps a leader from sending the same entries many times per second.
const refusalDelay = time.Second

// refusedLeader is the latest leader whose request a paused node has refused. Raft may not know it.
type refusedLeader struct {
	id, addr string
	term     uint64
	heard    time.Time
}

// Paused reports whether this node has no vote, and refuses entries because they would fill its disk.
// The leader keeps sending them, so the pause ends when there is space.
func (s *Store) Paused() bool { return s.paused.Load() }

// pausesAt reports whether this node has to refuse a request, see Paused.
func (s *Store) pausesAt(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(req.Entries) == 0 && req.Term <= s.Term() { // a new term is a write, too
		return false
	}
	paused := s.waitsForSpace(req.Entries)
	if last := s.refusedLeader.Load(); paused && (last == nil || req.Term >= last.term) {
		s.refusedLeader.Store(&refusedLeader{string(req.ID), string(s.cfg.Transport.DecodePeer(req.Addr)), req.Term, time.Now()})
	}
	s.paused.Store(paused)
	return paused
}

// waitsForSpace reports whether this node has no vote, and no space for its unwritten changes and
// these entries, in both the log and state.db. Failed writes would stop it.
func (s *Store) waitsForSpace(entries []*raft.Log) bool {
	servers, _ := s.Servers() // without them, it writes
	if !slices.ContainsFunc(servers, func(m Server) bool { return m.ID == string(s.self) && !m.Voter }) {
		return false
	}
	bytes := s.stateDB.UnwrittenBytes()
	for _, l := range entries {
		bytes += uint64(len(l.Data) + len(l.Extensions))
		if len(l.Extensions) > 0 {
			p, _ := decodePiece(l.Extensions) // the state machine reports an error
			bytes += p.length
		}
	}
	free, size, err := s.cfg.FreeSpace()
	return err == nil && free < 2*bytes+2*diskSize(size).slack()
}
