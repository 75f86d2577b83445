package membership

import (
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
)

const (
	// mostVoters is the size of the largest cluster.
	mostVoters = 5
	// shrinkAfter is how long two of five voters must be absent before they lose their votes.
	shrinkAfter = 10 * time.Minute
)

// nextSeats returns View.Seats for the present configuration. Five voters each get a seat, and so do four
// that are expected. A server keeps its seat without a vote, until it is removed or five others vote.
func (v *View) nextSeats() []string {
	voters := countVoters(v.Servers)

	var kept, seats []string
	for _, s := range v.Servers {
		mayVote := s.Voter || voters < mostVoters && !v.isEdge(s.ID)
		keeps := mayVote && slices.Contains(v.Seats, s.ID)
		if keeps {
			kept = append(kept, s.ID)
		}
		if keeps || s.Voter {
			seats = append(seats, s.ID)
		}
	}

	if len(kept) > minVoters || voters >= mostVoters || min(voters, v.Expect) > minVoters {
		return seats
	}
	return nil
}

func (v *View) isEdge(id string) bool {
	p, known := v.currentProcess(id)
	return known && p.Role == roleEdge
}

// demoted returns the servers that have a seat and no vote.
func (v *View) demoted() (ids []string) {
	if len(v.Seats) == 0 {
		return nil
	}

	for _, id := range v.nextSeats() {
		if !isVoter(v.Servers, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// isShrunk says whether the cluster has fewer voters than seats.
func (v *View) isShrunk() bool { return len(v.demoted()) > 0 }

// expectedVoters returns how many spares get a vote one by one. While a demoted server is away, a fourth
// voter would only raise the quorum.
func (v *View) expectedVoters() int {
	ready := v.readySpares()
	for _, id := range v.demoted() {
		if !slices.ContainsFunc(ready, func(p gossip.Member) bool { return serverID(p) == id }) {
			return min(v.Expect, minVoters)
		}
	}
	return v.Expect
}

// isGone says whether a voter has been absent for so long that the cluster should do without it. The
// leader must miss it too, since most of that time may have been counted by gossip alone.
func (v *View) isGone(id string) bool {
	return v.Absent[id] >= min(shrinkAfter, v.DeadNodeAfter) && v.Silent[id] >= takeOverAfter
}

// planShrink takes the vote of a voter that is gone, if only three voters are left and no spare can replace
// it. Those three survive a failure only when they are the only voters. From five voters, planSurplus takes
// the second vote, under this leader or the next.
func planShrink(v *View) Action {
	var gone []string
	present := 0
	for _, s := range v.Servers {
		switch {
		case !s.Voter:
		case v.isGone(s.ID):
			gone = append(gone, s.ID)
		case v.inContact(s.ID) && !v.hasLeft(s.ID):
			present++
		default:
			return Action{}
		}
	}
	if len(gone) == 0 || present != minVoters || len(v.readySpares()) > 0 {
		return Action{}
	}

	id := gone[len(gone)-1]
	why := fmt.Sprintf("it has been absent for %v, and %s", v.Absent[id].Round(time.Second), whyShrink(id))
	return Action{Verb: Demote, ServerID: id, Why: why}
}

func whyShrink(id string) string {
	return "the three remaining voters survive a failure only without its vote; the votes return when five nodes run; " +
		"if it is gone for good, run: rollcall cluster remove " + peer.NodeOf(id)
}
