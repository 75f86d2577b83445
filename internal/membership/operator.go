package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

var (
	// ErrUnknownNode is returned if the node to be removed is not in Raft's
	// configuration.
	ErrUnknownNode = errors.New("no such node in the cluster")
	// ErrQuorum is returned if no healthy majority would remain after the operation.
	ErrQuorum = errors.New("no healthy majority would remain")
	// ErrNoLeader is returned if no leader is known, or if the leader lost its
	// leadership during the operation.
	ErrNoLeader = errors.New("no leader")

	// errLeaderSilent is the ErrNoLeader for a leader that did not answer, or that was
	// deposed before it knew the outcome.
	errLeaderSilent = fmt.Errorf("%w that responds", ErrNoLeader)
)

// leaderRequest is an operator's request that a node forwards to the leader.
type leaderRequest struct {
	Node string `json:"node,omitempty"`
}

// leaderAnswer is the result. Code stands for one of the errors above.
type leaderAnswer struct {
	Code    string `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
	Kept    bool   `json:"kept,omitempty"` // the leader has kept its leadership, see StillLeadingError
}

// answerCodes maps errors to codes. The first match counts, so errLeaderSilent must
// come before ErrNoLeader, which it wraps.
var answerCodes = []struct {
	code string
	err  error
}{{"unknown_node", ErrUnknownNode}, {"quorum", ErrQuorum}, {"unheard", errLeaderSilent}, {"no_leader", ErrNoLeader}}

// newLeaderAnswer encodes the result of a request, so that decodeError returns an
// equivalent error on the other node.
func newLeaderAnswer(err error) leaderAnswer {
	if err == nil {
		return leaderAnswer{}
	}
	_, kept := errors.AsType[*StillLeadingError](err)
	for _, known := range answerCodes {
		if errors.Is(err, known.err) {
			return leaderAnswer{Code: known.code, Message: err.Error(), Kept: kept}
		}
	}
	return leaderAnswer{Code: "failed", Message: err.Error()}
}

// decodeError returns the error that newLeaderAnswer has encoded.
func (a leaderAnswer) decodeError() error {
	if a.Kept {
		return &StillLeadingError{a.Message}
	}
	for _, known := range answerCodes {
		if a.Code == known.code {
			detail, ok := strings.CutPrefix(a.Message, known.err.Error())
			if !ok {
				detail = ": " + a.Message
			}
			return fmt.Errorf("%w%s", known.err, detail)
		}
	}
	if a.Code != "" {
		return errors.New(a.Message)
	}
	return nil
}

func (m *Membership) registerOperatorCalls() {
	m.registerOperatorCall(methodRemove, func(ctx context.Context, req leaderRequest) error { return m.removeOnLeader(ctx, req.Node) })
	m.registerOperatorCall(methodTransfer, func(ctx context.Context, _ leaderRequest) error { return m.transferOnLeader(ctx, "") })
	m.registerOperatorCall(methodTransferTo, func(ctx context.Context, req leaderRequest) error { return m.transferOnLeader(ctx, req.Node) })
}

func (m *Membership) registerOperatorCall(method string, f func(context.Context, leaderRequest) error) {
	handleCall(m.config.Peers, method, func(ctx context.Context, from peer.Identity, req leaderRequest) (any, error) {
		if own := m.config.Dir.Identity().ClusterID; own == "" || from.ClusterID != own {
			return nil, fmt.Errorf("%s does not belong to cluster %q", from.ServerID(), own)
		}
		return newLeaderAnswer(f(ctx, req)), nil
	})
}

// RemoveNode removes a node from Raft's configuration and tells its process to stop. It
// works on any node, which forwards the request to the leader. The node cannot return
// with the same data directory; see RemovalLog. The error is ErrUnknownNode,
// ErrQuorum, ErrNoLeader, or that of the change.
//
// If the leader itself is removed, it may stop before its answer arrives. So after a
// lost answer RemoveNode asks again. If the node was known before and is unknown then,
// it was removed.
func (m *Membership) RemoveNode(ctx context.Context, node string) error {
	var deadline time.Time // when to stop asking again; zero until an answer was lost
	_, servers := m.refreshAddresses()
	known := len(serversOfNode(servers, node)) > 0
	for {
		err := m.removeOrForward(ctx, node)
		if deadline.IsZero() && errors.Is(err, errLeaderSilent) {
			deadline = time.Now().Add(contactGrace)
		}
		switch {
		case !deadline.IsZero() && known && errors.Is(err, ErrUnknownNode):
			return nil
		case deadline.IsZero() || !errors.Is(err, ErrNoLeader):
			return err
		}
		if time.Now().After(deadline) || !backoff.Sleep(ctx, retryPause) {
			return err
		}
	}
}

func (m *Membership) removeOrForward(ctx context.Context, node string) error {
	if !m.config.Store.IsLeader() {
		return m.forwardToLeader(ctx, methodRemove, leaderRequest{Node: node})
	}
	return m.removeOnLeader(ctx, node)
}

// Transfer makes another voter lead: the node with the name to, or the best one if to is
// empty. It works on any node, which forwards the request to the leader. The error is
// ErrUnknownNode, ErrNoLeader, or one that says why that node cannot lead.
func (m *Membership) Transfer(ctx context.Context, to string) error {
	switch {
	case m.config.Store.IsLeader():
		return m.transferOnLeader(ctx, to)
	case to == "":
		return m.forwardToLeader(ctx, methodTransfer, leaderRequest{})
	}
	return m.forwardToLeader(ctx, methodTransferTo, leaderRequest{Node: to})
}

// forwardToLeader sends an operator's request to the leader.
func (m *Membership) forwardToLeader(ctx context.Context, method string, req leaderRequest) error {
	var answer leaderAnswer
	if err := m.callLeader(ctx, method, req, &answer); err != nil {
		return err
	}
	return answer.decodeError()
}

// callLeader calls the leader, which must be another node.
func (m *Membership) callLeader(ctx context.Context, method string, req, resp any) error {
	leader, _ := m.config.Store.Leader()
	addr, known := m.config.Book.Addr(leader)
	if leader == "" || !known || leader == m.config.Dir.Identity().ServerID() {
		return ErrNoLeader
	}
	if err := m.config.Peers.Call(ctx, addr, leader, method, req, resp); err != nil {
		return fmt.Errorf("%w: ask %s: %w", errLeaderSilent, leader, err)
	}
	return nil
}

const (
	// retryPause is the pause between two attempts while the leadership changes.
	retryPause = 50 * time.Millisecond
	// contactGrace is how long after its election a leader waits for messages of the
	// other servers before their silence counts. They need five round trips for the first.
	contactGrace = 3 * time.Second
	// confirmTimeout leaves time to refuse an operator's request before its deadline.
	confirmTimeout = 2 * time.Second
)

// removeOnLeader removes every server that belongs to the node. If that is the leader
// itself, it hands over first, and the next leader removes it.
func (m *Membership) removeOnLeader(ctx context.Context, node string) error {
	select {
	case m.changeLock <- struct{}{}:
		defer func() { <-m.changeLock }()
	case <-ctx.Done():
		return fmt.Errorf("another change of members is in progress: %w", ctx.Err())
	}
	if !m.config.Store.IsLeader() {
		return ErrNoLeader
	}
	v := m.currentView()
	doomed := serversOfNode(v.Servers, node)
	if len(doomed) == 0 {
		return fmt.Errorf("%w: %s", ErrUnknownNode, node)
	}
	for _, s := range doomed {
		if s.Voter {
			// A spare should get a vote first. If no spare applies the entry in time, the removal proceeds.
			needsSpare := s.ID != v.Self && countVoters(v.Servers) == minVoters && len(v.spares()) > 0
			v = m.confirm(ctx, func(v *View) bool { return v.quorumWithout(s.ID) && (!needsSpare || len(v.readySpares()) > 0) })
			if !m.config.Store.IsLeader() {
				return ErrNoLeader // the voters respond only to a leader
			}
			if !v.quorumWithout(s.ID) {
				return fmt.Errorf("%w without %s", ErrQuorum, s.ID)
			}
		}
		if s.ID == v.Self {
			return m.handOverAndRemove(ctx, node)
		}
		if first := v.planRemoval(s, ""); first.Verb == Promote {
			if err := m.config.Store.AddVoter(first.ServerID, first.Addr); err != nil {
				return fmt.Errorf("%w: promote %s: %w", errLeaderSilent, first.ServerID, err)
			}
		}
		err := m.config.Removals.Record(ctx, s.ID) // first, so that the next leader completes the removal
		if err == nil {
			err = m.config.Store.Remove(s.ID)
		}
		if err != nil {
			return fmt.Errorf("%w: the removal of %s may yet take effect: %w", errLeaderSilent, s.ID, err)
		}
		m.log.Warn("the operator has removed a node", "server", s.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second/2) // the node may hang, and later rounds try again
	defer cancel()
	m.stopRemovedProcesses(ctx)
	return nil
}

// confirm commits an entry, and returns a view in which only the servers that have applied it are in
// contact. It waits up to confirmTimeout for a view that suffices. A server may have died since its last
// message, and one whose disk hangs still sends messages.
func (m *Membership) confirm(ctx context.Context, suffices func(*View) bool) View {
	v := m.currentView()
	if self := findServer(v.Servers, v.Self); self == nil || m.config.Store.AddVoter(self.ID, self.Addr) != nil { // changes nothing
		clear(v.Contacts)
		return v
	}
	for began, index := time.Now(), m.config.Store.Committed(); ; {
		v = m.currentView()
		maps.DeleteFunc(v.Contacts, func(_ string, c Contact) bool { return c.Applied < index })
		if suffices(&v) || time.Since(began) > confirmTimeout || !backoff.Sleep(ctx, retryPause) {
			return v
		}
	}
}

func serversOfNode(servers []raftstore.Server, node string) []raftstore.Server {
	var list []raftstore.Server
	for _, s := range servers {
		if peer.NodeOf(s.ID) == node {
			list = append(list, s)
		}
	}
	return list
}

// handOverAndRemove hands over the leadership, and asks the next leader to remove this
// node.
func (m *Membership) handOverAndRemove(ctx context.Context, node string) error {
	if err := m.HandOver(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		err := m.forwardToLeader(ctx, methodRemove, leaderRequest{Node: node})
		unasked := errors.Is(err, ErrNoLeader) && !errors.Is(err, errLeaderSilent)
		if !unasked || !backoff.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// stopRemovedProcesses tells live processes to stop that do not belong to the cluster
// any more: those that the operator removed, and those whose node has returned as
// another server.
func (m *Membership) stopRemovedProcesses(ctx context.Context) {
	processes, servers := m.refreshAddresses()
	removed, _ := removedServers(m.config.Removals)
	own := m.config.Dir.Identity().ClusterID
	for _, p := range processes {
		out := findServer(servers, serverID(p)) == nil && (removed[serverID(p)] || m.isReplaced(p, processes, servers))
		if p.Self || !p.Live() || p.ClusterID != own || !out {
			continue
		}
		if err := m.names.sendRefusal(ctx, p, refusal{Removed: true}); err != nil {
			m.log.Debug("cannot tell a removed node to stop", "server", serverID(p), "error", err)
		}
	}
}

// isReplaced says whether another incarnation of p's node is a live server.
func (m *Membership) isReplaced(p gossip.Member, processes []gossip.Member, servers []raftstore.Server) bool {
	for _, s := range serversOfNode(servers, p.Node) {
		contact, known := m.config.Contact(s.ID)
		if s.ID != serverID(p) && (s.ID == m.config.Dir.Identity().ServerID() || known && contact.Age <= contactFresh) {
			return true
		}
	}
	return false
}
