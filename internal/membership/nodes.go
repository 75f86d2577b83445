package membership

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// roleEdge is the role in gossip of a node that never votes.
const roleEdge = "edge"

// serverID returns the id of a process in Raft's configuration.
func serverID(p gossip.Member) string { return p.Node + "/" + p.Incarnation }

func memberNode(p gossip.Member) string { return p.Node }

// currentProcesses returns the current process for each key. If several processes have
// the same key, it is a live one before a dead one, and then the one that started last.
func currentProcesses(processes []gossip.Member, key func(gossip.Member) string) map[string]gossip.Member {
	best := make(map[string]gossip.Member, len(processes))
	for _, p := range processes {
		b, known := best[key(p)]
		if !known || compareProcesses(p, b) > 0 {
			best[key(p)] = p
		}
	}
	return best
}

func compareProcesses(a, b gossip.Member) int {
	return cmp.Or(compareBool(a.Live(), b.Live()), compareBool(a.Self, b.Self),
		cmp.Compare(a.Started, b.Started), cmp.Compare(a.GossipAddr, b.GossipAddr))
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// clusterIDs returns the ids of the clusters that live processes belong to, sorted.
func clusterIDs(processes []gossip.Member) []string {
	seen := make(map[string]bool)
	for _, p := range processes {
		if p.Live() && p.ClusterID != "" {
			seen[p.ClusterID] = true
		}
	}
	return slices.Sorted(maps.Keys(seen))
}

// Roles of a node in the cluster.
const (
	RoleLeader  = "leader"
	RoleVoter   = "voter"
	RoleJoining = "joining" // does not vote, or not yet
	RoleEdge    = "edge"    // never votes
)

// NodeView is the state of one node as gossip and Raft on this node see it.
type NodeView struct {
	ID         string
	ServerID   string
	HTTPAddr   string // empty if gossip does not know the node
	RaftAddr   string
	GossipAddr string
	Role       string // one of the roles above
	Gossip     string // one of gossip's statuses; dead if gossip does not know the node
	Version    string
	// BootstrapsAlone says that the node could bootstrap a cluster by itself if it lost its data.
	BootstrapsAlone bool
	// AdmitsNoVoter says that such a node is the only voter.
	AdmitsNoVoter bool
	// LostVoterData says that a voter has the name of the node, and another data directory.
	LostVoterData bool
}

// Nodes returns the nodes in Raft's configuration, and the live nodes that may still be
// added to it, sorted by id. leader is the server id of the leader, or empty.
func (m *Membership) Nodes(leader string) ([]NodeView, error) {
	servers, err := m.config.Store.Servers()
	if err != nil {
		return nil, err
	}
	removed, _ := removedServers(m.config.Removals)
	return listNodes(m.config.Gossip.Processes(), servers, m.config.Dir.Identity().ClusterID, removed, leader), nil
}

// listNodes combines the servers in Raft's configuration with the processes that gossip
// knows, see Nodes.
func listNodes(processes []gossip.Member, servers []raftstore.Server, clusterID string, removed map[string]bool, leader string) []NodeView {
	views := make(map[string]NodeView)
	for _, s := range servers {
		views[peer.NodeOf(s.ID)] = NodeView{ID: peer.NodeOf(s.ID), ServerID: s.ID, RaftAddr: s.Addr, Gossip: gossip.StatusDead, Role: RoleJoining}
	}
	// A node of another cluster must not stand in for the member whose name it has. A node without
	// a cluster lists them all, which leads an operator to the cluster that it waits for.
	ours := slices.DeleteFunc(slices.Clone(processes), func(p gossip.Member) bool {
		return !p.Self && clusterID != "" && p.ClusterID != "" && p.ClusterID != clusterID
	})
	for node, p := range currentProcesses(ours, memberNode) {
		_, member := views[node]
		if member || p.Self || p.Live() && !removed[serverID(p)] {
			views[node] = newNodeView(p)
		}
	}
	list := make([]NodeView, 0, len(views))
	for _, view := range views {
		view.Role = displayedRole(view, servers, leader)
		view.LostVoterData = slices.ContainsFunc(serversOfNode(servers, view.ID), func(s raftstore.Server) bool { return s.Voter && s.ID != view.ServerID })
		list = append(list, view)
	}
	sorting.Func(list, func(a, b NodeView) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

func newNodeView(p gossip.Member) NodeView {
	v := NodeView{
		ID: p.Node, ServerID: serverID(p), HTTPAddr: p.HTTPAddr, RaftAddr: p.RaftAddr,
		GossipAddr: p.GossipAddr, Gossip: p.Status, Version: p.Version, Role: RoleJoining,
		BootstrapsAlone: p.Expect == 1 && p.Role != roleEdge,
		AdmitsNoVoter:   p.AdmitsNoVoter,
	}
	if p.Role == roleEdge {
		v.Role = RoleEdge
	}
	return v
}

// displayedRole returns the role that Raft's configuration gives to the node. If it
// gives none, it returns the role that the node announces.
func displayedRole(v NodeView, servers []raftstore.Server, leader string) string {
	server := findServer(servers, v.ServerID)
	switch {
	case v.ServerID == leader:
		return RoleLeader
	case server != nil && server.Voter:
		return RoleVoter
	}
	return v.Role
}

// AddressBook returns the present address of each server to Raft's transport. Raft's
// configuration may still have the old address of a restarted node. It could not be
// corrected if that node were needed to elect the leader who changes it, so the
// transport must find the node without it.
//
// AddressBook implements raft.ServerAddressProvider. Raft asks it before every call.
type AddressBook struct {
	addrs atomic.Pointer[map[string]string] // by server id; the map is replaced, never changed
}

// NewAddressBook returns an empty address book.
func NewAddressBook() *AddressBook {
	b := &AddressBook{}
	b.addrs.Store(&map[string]string{})
	return b
}

// ServerAddr returns the address of a server in the form that the Raft layer of the
// peer port dials.
func (b *AddressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	addr, ok := b.Addr(string(id))
	if !ok {
		return "", fmt.Errorf("the address of server %s is not known yet", id)
	}
	return raft.ServerAddress(peer.RaftAddress(string(id), addr)), nil
}

// Addr returns the host:port of a server's peer port.
func (b *AddressBook) Addr(serverID string) (addr string, ok bool) {
	addr, ok = (*b.addrs.Load())[serverID]
	return addr, ok
}

// Refresh replaces the content of the book: with the addresses that gossip knows, and
// for the other servers with those in Raft's configuration.
func (b *AddressBook) Refresh(processes []gossip.Member, servers []raftstore.Server) {
	addrs := make(map[string]string, len(processes)+len(servers))
	for _, s := range servers {
		addrs[s.ID] = s.Addr
	}
	for id, p := range currentProcesses(processes, serverID) {
		if p.RaftAddr != "" {
			addrs[id] = p.RaftAddr
		}
	}
	b.addrs.Store(&addrs)
}
