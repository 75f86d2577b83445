package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// changeTimeout bounds how long a change of the configuration waits for the change
// before it.
const changeTimeout = 5 * time.Second

// Server is one member of Raft's configuration.
type Server struct {
	ID, Addr string
	Voter    bool
}

// Servers returns the latest configuration, whether it is committed or not.
func (s *Store) Servers() ([]Server, error) {
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("read raft configuration: %w", err)
	}
	return serversOf(f.Configuration()), nil
}

func serversOf(c raft.Configuration) (list []Server) {
	for _, m := range c.Servers {
		list = append(list, Server{ID: string(m.ID), Addr: string(m.Address), Voter: m.Suffrage == raft.Voter})
	}
	return list
}

// Bootstrap founds a cluster with this node, reachable at addr, as its only voter. It
// fails on a node that has any Raft state.
func (s *Store) Bootstrap(addr string) error {
	f := s.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		ID: raft.ServerID(s.cfg.Dir.Identity().ServerID()), Address: raft.ServerAddress(addr),
	}}})
	if err := s.awaitFuture("bootstrap", f); err != nil || !s.cfg.ElectAtOnce {
		return err
	}
	s.elector.skipFirstTimeout()
	return nil
}

// AddNonvoter adds a member without a vote, or changes its address. Like AddVoter and
// Remove, it works only on the leader.
func (s *Store) AddNonvoter(id, addr string) error {
	return s.awaitFuture("add non-voter", s.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, changeTimeout))
}

// AddVoter adds a member with a vote, promotes one, or changes its address.
func (s *Store) AddVoter(id, addr string) error {
	return s.awaitFuture("add voter", s.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(addr), 0, changeTimeout))
}

// DemoteVoter takes the vote from a member, which continues to get the log. It works only on
// the leader.
func (s *Store) DemoteVoter(id string) error {
	return s.awaitFuture("demote voter", s.raft.DemoteVoter(raft.ServerID(id), 0, changeTimeout))
}

// Remove removes a member.
func (s *Store) Remove(id string) error {
	return s.awaitFuture("remove server", s.raft.RemoveServer(raft.ServerID(id), 0, changeTimeout))
}

// ErrAsked is returned by Transfer for a server that was asked earlier in the same term
// to take over, and did not.
var ErrAsked = errors.New("this server was asked to take over earlier in this term, and did not")

// Transfer hands the leadership over to another voter. It returns nil when this node
// has stopped leading, and an error if the voter has not taken over within three
// election timeouts.
//
// No voter is asked twice in one term. hashicorp/raft 1.8.0 passes the request to bring
// the voter up to date to the goroutine that replicates to it. If that goroutine has
// not accepted an earlier request, Raft waits without end, and the leader refuses all
// entries until then, even after it was elected again (hashicorp/raft#696).
func (s *Store) Transfer(to string) error {
	servers, err := s.Servers()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(servers, func(m Server) bool { return m.ID == to })
	if i < 0 {
		return fmt.Errorf("transfer leadership: the configuration has no server %s", to)
	}
	if !s.askedToLead.add(to, s.Term()) {
		return fmt.Errorf("transfer leadership to %s: %w", to, ErrAsked)
	}
	err = s.transferTo(servers[i])
	switch {
	case err == nil:
	case wasNeverStarted(err):
		s.askedToLead.remove(to)
	default:
		s.askedToLead.add(to, s.Term()) // if an election came in between, Raft may have asked in the later term
	}
	return err
}

// transferTo starts a transfer as soon as Raft has finished the previous one. Raft
// reports the result of a transfer first, and refuses the next one until its request to
// the voter has returned.
func (s *Store) transferTo(to Server) error {
	timeout := s.elector.timing.transferTimeout()
	deadline := time.Now().Add(2 * timeout) // Raft waits this long for one transfer
	for {
		f := s.raft.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Addr))
		err := s.awaitFuture("transfer leadership to "+to.ID, f)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// askedServers holds the servers that were asked to take over in one term.
type askedServers struct {
	mu   sync.Mutex
	term uint64
	ids  map[string]bool
}

// add remembers a server. It returns false if the server was asked before in that term.
func (a *askedServers) add(id string, term uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if term != a.term {
		a.term, a.ids = term, make(map[string]bool)
	}
	if a.ids[id] {
		return false
	}
	a.ids[id] = true
	return true
}

func (a *askedServers) remove(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.ids, id)
}

// awaitFuture waits for Raft's answer or until Raft has stopped, because Raft leaves
// some futures unanswered when it stops.
func (s *Store) awaitFuture(what string, f raft.Future) error {
	answer := make(chan error, 1)
	go func() { answer <- f.Error() }()
	select {
	case err := <-answer:
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	case <-s.raftStopped:
		return fmt.Errorf("%s: %w", what, ErrClosed)
	}
}
