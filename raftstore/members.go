package raftstore

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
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

// Bootstrap creates a cluster with this node, reachable at addr, as its only voter. It
// fails on a node that has any Raft state.
func (s *Store) Bootstrap(addr string) error {
	f := s.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		ID: s.self, Address: raft.ServerAddress(addr),
	}}})
	if err := s.awaitFuture("bootstrap", f); err != nil || !s.cfg.ElectAtOnce {
		return err
	}
	s.elector.SkipFirstTimeout()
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

// awaitFuture waits until a future is complete or Raft has stopped.
func (s *Store) awaitFuture(what string, f raft.Future) error {
	return raftfix.Await(what, f, s.raftStopped)
}
