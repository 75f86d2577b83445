package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// ErrNameTaken is passed to OnRefused if another live process has this node's name and
// takes precedence.
var ErrNameTaken = errors.New("node name is taken")

// ErrRemoved is passed to OnRefused if the operator removed this node.
var ErrRemoved = errors.New("this node was removed from its cluster")

// claim holds what decides which of two processes keeps their common name.
type claim struct {
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id,omitempty"`
	Started     int64  `json:"started"` // Unix milliseconds, on its own clock
	RaftAddr    string `json:"raft_addr"`
}

func claimOf(p gossip.Member) claim {
	return claim{Incarnation: p.Incarnation, ClusterID: p.ClusterID, Started: p.Started, RaftAddr: p.RaftAddr}
}

// outranks says whether c takes precedence: a process that belongs to a cluster before
// one that does not, then the one that started earlier. Both sides get the same result.
// A claim does not outrank itself.
func (c claim) outranks(other claim) bool {
	return cmp.Or(compareBool(c.ClusterID != "", other.ClusterID != ""),
		cmp.Compare(other.Started, c.Started), cmp.Compare(other.Incarnation, c.Incarnation)) > 0
}

// refusal tells a process to stop.
type refusal struct {
	Removed bool  `json:"removed,omitempty"` // the operator removed its node
	Claim   claim `json:"claim,omitzero"`    // otherwise: the caller, which has the same name
}

// nameGuard tells other processes with this node's name to stop, and handles such a
// request from them.
type nameGuard struct {
	peers     Peers
	processes func() []gossip.Member
	servers   func() ([]raftstore.Server, error)
	onRefused func(error)
}

func (g nameGuard) registerHandler(peers Peers) {
	handleCall(peers, methodRefuse, func(_ context.Context, from peer.Identity, r refusal) (any, error) {
		return struct{}{}, g.handleRefusal(from, r)
	})
}

// ownProcess returns this process as gossip announces it.
func (g nameGuard) ownProcess() (gossip.Member, bool) {
	for _, p := range g.processes() {
		if p.Self {
			return p, true
		}
	}
	return gossip.Member{}, false
}

// handleRefusal handles the request to stop. It first checks that the caller takes
// precedence.
func (g nameGuard) handleRefusal(from peer.Identity, r refusal) error {
	self, ok := g.ownProcess()
	switch {
	case !ok:
		return errors.New("gossip does not know this process yet")
	case r.Removed && from.ClusterID != "" && from.ClusterID == self.ClusterID:
		g.onRefused(fmt.Errorf("%w %s by its operator: to add it again, start it with an empty data directory", ErrRemoved, self.ClusterID))
		return nil
	case from.Node != self.Node:
		return fmt.Errorf("%s does not have the same name as %s", from.ServerID(), serverID(self))
	case g.hasReplaced(self, from), !r.Claim.outranks(claimOf(self)):
		return fmt.Errorf("%s keeps its name, because it takes precedence", serverID(self))
	}
	g.onRefused(fmt.Errorf("%w: node name %s is already used by a live node at %s; choose another --node-id, and an empty data directory",
		ErrNameTaken, self.Node, r.Claim.RaftAddr))
	return nil
}

// hasReplaced says whether this process has replaced the caller in Raft's
// configuration. The caller may not know that if it was paused at the time.
func (g nameGuard) hasReplaced(self gossip.Member, from peer.Identity) bool {
	servers, err := g.servers()
	return err == nil && findServer(servers, serverID(self)) != nil && findServer(servers, from.ServerID()) == nil
}

// defendName tells every live process to stop that has this node's name and a lower
// claim to it. It returns the errors of the calls that failed.
func (g nameGuard) defendName(ctx context.Context) error {
	self, ok := g.ownProcess()
	if !ok {
		return nil
	}
	var errs []error
	for _, p := range g.processes() {
		if p.Self || !p.Live() || p.Node != self.Node || !claimOf(self).outranks(claimOf(p)) {
			continue
		}
		if err := g.sendRefusal(ctx, p, refusal{Claim: claimOf(self)}); err != nil {
			errs = append(errs, fmt.Errorf("tell %s at %s that its name is taken: %w", serverID(p), p.RaftAddr, err))
		}
	}
	return errors.Join(errs...)
}

func (g nameGuard) sendRefusal(ctx context.Context, p gossip.Member, r refusal) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return g.peers.Call(ctx, p.RaftAddr, serverID(p), methodRefuse, r, nil)
}
