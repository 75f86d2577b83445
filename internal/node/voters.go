package node

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// countMissingVoters returns how many voters there are, and how many of them gossip does not
// know as live. Gossip needs no leader, so an election changes nothing. A leader that has served
// for a while also counts those that do not keep up with it. Demoted servers count while one is missing.
func (n *Node) countMissingVoters() wire.Voters {
	status := n.raftStatus.Load()
	if status == nil {
		return wire.Voters{}
	}
	v, processes := wire.Voters{Total: len(status.voters)}, n.gossip.Processes()
	settled := n.terms.Serving() != 0 && status.leader == n.serverID && n.terms.ServedFor() > healthyStaleness
	isMissing := func(id string) bool {
		live := slices.ContainsFunc(processes, func(m gossip.Member) bool { return m.Live() && serverOf(&m) == id })
		lags := settled && n.serverStaleness(id) > healthyStaleness.Milliseconds()
		return id != n.serverID && (!live || lags)
	}

	for _, id := range slices.Concat(status.voters, status.demoted) {
		if isMissing(id) {
			v.Missing++
		}
	}
	if slices.ContainsFunc(status.demoted, isMissing) {
		v.Total += len(status.demoted)
	}
	return v
}

// watchedNodes returns the nodes whose loss is an incident, by node id: the voters, and the other servers except
// edges and those that were stopped gracefully. A new leader reaches nobody until it has heard from them.
// A demoted server counts as a voter, because the cluster survives fewer failures without it.
func (n *Node) watchedNodes() map[string]incident.Node {
	const maxSilence = 3 * time.Second
	servers, _ := n.store.Servers() // it cannot fail on a node that leads
	nodes, demoted := map[string]incident.Node{}, n.members.Demoted(servers)

	processes, spares := map[string]gossip.Member{}, 0
	for _, m := range n.gossip.Members() {
		processes[serverOf(&m)] = m
	}
	for _, s := range servers {
		if p := processes[s.ID]; !s.Voter && p.Live() && p.Role != membership.RoleEdge && !n.space.MustStepAside(s.ID) {
			spares++
		}
	}

	for i, s := range servers {
		name, p := peer.NodeOf(s.ID), processes[s.ID]
		voter := s.Voter || slices.Contains(demoted, s.ID)
		if !voter && (p.Role == membership.RoleEdge || p.Status == gossip.StatusLeft) {
			continue
		}
		if nodes[name].Reached { // as another incarnation
			continue
		}

		got, heard := n.pulses.Contact(s.ID)
		node := incident.Node{Voter: voter, Reached: s.ID == n.serverID || heard && time.Since(got.Sent) < maxSilence}
		if !node.Voter && !node.Reached {
			node.Crashed, node.Spares = p.Status == gossip.StatusDead, spares
			node.Replaced = slices.ContainsFunc(servers[i:], func(later raftstore.Server) bool { return later.Voter })
			if p.Live() {
				node.Spares = max(spares-1, 0)
			}
		}
		nodes[name] = node
	}
	return nodes
}

// healthyStaleness is how old the replica of a healthy voter may be. It covers a voter that is
// silent as well as one that responds but cannot keep up.
const healthyStaleness = 3 * time.Second

// voterHealth returns how many voters are healthy and which, as the serving leader sees them.
// If two incarnations of a node vote, its name is healthy only if both are.
func (n *Node) voterHealth(voters []string) (healthy int, byName map[string]bool) {
	members := n.gossip.Members()
	byName = make(map[string]bool, len(voters))
	for _, id := range voters {
		left := slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Status == gossip.StatusLeft && serverOf(&m) == id })
		ok := id == n.serverID || !left && n.serverStaleness(id) <= healthyStaleness.Milliseconds()
		if ok {
			healthy++
		}
		other, seen := byName[peer.NodeOf(id)]
		byName[peer.NodeOf(id)] = ok && (other || !seen)
	}
	return healthy, byName
}

func serverOf(m *gossip.Member) string { return m.Node + "/" + m.Incarnation }

// countUnseenVoters returns how many voters gossip does not see as alive.
func (n *Node) countUnseenVoters() float64 {
	count := 0
	for _, m := range n.gossip.Members() {
		if !m.Live() && slices.Contains(n.raftStatus.voters(), serverOf(&m)) {
			count++
		}
	}
	return float64(count)
}
