package membership

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/raftstore"
)

const (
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
	slices.SortFunc(list, func(a, b gossip.Member) int {
		return cmp.Or(cmp.Compare(v.Waiting[serverID(b)], v.Waiting[serverID(a)]), strings.Compare(serverID(a), serverID(b)))
	})
	return list
}

// readySpares returns the spares that are servers and have caught up.
func (v *View) readySpares() []gossip.Member {
	return slices.DeleteFunc(v.spares(), func(p gossip.Member) bool {
		id := serverID(p)
		return findServer(v.Servers, id) == nil || !v.caughtUp(id) || v.Behind[id] || v.Deferred[id]
	})
}

// asksToGrow says whether a spare was started to enlarge the cluster. A scaling group starts all
// its machines with one --bootstrap-expect, which the cluster has reached. Without that
// setting, or with 1, a node says nothing against more voters.
func (v *View) asksToGrow(p gossip.Member) bool {
	return p.Expect <= 1 || p.Expect > countVoters(v.Servers)
}

// grows says whether an odd number of voters is to rise by two.
func (v *View) grows() bool {
	spares, voters := v.spares(), countVoters(v.Servers)
	if len(spares) < 2 || voters%2 == 0 || voters+2 > v.MaxVoters {
		return false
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

// voterLimit returns how many voters the cluster may have now. An even number is a step on the
// way to the next odd one.
func (v *View) voterLimit() int {
	voters := countVoters(v.Servers)
	if v.grows() {
		return voters + 2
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
	ready, voters := v.readySpares(), countVoters(v.Servers)
	if len(ready) == 0 || voters >= Voters(voters+len(ready), v.Expect, v.voterLimit()) {
		return Action{}
	}
	if voters == 1 && len(ready) == 1 && v.Expect != 2 {
		return Action{} // a second voter without a third only doubles the risk, as after a recovery
	}
	first := findServer(v.Servers, serverID(ready[0]))
	return Action{Verb: Promote, ServerID: first.ID, Addr: first.Addr, Why: "it has caught up"}
}

// planTakeover takes the vote from a voter that has stopped, if a spare is ready for it. That
// leaves an even number of voters, so planPromote follows, under this leader or the next. In the
// other order, a spare that failed just then would cost the majority.
//
// The server stays a member until planDead removes it, and is a spare if it returns.
func planTakeover(v *View) Action {
	if v.MaxVoters == 1 {
		return Action{} // no promotion would follow, and two voters are worse than one or three
	}
	grows := v.grows()
	available := func(p gossip.Member) bool {
		waited := v.Waiting[serverID(p)]
		return (waited >= pairWindow || !v.asksToGrow(p)) && (waited >= pairTimeout || !grows)
	}
	if !slices.ContainsFunc(v.readySpares(), available) {
		return Action{}
	}
	var stopped []string
	for _, s := range v.Servers {
		if s.Voter && s.ID != v.Self && !v.Deferred[s.ID] && (v.hasLeft(s.ID) || v.Silent[s.ID] >= takeOverAfter) && v.mayDemote(s.ID) {
			stopped = append(stopped, s.ID)
		}
	}
	if len(stopped) == 0 {
		return Action{}
	}
	longest := slices.MaxFunc(stopped, func(a, b string) int { return cmp.Compare(v.Silent[a], v.Silent[b]) })
	return Action{Verb: Demote, ServerID: longest, Why: "it has stopped, and another node waits for its vote"}
}

// mayDemote says whether a spare is ready, and a majority of the other voters is in contact.
// Voters that are stopping count, because they wait for their own successors; see Retire.
func (v *View) mayDemote(id string) bool {
	return len(v.readySpares()) > 0 && v.majorityWithout(id, v.inContact)
}

func isVoter(servers []raftstore.Server, id string) bool {
	s := findServer(servers, id)
	return s != nil && s.Voter
}
