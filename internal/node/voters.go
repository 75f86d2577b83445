package node

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
)

// countMissingVoters returns how many voters there are, and how many of them gossip does not
// know as live. Gossip needs no leader, so an election changes nothing. A leader that has served
// for a while also counts those that do not keep up with it.
func (n *Node) countMissingVoters() wire.Voters {
	status := n.raftStatus.Load()
	if status == nil {
		return wire.Voters{}
	}
	v, processes := wire.Voters{Total: len(status.voters)}, n.gossip.Processes()
	settled := n.serving.Load() != 0 && status.leader == n.serverID && time.Since(*n.metrics.servingSince.Load()) > healthyStaleness
	for _, id := range status.voters {
		live := slices.ContainsFunc(processes, func(m gossip.Member) bool { return m.Live() && serverOf(&m) == id })
		if id != n.serverID && (!live || settled && n.serverStaleness(id) > healthyStaleness.Milliseconds()) {
			v.Missing++
		}
	}
	return v
}

// reachedVoters says for the node id of each voter whether it responds to this leader. A new leader
// reaches nobody until it has heard from them.
func (n *Node) reachedVoters() map[string]bool {
	const maxSilence = 3 * time.Second
	reached := map[string]bool{}
	if status := n.raftStatus.Load(); status != nil {
		for _, id := range status.voters {
			got, heard := n.contacts.lastContact(id)
			reached[nodeOf(id)] = reached[nodeOf(id)] || id == n.serverID || heard && time.Since(got.sent) < maxSilence
		}
	}
	return reached
}
