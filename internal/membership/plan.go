package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// View is all that Plan knows: the state of the cluster as the leader sees it.
type View struct {
	Self              string // server id of the leader
	ClusterID         string
	Servers           []raftstore.Server // Raft's configuration
	Processes         []gossip.Member    // all processes that gossip knows
	Contacts          map[string]Contact // by server id; only servers that have sent a message since this node leads
	Committed         uint64             // highest committed index
	CannotReachLeader map[string]bool    // by server id, see Config.CannotReachLeader

	// Silent is how long a server has been neither live in gossip nor in contact, by
	// server id.
	Silent map[string]time.Duration
	// Absent is like Silent for the voters, but includes the time under earlier leaders.
	Absent map[string]time.Duration
	// Seats are the ids of the servers that vote if all of them run. It is empty for three voters or fewer.
	Seats []string
	// Waiting is how long a process has run without a vote, by server id.
	Waiting map[string]time.Duration
	// Behind are the ids of the non-voters that lack what was committed a few seconds ago.
	Behind map[string]bool
	// Removed are the ids of the servers that the operator removed.
	Removed map[string]bool
	// RemovedIsStale says that Removed may lack the newest ones, so that no node may be added.
	RemovedIsStale bool
	// AdmitsNoVoter says that only edges may be added, and that no node may get a vote; see Config.admitsNoVoter.
	AdmitsNoVoter bool
	// Deferred are the ids of the servers for which a change has just failed.
	Deferred map[string]bool
	// RecentlyHandedOver says that this leader handed over a short time ago, and leads
	// again.
	RecentlyHandedOver bool
	// Size is the last odd number of voters that this process has seen, or the number to which it has
	// begun to grow the cluster; 0 if there is none.
	Size int

	Expect        int
	MaxVoters     int
	DeadNodeAfter time.Duration
	GrowAfter     time.Duration
}

// Verb is the kind of an Action.
type Verb string

// The actions of a leader.
const (
	Nothing   Verb = ""
	Add       Verb = "add"       // add a node as a non-voter
	Promote   Verb = "promote"   // make a non-voter a voter
	Demote    Verb = "demote"    // make a voter a non-voter
	Readdress Verb = "readdress" // change the address of a server
	Remove    Verb = "remove"
	StepDown  Verb = "step-down" // hand over the leadership
)

// Action is one change of Raft's configuration, or a change of the leader.
type Action struct {
	Verb       Verb
	ServerID   string
	Addr       string // new host:port; for Add, Promote and Readdress
	From       string // old host:port; for Readdress
	Voter      bool   // for Readdress: whether the server is a voter, which does not change
	Unverified bool   // for Readdress: do not check that the server answers at Addr
	To         string // for StepDown: server id of the next leader
	Why        string
}

// replaceAfter is how long a server must be silent before it is replaced by a process
// with the same node name and another data directory.
const replaceAfter = 5 * time.Second

// Plan decides what to change next; only one thing at a time. It is a pure function of
// the view.
func Plan(v View) Action {
	for _, rule := range []func(*View) Action{
		planVoteless, planDisk, planUnreached, planReplace, planUnwanted, planSurplus,
		planAddress, planPromote, planTakeover, planAdd, planShrink, planDead,
	} {
		if action := rule(&v); action.Verb != Nothing && !v.Deferred[action.ServerID] {
			return action
		}
	}
	return Action{}
}

// currentProcess returns the current process of a server.
func (v *View) currentProcess(id string) (gossip.Member, bool) {
	p, known := currentProcesses(v.Processes, serverID)[id]
	return p, known
}

func (v *View) isLive(id string) bool {
	p, known := v.currentProcess(id)
	return known && p.Live()
}

func (v *View) hasLeft(id string) bool {
	p, known := v.currentProcess(id)
	return known && p.Status == gossip.StatusLeft
}

// newcomers returns the live processes that may be added: they belong to this cluster
// or to none, and the operator has not removed them. They are sorted by name.
func (v *View) newcomers() []gossip.Member {
	if v.RemovedIsStale {
		return nil
	}
	var list []gossip.Member
	for id, p := range currentProcesses(v.Processes, serverID) {
		if v.AdmitsNoVoter && p.Role != roleEdge {
			continue
		}
		ours := p.ClusterID == "" || p.ClusterID == v.ClusterID
		if p.Live() && ours && p.RaftAddr != "" && findServer(v.Servers, id) == nil && !v.Removed[id] && !v.Deferred[id] {
			list = append(list, p)
		}
	}
	sorting.Func(list, func(a, b gossip.Member) int {
		return compareNames(a.Node, a.Incarnation, b.Node, b.Incarnation)
	})
	return list
}

// otherIncarnation returns the server that belongs to the same node as p but has
// another incarnation; nil if there is none.
func (v *View) otherIncarnation(p gossip.Member) *raftstore.Server {
	return firstServer(v.Servers, func(s raftstore.Server) bool {
		return peer.NodeOf(s.ID) == p.Node && s.ID != serverID(p)
	})
}

// planReplace removes a server whose node has returned with an empty data directory.
// Without its old votes the node must be another server.
func planReplace(v *View) Action {
	for _, p := range v.newcomers() {
		old := v.otherIncarnation(p)
		if old == nil || v.Deferred[old.ID] || v.Silent[old.ID] < replaceAfter || (old.Voter && !v.quorumWithout(old.ID)) {
			continue
		}
		return Action{Verb: Remove, ServerID: old.ID, Why: "its node is back as " + serverID(p)}
	}
	return Action{}
}

// planUnwanted completes a removal that its leader recorded and did not carry out. It also
// takes the vote from a node that was restarted as an edge: it removes the server, and planAdd
// adds it again as a non-voter.
func planUnwanted(v *View) Action {
	for _, s := range v.Servers {
		why := ""
		if p, known := v.currentProcess(s.ID); v.Removed[s.ID] {
			why = "the operator has removed it"
		} else if s.Voter && known && p.Live() && p.Role == roleEdge {
			why = "it is an edge now"
		}
		switch {
		case why == "" || v.Deferred[s.ID] || s.Voter && !v.quorumWithout(s.ID):
		case s.ID == v.Self:
			return v.planStepDown(anyDisk, why)
		default:
			return v.planRemoval(s, why)
		}
	}
	return Action{}
}

// planAddress changes the address of servers that have moved.
func planAddress(v *View) Action {
	for _, s := range v.Servers {
		p, known := v.currentProcess(s.ID)
		if !known || !p.Live() || p.RaftAddr == "" || p.RaftAddr == s.Addr || v.Deferred[s.ID] {
			continue
		}
		if holder := v.serverAt(p.RaftAddr, s.ID); holder != nil {
			if v.answersAt(holder.ID, p.RaftAddr) {
				continue // another server answers there, so p's address is wrong
			}
			return freeAddress(*holder, s.ID)
		}
		return Action{Verb: Readdress, ServerID: s.ID, Addr: p.RaftAddr, From: s.Addr, Voter: s.Voter, Why: "it moved"}
	}
	return Action{}
}

// serverAt returns another server with that address in Raft's configuration; nil if
// there is none. Raft does not accept the same address twice.
func (v *View) serverAt(addr, id string) *raftstore.Server {
	return firstServer(v.Servers, func(s raftstore.Server) bool { return s.Addr == addr && s.ID != id })
}

// answersAt says whether the server is in contact and announces that address itself.
func (v *View) answersAt(id, addr string) bool {
	p, known := v.currentProcess(id)
	return known && p.Live() && p.RaftAddr == addr && v.inContact(id)
}

// freeAddress gives a server that has gone an address that no host can have (RFC 2606),
// so that another server can get its old one. If the server returns, Raft still reaches
// it, because its transport uses the address book.
func freeAddress(s raftstore.Server, by string) Action {
	addr := strings.Replace(s.ID, "/", ".", 1) + ".invalid:0"
	return Action{Verb: Readdress, ServerID: s.ID, Addr: addr, From: s.Addr, Voter: s.Voter, Unverified: true, Why: by + " has its address now"}
}

// planAdd adds live nodes as non-voters. It adds only one incarnation of a node.
func planAdd(v *View) Action {
	for _, p := range v.newcomers() {
		if v.otherIncarnation(p) != nil || v.hasRival(p) {
			continue
		}
		if holder := v.serverAt(p.RaftAddr, serverID(p)); holder != nil {
			if v.isLive(holder.ID) && v.inContact(holder.ID) {
				continue // another server answers there, so p's address is wrong
			}
			return freeAddress(*holder, serverID(p))
		}
		return Action{Verb: Add, ServerID: serverID(p), Addr: p.RaftAddr, Why: "it is live"}
	}
	return Action{}
}

// hasRival says whether another live process has the same node name. The two processes
// decide which of them stays, see nameGuard.
func (v *View) hasRival(p gossip.Member) bool {
	return slices.ContainsFunc(v.Processes, func(other gossip.Member) bool {
		return other.Live() && other.Node == p.Node && other.Incarnation != p.Incarnation
	})
}

// planDead removes servers that have been silent for too long. It never leaves fewer
// voters than the cluster was told to expect, because it would no longer be ready. Nor does it
// leave two: they tolerate no more failures than three with a dead one, who may yet return.
//
// A voter that was stopped gracefully is likely to return, so it stays unless the cluster has
// a voter too many. A demoted server stays for as long as it would have stayed with its vote.
func planDead(v *View) Action {
	voters, demoted := countVoters(v.Servers), v.demoted()
	for _, s := range v.Servers {
		if s.ID == v.Self || !v.isDead(s.ID) || v.Deferred[s.ID] {
			continue
		}

		switch {
		case s.Voter && !v.isDispensable(s.ID, voters):
		case s.Voter && !v.quorumWithout(s.ID):
		case slices.Contains(demoted, s.ID) && !v.isDispensable(s.ID, voters+len(demoted)):
		default:
			return Action{Verb: Remove, ServerID: s.ID, Why: fmt.Sprintf("it was silent for %v", v.Silent[s.ID].Round(time.Second))}
		}
	}
	return Action{}
}

// isDispensable says whether a cluster of that size may remove one of its dead voters.
func (v *View) isDispensable(id string, size int) bool {
	surplus := size > Voters(size, v.Expect, v.MaxVoters)
	return size > max(v.Expect, minVoters) && (surplus || !v.hasLeft(id))
}

// firstServer returns the first server that matches, or nil.
func firstServer(servers []raftstore.Server, match func(raftstore.Server) bool) *raftstore.Server {
	if i := slices.IndexFunc(servers, match); i >= 0 {
		return &servers[i]
	}
	return nil
}

// findServer returns the server with that id, or nil.
func findServer(servers []raftstore.Server, id string) *raftstore.Server {
	return firstServer(servers, func(s raftstore.Server) bool { return s.ID == id })
}

const (
	// contactFresh is how old the last message of a server may be if the server counts
	// as in contact.
	contactFresh = 3 * time.Second
	// lagMax is how many entries a server may lag behind and still count as caught up:
	// as many as half a second of full load.
	lagMax = 2048
)

// inContact says whether the leader has received a message from the server lately. For
// the leader itself it is always true.
func (v *View) inContact(id string) bool {
	contact, known := v.Contacts[id]
	return id == v.Self || known && contact.Age <= contactFresh
}

// caughtUp says whether a server is in contact and lags by at most lagMax entries.
func (v *View) caughtUp(id string) bool {
	return v.inContact(id) && v.Contacts[id].Applied+lagMax >= v.Committed
}

// quorumWithout says whether a healthy majority remains if the server is removed.
func (v *View) quorumWithout(id string) bool {
	return v.majorityWithout(id, func(id string) bool { return v.inContact(id) && !v.hasLeft(id) })
}

// majorityWithout says whether most of the other voters are healthy.
func (v *View) majorityWithout(id string, isHealthy func(id string) bool) bool {
	voters, healthy := 0, 0
	for _, s := range v.Servers {
		if !s.Voter || s.ID == id {
			continue
		}
		voters++
		if isHealthy(s.ID) {
			healthy++
		}
	}
	return healthy > voters/2
}

// isDead says whether a server has been silent for DeadNodeAfter, however it stopped.
func (v *View) isDead(id string) bool { return v.Silent[id] >= v.DeadNodeAfter }

func countVoters(servers []raftstore.Server) int {
	n := 0
	for _, s := range servers {
		if s.Voter {
			n++
		}
	}
	return n
}
