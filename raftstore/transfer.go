package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// ErrAsked is returned by Transfer for a server that was asked earlier in the same term
// to take over, and did not.
var ErrAsked = raftfix.ErrAsked

var errNoVote = errors.New("it has no vote")

// Transfer hands the leadership over to another voter. It returns nil when this node
// has stopped leading, and an error if the voter has not taken over within three
// election timeouts. No voter is asked twice in one term, see ErrAsked.
//
// The voter must first store a new entry, so that a dead one holds up no proposal. Then new
// proposals get ErrNotLeader, and the pending ones complete, which Raft would leave indeterminate.
//
// The configuration may change meanwhile. Raft refuses changes once it begins its own part, and sends the
// whole log before it asks the server to take over. A server that finds its demotion there refuses.
func (s *Store) Transfer(to string) error {
	if _, err := s.findVoter(to); err != nil {
		return fmt.Errorf("transfer leadership to %s: %w", to, err)
	}
	id, timeout := raft.ServerID(to), s.timing.TransferTimeout()
	if s.transfers.Asked(id, s.Term()) {
		return fmt.Errorf("transfer leadership to %s: %w", to, ErrAsked)
	}
	// A leader whose disk hangs completes no proposal, so it hands over without waiting for them.
	hangs := func() bool { return s.DiskWait() > s.timing.Silence }
	next := s.raft.LastIndex() + 1
	err := raftfix.AfterTransfer(timeout, func() error {
		probe := make(chan error, 1) // an entry for the registry would restart its estimate of cluster time
		go func() { probe <- raftfix.Result(s.raft.Barrier(timeout), s.raftStopped) }()
		if poll(timeout, func() bool { return len(probe) > 0 || hangs() }); len(probe) > 0 {
			return <-probe
		}
		return nil
	})
	if err == nil {
		err = s.awaitStored(id, next)
	}
	if err == nil {
		s.proposals.pause(raft.ErrLeadershipTransferInProgress)
		defer s.proposals.resume()
		poll(timeout, func() bool { return !s.proposals.hasPending() || hangs() })
		err = s.awaitStored(id, s.raft.LastIndex())
	}
	var successor Server
	if err == nil { // again, because a request that the server refuses would cost this leader its lease
		successor, err = s.findVoter(to)
	}
	if err != nil {
		return fmt.Errorf("transfer leadership to %s: %w", to, err)
	}
	return s.transfers.Run(s.raft, id, raft.ServerAddress(successor.Addr), timeout, s.raftStopped)
}

// findVoter returns a voter of the latest configuration.
func (s *Store) findVoter(id string) (Server, error) {
	servers, err := s.Servers()
	if err != nil {
		return Server{}, err
	}

	switch i := slices.IndexFunc(servers, func(m Server) bool { return m.ID == id }); {
	case i < 0:
		return Server{}, errors.New("the configuration has no such server")
	case !servers[i].Voter:
		return Server{}, errNoVote
	default:
		return servers[i], nil
	}
}

// awaitStored waits until a follower has acknowledged an entry, for one election timeout at most.
func (s *Store) awaitStored(id raft.ServerID, index uint64) error {
	if !poll(s.timing.Silence, func() bool { return s.elector.HasStored(id, s.Term(), index) }) {
		return errors.New("it does not acknowledge new entries")
	}
	return nil
}

// poll reports whether a condition comes true in time.
func poll(timeout time.Duration, holds func() bool) bool {
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(began) >= timeout {
			return false
		}
	}
	return true
}
