package membership

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/raftstore"
)

const (
	// minVoters is the fewest voters that survive the loss of one.
	minVoters = 3
	// takeOverAfter is how long a voter must be silent before a spare gets its vote. Silence
	// begins when both gossip and the leader have lost the voter.
	takeOverAfter = 2 * time.Second
	// pairWindow is how far apart two nodes may arrive that were started together.
	pairWindow = 3 * time.Second
	// pairTimeout is how long a takeover waits for the second node of a growth to catch up.
	pairTimeout = time.Minute
)

// spares returns the live nodes that could vote and do not, whether they were added yet or
// not. The one that has waited longest comes first.
func (v *View) spares() []gossip.Member {
	var list []gossip.Member
	for id, p := range currentProcesses(v.Processes, serverID) {
		ours := p.ClusterID == "" || p.ClusterID == v.ClusterID
		if p.Live() && ours && p.Role != roleEdge && !isVoter(v.Servers, id) && !v.Removed[id] && v.otherIncarnation(p) == nil {
			list = append(list, p)
		}
	}
	sorting.Func(list, func(a, b gossip.Member) int {
		return cmp.Or(cmp.Compare(v.Waiting[serverID(b)], v.Waiting[serverID(a)]), strings.Compare(serverID(a), serverID(b)))
	})
	return list
}

// rank returns the position of a server in Raft's configuration, which lists the servers in the
// order in which they joined. The first ones that run should vote. A change of vote keeps the order,
// so every leader knows which voter only stands in for another.
func (v *View) rank(id string) int {
	return slices.IndexFunc(v.Servers, func(s raftstore.Server) bool { return s.ID == id })
}

// hasStandIn says whether a spare ranks before one of the voters.
func (v *View) hasStandIn(p gossip.Member) bool {
	rank := v.rank(serverID(p))
	return rank >= 0 && countVoters(v.Servers[rank:]) > 0
}

// readySpares returns the spares that are servers and have caught up, by rank.
func (v *View) readySpares() []gossip.Member {
	ready := slices.DeleteFunc(v.spares(), func(p gossip.Member) bool {
		id := serverID(p)
		return v.rank(id) < 0 || !v.caughtUp(id) || v.Behind[id] || v.Contacts[id].Aside || v.Deferred[id]
	})
	sorting.Func(ready, func(a, b gossip.Member) int { return v.rank(serverID(a)) - v.rank(serverID(b)) })
	return ready
}

// asksToGrow says whether a spare was started to enlarge the cluster. A scaling group starts all
// its machines with one --bootstrap-expect, which the cluster has reached. Without that
// setting, or with 1, a node says nothing against more voters.
func (v *View) asksToGrow(p gossip.Member) bool {
	return p.Expect <= 1 && !v.hasStandIn(p) || p.Expect > countVoters(v.Servers)
}

// grows says whether an odd number of voters is to rise by two.
func (v *View) grows() bool {
	spares, voters := v.spares(), countVoters(v.Servers)
	if len(spares) < 2 || voters%2 == 0 || voters+2 > v.MaxVoters {
		return false
	}
	if v.isShrunk() {
		return true
	}

	first, second := v.Waiting[serverID(spares[0])], v.Waiting[serverID(spares[1])]
	if second < v.GrowAfter && !slices.ContainsFunc(spares, v.asksToGrow) {
		return false
	}
	// If a voter has gone between the arrivals of the two, the first one is its replacement.
	return first-second < pairWindow || !slices.ContainsFunc(v.Servers, func(s raftstore.Server) bool {
		return s.Voter && s.ID != v.Self && (v.hasLeft(s.ID) || !v.inContact(s.ID) || v.Contacts[s.ID].Age > second)
	})
}

// hasSurplus says whether a vote is being moved: a spare has got one, and a voter has yet to lose one.
// Two voters are never a surplus. Nor are four if the leader expects more than three, or the cluster last
// had five or is growing to five. But a cluster that has shrunk only passes through four: to five if a
// spare is ready, and otherwise to three.
func (v *View) hasSurplus() bool {
	voters := countVoters(v.Servers)
	if voters == mostVoters-1 && v.isShrunk() {
		return len(v.readySpares()) == 0 || v.MaxVoters < mostVoters
	}
	return voters%2 == 0 && voters > max(minVoters, v.Expect, min(v.Size, v.MaxVoters))
}

// voterLimit returns how many voters the cluster should have at most.
func (v *View) voterLimit() int {
	voters := countVoters(v.Servers)
	if v.grows() {
		return voters + 2
	}
	if v.hasSurplus() {
		return voters - 1
	}
	return min(voters|1, v.MaxVoters)
}

// Voters returns how many voters are wanted if candidates nodes could vote. Up to
// expect all of them are, because the cluster does not serve with fewer. Beyond that it
// is the greatest of 1, 3 and 5 that is at most candidates and at most limit. An even
// number of voters would need a larger quorum and tolerate no more failures, so one
// node stays a non-voter until another one joins.
func Voters(candidates, expect, limit int) int {
	odd := min(candidates, max(limit, expect))
	if odd%2 == 0 {
		odd--
	}
	return max(odd, min(candidates, expect))
}

// planPromote makes a spare that has caught up a voter, if one more is wanted.
func planPromote(v *View) Action {
	if v.AdmitsNoVoter {
		return Action{}
	}
	ready, voters := v.readySpares(), countVoters(v.Servers)
	if len(ready) == 0 || voters >= Voters(voters+len(ready), v.expectedVoters(), v.voterLimit()) {
		return Action{}
	}
	if voters == 1 && len(ready) == 1 && v.Expect != 2 {
		return Action{} // a second voter without a third only doubles the risk, as after a recovery
	}
	return v.promotion(ready[0], "it has caught up")
}

func (v *View) promotion(p gossip.Member, why string) Action {
	return Action{Verb: Promote, ServerID: serverID(p), Addr: findServer(v.Servers, serverID(p)).Addr, Why: why}
}

// planTakeover begins to move a vote: from a voter that has stopped to a spare, or back to a voter
// that has returned. planSurplus completes the move, under this leader or the next. In the other
// order three voters would become two, and the loss of either would be final.
func planTakeover(v *View) Action {
	ready, voters := v.readySpares(), countVoters(v.Servers)
	if len(ready) == 0 || voters < minVoters || voters%2 == 0 {
		return Action{}
	}
	if v.hasStandIn(ready[0]) {
		return v.promotion(ready[0], "it has returned")
	}
	available := func(p gossip.Member) bool {
		waited := v.Waiting[serverID(p)]
		return (waited >= pairWindow || !v.asksToGrow(p)) && (waited >= pairTimeout || !v.grows())
	}
	stopped := firstServer(v.Servers, func(s raftstore.Server) bool {
		return s.Voter && s.ID != v.Self && (v.hasLeft(s.ID) || v.Silent[s.ID] >= takeOverAfter) && v.majorityWithout(s.ID, v.inContact)
	})
	if stopped == nil || !slices.ContainsFunc(ready, available) {
		return Action{}
	}
	return v.promotion(ready[0], stopped.ID+" has stopped")
}

// planSurplus takes one vote away. It prefers the voter that is silent longest, then one out of contact,
// then one that is stopping (the leader last), then the last in rank. The server stays a member until
// planDead removes it. Voters that are stopping count towards the remaining majority, because they wait
// for their own successors; see Retire.
func planSurplus(v *View) Action {
	if !v.hasSurplus() {
		return Action{}
	}
	stopping := func(id string) bool { return id != v.Self && v.hasLeft(id) }
	id := slices.MaxFunc(v.Servers, func(a, b raftstore.Server) int {
		return cmp.Or(compareBool(a.Voter, b.Voter), cmp.Compare(v.Silent[a.ID], v.Silent[b.ID]),
			compareBool(!v.inContact(a.ID), !v.inContact(b.ID)), cmp.Compare(v.Absent[a.ID], v.Absent[b.ID]),
			compareBool(stopping(a.ID), stopping(b.ID)),
			compareBool(v.hasLeft(a.ID), v.hasLeft(b.ID)), v.rank(a.ID)-v.rank(b.ID))
	}).ID

	why := "another node has taken over its vote"
	switch {
	case v.isShrunk() && v.inContact(id):
		why = "four voters survive no more failures than three; the votes return when five nodes run"
	case v.isShrunk():
		why = "it is absent, and " + whyShrink(id)
	}

	if id != v.Self && v.majorityWithout(id, v.inContact) {
		return Action{Verb: Demote, ServerID: id, Why: why}
	}
	if next, _ := v.successors(anyDisk); id == v.Self && !v.hasLeft(id) && len(next) > 0 { // a stopping leader hands over in Retire
		return Action{Verb: StepDown, ServerID: id, To: next[0], Why: why}
	}
	return Action{}
}

// planRemoval returns the next step to remove a server. If that would leave two voters, a spare gets
// a vote first.
func (v *View) planRemoval(s raftstore.Server, why string) Action {
	if ready := v.readySpares(); s.Voter && countVoters(v.Servers) == minVoters && len(ready) > 0 {
		return v.promotion(ready[0], s.ID+" is to be removed")
	}
	return Action{Verb: Remove, ServerID: s.ID, Why: why}
}

// sizeAfter returns View.Size for the rounds after an action. A promotion begins a growth that is due,
// unless it replaces a stopped voter because the second spare is late.
func (v *View) sizeAfter(a Action) int {
	if ready := v.readySpares(); a.Verb == Promote && v.grows() && (len(ready) > 1 || v.hasStandIn(ready[0])) {
		return v.voterLimit()
	}
	return v.Size
}

func isVoter(servers []raftstore.Server, id string) bool {
	s := findServer(servers, id)
	return s != nil && s.Voter
}
