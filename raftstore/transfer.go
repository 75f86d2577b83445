package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/registry"
)

// ErrAsked is returned by Transfer for a server that was asked earlier in the same term
// to take over, and did not.
var ErrAsked = raftfix.ErrAsked

// Transfer hands the leadership over to another voter. It returns nil when this node
// has stopped leading, and an error if the voter has not taken over within three
// election timeouts. No voter is asked twice in one term, see ErrAsked.
//
// The voter must first store a new entry, so that a dead one holds up no proposal. Then new
// proposals get ErrNotLeader, and the pending ones complete, which Raft would leave indeterminate.
func (s *Store) Transfer(to string) error {
	servers, err := s.Servers()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(servers, func(m Server) bool { return m.ID == to })
	if i < 0 {
		return fmt.Errorf("transfer leadership: the configuration has no server %s", to)
	}
	id, timeout := raft.ServerID(to), s.elector.timing.transferTimeout()
	var probe registry.Outcome
	err = raftfix.AfterTransfer(timeout, func() (err error) {
		empty := registry.Entry{Wall: time.Now().UnixMilli(), Proposer: s.cfg.Dir.Identity().Node}
		probe, err = s.Propose(empty.Append(nil)).Wait()
		return err
	})
	if err == nil {
		err = s.awaitStored(id, probe.Index)
	}
	if err == nil {
		defer s.proposals.resume()
		s.proposals.pause(raft.ErrLeadershipTransferInProgress, timeout)
		err = s.awaitStored(id, s.raft.LastIndex())
	}
	if err != nil {
		return fmt.Errorf("transfer leadership to %s: %w", to, err)
	}
	return s.transfers.Run(s.raft, id, raft.ServerAddress(servers[i].Addr), timeout, s.raftStopped)
}

// awaitStored waits until a follower has acknowledged an entry, for one election timeout at most.
func (s *Store) awaitStored(id raft.ServerID, index uint64) error {
	for began := time.Now(); s.acks.stored(id) < index; time.Sleep(time.Millisecond) {
		if time.Since(began) > s.elector.timing.silence {
			return errors.New("it does not acknowledge new entries")
		}
	}
	return nil
}

// appendAcks holds the index of the last entry that each follower has acknowledged, which Raft
// does not reveal. The zero value is ready.
type appendAcks struct {
	mu   sync.Mutex
	last map[raft.ServerID]uint64
}

func (a *appendAcks) note(from raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if !resp.Success || len(req.Entries) == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last == nil || len(a.last) >= maxLeaseServers {
		a.last = make(map[raft.ServerID]uint64)
	}
	a.last[from] = req.Entries[len(req.Entries)-1].Index
}

func (a *appendAcks) stored(id raft.ServerID) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last[id]
}
