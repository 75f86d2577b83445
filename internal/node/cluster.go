package node

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// askCluster is the question by which a follower gets the leader's view of the cluster.
const askCluster = "cluster"

// askLeaderFor is how long this node waits for the leader's answer to a question that it
// can also answer by itself, less well.
const askLeaderFor = time.Second

// Cluster returns the cluster as the leader sees it, or as this node sees it if the leader
// does not answer.
func (n *Node) Cluster(ctx context.Context) (wire.Cluster, error) {
	if link := n.uplink.Link(); link != nil {
		asking, cancel := context.WithTimeout(ctx, askLeaderFor)
		defer cancel()
		var c wire.Cluster
		if err := link.Ask(asking, askCluster, nil, &c); err == nil {
			return c, nil
		}
	}
	return n.LocalCluster()
}

// LocalCluster returns the cluster as this node sees it.
func (n *Node) LocalCluster() (wire.Cluster, error) {
	leader, _ := n.store.Leader()
	c := wire.Cluster{
		ClusterID:  n.dir.Identity().ClusterID,
		Leader:     peer.NodeOf(leader),
		Term:       n.store.Term(),
		RulesLevel: n.store.Rules(),
		Nodes:      []wire.Node{},
		Shortages:  n.Shortages(),
		History:    n.historyReach(),
	}
	n.store.View(func(r *registry.Replica, mono time.Duration) {
		c.Revision, c.Protection = r.Revision(), toWireProtection(r.Leases().Holds(r.ClusterNow(mono)))
	})
	if n.terms.Serving() != 0 {
		c.RulesBlocked, c.RulesHeld = n.leader.BlockedRules(), n.leader.HeldRules()
		c.Empty = readReplica(n, (*registry.Replica).IsEmpty) // a replica that lags may only look empty
	}
	nodes, err := n.members.Nodes(leader)
	for _, v := range nodes {
		applied, since := n.serverProgress(v.ServerID)
		disk := n.space.Disk(v.ServerID)
		c.Nodes = append(c.Nodes, wire.Node{
			ID: v.ID, HTTPAddr: v.HTTPAddr, RaftAddr: v.RaftAddr, GossipAddr: v.GossipAddr,
			Role: v.Role, Gossip: v.Gossip, Version: v.Version, BootstrapsAlone: v.BootstrapsAlone, LostVoterData: v.LostVoterData,
			AdmitsNoVoter: v.AdmitsNoVoter,
			Applied:       applied, LastContactMS: since, DiskFull: disk == membership.DiskFull, DiskSlow: disk == membership.DiskSlow,
			BlocksMail: n.space.BlocksMail(v.ServerID), StalenessMS: new(n.serverStaleness(v.ServerID)),
		})
	}
	return c, err
}

// findUnsafeNodes returns the findings of wire.SourceBootstrap, by node id.
func (n *Node) findUnsafeNodes() map[string]incident.Finding {
	nodes, err := n.members.Nodes(n.serverID)
	if err != nil {
		return nil // the findings stand until the next poll
	}

	c := new(wire.Cluster)
	for _, v := range nodes {
		c.Nodes = append(c.Nodes, wire.Node{ID: v.ID, Role: v.Role, Gossip: v.Gossip, BootstrapsAlone: v.BootstrapsAlone})
	}

	found := make(map[string]incident.Finding)
	for _, id := range advice.UnsafeNodes(c) {
		found[id] = incident.Finding{Warning: true, Text: advice.BootstrapRisk + ": " + advice.BootstrapCure(id)}
	}
	return found
}

// Shortages returns what the cluster lacks, the worst first. A follower learns of other nodes some seconds late.
func (n *Node) Shortages() []wire.Shortage { return n.space.Shortages() }

// historyReach returns how far back the history goes, or nil unless this node serves as the leader.
func (n *Node) historyReach() []wire.Reach {
	if n.terms.Serving() == 0 {
		return nil
	}

	var oldestIncident time.Duration
	if ended := n.readIncidents().Ended; len(ended) > 0 {
		oldestIncident = time.Since(ended[len(ended)-1].EndedAt.Time())
	}
	return n.space.Reach(n.cfg.Retention(), oldestIncident)
}

// leaderShortages is Shortages on the serving leader, and nil on other nodes.
func (n *Node) leaderShortages() []wire.Shortage {
	if n.terms.Serving() == 0 {
		return nil
	}
	return n.Shortages()
}

// AnyDiskFull reports whether the disk of some node is nearly full.
func (n *Node) AnyDiskFull() bool { return n.space.AnyDiskFull() }

// toWireProtection returns the leases that are held, for the API.
func toWireProtection(holds []lease.HoldStatus) wire.Protection {
	p := wire.Protection{Active: len(holds) > 0}
	for _, h := range holds {
		p.Holds = append(p.Holds, wire.Held{
			NS: h.NS, Service: h.Service, Held: h.Held, Reason: h.Reason, SinceMS: int64(h.SinceMS), EndsMS: int64(h.EndsMS),
		})
	}
	return p
}

// serverProgress returns how far a server has applied the log, and how many milliseconds ago
// it last answered. Only the leader knows that of other servers.
func (n *Node) serverProgress(server string) (applied uint64, since int64) {
	if server == n.serverID {
		return n.store.Applied(), 0
	}
	if got, ok := n.pulses.Contact(server); ok && n.terms.Leading() != 0 {
		return got.Applied, time.Since(got.Sent).Milliseconds()
	}
	return 0, wire.Unknown
}

// serverStaleness returns how old the replica of a server may be, in milliseconds. Only the
// leader knows that of other servers, from their answers to its pulses.
func (n *Node) serverStaleness(server string) int64 {
	if server == n.serverID {
		if s := n.Status(); s.StalenessKnown {
			return s.Staleness.Milliseconds()
		}
	} else if got, ok := n.pulses.Contact(server); ok && n.terms.Leading() != 0 {
		if stale, known := got.Staleness(); known {
			return stale.Milliseconds()
		}
	}
	return wire.Unknown
}
