package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
)

// successorMaxAge is how old the last message from a voter may be that is asked to
// lead. The age includes a round trip, and pauses of both processes.
const successorMaxAge = 1200 * time.Millisecond

// Disk is the state of a server's disk as the leader knows it.
type Disk uint8

// A higher value is a worse state.
const (
	DiskUnknown Disk = iota // the server has not reported it
	DiskHasRoom             // writes take between 50 and 200 ms, and it has free space
	DiskFast                // writes take 50 ms or less, and it has free space
	DiskSlow                // writes take more than 200 ms
	DiskFull                // it is nearly full
)

// StillLeadingError says why a leader was asked to hand over and did not. errors.Is
// treats it as ErrNoLeader, because the same request may succeed later.
type StillLeadingError struct{ Reason string }

func (e *StillLeadingError) Error() string { return e.Reason }

// Is makes errors.Is treat every StillLeadingError as ErrNoLeader.
func (e *StillLeadingError) Is(target error) bool { return target == ErrNoLeader }

// errOnlyVoter is returned if there is no other voter.
var errOnlyVoter = errors.New("transfer leadership: this node is the only voter")

// Conditions for the disk of a successor.
func anyDisk(Disk) bool       { return true }
func diskNotFull(d Disk) bool { return d != DiskFull }
func diskHasRoom(d Disk) bool { return d == DiskHasRoom || d == DiskFast }
func diskFast(d Disk) bool    { return d == DiskFast }

// successors returns the voters that could replace this leader, the best one first.
// They are in contact, have caught up, and diskOK accepts their disk. unfit says for
// each other voter why it cannot lead.
func (v *View) successors(diskOK func(Disk) bool) (ids, unfit []string) {
	for _, s := range v.Servers {
		if !s.Voter || s.ID == v.Self || v.Deferred[s.ID] {
			continue
		}
		if why := v.unfitReason(s.ID, diskOK); why != "" {
			unfit = append(unfit, peer.NodeOf(s.ID)+" "+why)
		} else {
			ids = append(ids, s.ID)
		}
	}
	sorting.Func(ids, func(a, b string) int {
		x, y := v.Contacts[a], v.Contacts[b]
		return cmp.Or(cmp.Compare(max(x.Disk, DiskFast), max(y.Disk, DiskFast)), cmp.Compare(y.Applied, x.Applied), cmp.Compare(a, b))
	})
	return ids, unfit
}

// unfitReason returns why a voter cannot lead now, "" if it can. The text follows the
// name of the node.
func (v *View) unfitReason(id string, diskOK func(Disk) bool) string {
	contact, heard := v.Contacts[id]
	switch {
	case v.hasLeft(id):
		return "is stopping"
	case !heard:
		return "does not respond"
	case contact.Age > successorMaxAge:
		return fmt.Sprintf("has not responded for %v", contact.Age.Round(100*time.Millisecond))
	case !v.caughtUp(id):
		return fmt.Sprintf("is %d entries behind", v.Committed-contact.Applied)
	case !diskOK(contact.Disk):
		return "has a nearly full disk"
	}
	return ""
}

// LeadsWithoutVote is the reason that a leader logs when planVoteless makes it step down.
const LeadsWithoutVote = "it leads without a vote"

// planVoteless makes a leader without a vote step down. Raft lets it lead for as long as the configuration
// stays the same, and the other rules count on its vote. Without a successor it repeats its own demotion,
// whose commit ends its leadership.
func planVoteless(v *View) Action {
	if self := findServer(v.Servers, v.Self); self == nil || self.Voter {
		return Action{}
	}

	if next, _ := v.successors(anyDisk); len(next) > 0 {
		return Action{Verb: StepDown, ServerID: v.Self, To: next[0], Why: LeadsWithoutVote}
	}
	return Action{Verb: Demote, ServerID: v.Self, Why: LeadsWithoutVote}
}

// planDisk makes a leader with a nearly full disk hand over to a voter whose disk has
// room, and one with a slow disk to a voter with a fast one. Every proposal waits for
// the disk of the leader, but only for the faster disks among the others. If no voter
// is known to have a better disk, the leader stays. Otherwise the voters would pass the
// leadership around.
func planDisk(v *View) Action {
	switch v.Contacts[v.Self].Disk {
	case DiskFull:
		return v.planStepDown(diskHasRoom, "its disk is nearly full")
	case DiskSlow:
		return v.planStepDown(diskFast, "its disk is slow")
	}
	return Action{}
}

// planUnreached makes a leader hand over if most voters cannot reach it, because a
// firewall or a lack of file descriptors refuses their connections. Raft does not
// notice, because it needs only the connections that the leader opens. But requests
// that the others forward are lost. The next leader has to win the election without the
// vote of this node, because it cannot ask for it.
func planUnreached(v *View) Action {
	voters, reaching, others, next := 0, 0, 0, ""
	for _, s := range v.Servers {
		if !s.Voter {
			continue
		}
		voters++
		switch {
		case s.ID == v.Self:
			reaching++
		case v.CannotReachLeader[s.ID]:
			others++
			if next == "" && !v.Deferred[s.ID] {
				next = s.ID
			}
		case v.inContact(s.ID):
			reaching++
			others++
		}
	}
	if v.RecentlyHandedOver || next == "" || reaching > voters/2 || others <= voters/2 {
		return Action{}
	}
	return Action{Verb: StepDown, ServerID: v.Self, To: next, Why: "the other voters cannot reach it"}
}

// planStepDown returns the action that makes the best successor lead; no action if
// there is none.
func (v *View) planStepDown(diskOK func(Disk) bool, why string) Action {
	ids, _ := v.successors(diskOK)
	if v.RecentlyHandedOver || len(ids) == 0 {
		return Action{}
	}
	return Action{Verb: StepDown, ServerID: v.Self, To: ids[0], Why: why}
}

// A leader that has handed over by its own decision, and then leads again, does not do
// so again for stayMin. That time doubles with each repetition, up to stayMax. The
// other voters may have a worse problem that this node does not see.
const (
	stayMin = time.Minute
	stayMax = time.Hour
)

// stepDowns remembers when this node last handed over by its own decision.
type stepDowns struct {
	last time.Time
	stay time.Duration // how long after last this node does not do so again
}

// record remembers that this node has handed over now.
func (s *stepDowns) record(now time.Time) {
	if s.last.IsZero() || now.Sub(s.last) > 2*s.stay {
		s.stay = stayMin
	} else {
		s.stay = min(2*s.stay, stayMax)
	}
	s.last = now
}

// isRecent says whether this node has to keep the leadership for now if it gets it
// again.
func (s *stepDowns) isRecent(now time.Time) bool {
	return !s.last.IsZero() && now.Sub(s.last) < s.stay
}

// transferOnLeader makes another voter lead whose disk is not nearly full: the node with
// the name to, or the best one if to is empty.
func (m *Membership) transferOnLeader(ctx context.Context, to string) error {
	switch {
	case !m.config.Store.IsLeader():
		return ErrNoLeader
	case to != "":
		return m.handOverTo(ctx, to)
	}
	return m.handOver(ctx, diskNotFull)
}

// handOverTo makes one node lead, or says why that cannot lead. It does nothing if that
// is this node.
func (m *Membership) handOverTo(ctx context.Context, node string) error {
	for deadline := time.Now().Add(contactGrace); ; {
		v := m.currentView()
		named := serversOfNode(v.Servers, node)
		if len(named) == 0 {
			return fmt.Errorf("%w: %s", ErrUnknownNode, node)
		}
		i := slices.IndexFunc(named, func(s raftstore.Server) bool { return s.Voter })
		if i < 0 {
			return fmt.Errorf("%s cannot lead, because it does not vote", node)
		}
		id := named[i].ID
		if id == v.Self {
			return nil
		}
		why := v.unfitReason(id, diskNotFull)
		if why == "" {
			return m.askToLead(ctx, []string{id}, nil)
		}
		if _, heard := v.Contacts[id]; heard || time.Now().After(deadline) || !backoff.Sleep(ctx, retryPause) {
			return m.newStillLeadingError([]string{node + " " + why})
		}
	}
}

// HandOver makes another voter lead, because this node is about to stop. If there is no
// better voter, one with a nearly full disk is chosen.
func (m *Membership) HandOver(ctx context.Context) error { return m.handOver(ctx, anyDisk) }

// handOver asks the possible successors one after the other. A leader that was just
// elected has not heard from them yet, and waits up to contactGrace.
func (m *Membership) handOver(ctx context.Context, diskOK func(Disk) bool) error {
	for deadline := time.Now().Add(contactGrace); ; {
		v := m.currentView()
		ids, unfit := v.successors(diskOK)
		switch {
		case len(ids) > 0:
			return m.askToLead(ctx, ids, unfit)
		case len(unfit) == 0:
			return errOnlyVoter
		case v.heardFromAllVoters() || time.Now().After(deadline) || !backoff.Sleep(ctx, retryPause):
			return m.newStillLeadingError(unfit)
		}
	}
}

// heardFromAllVoters says whether every voter that has not left has sent a message
// since the election.
func (v *View) heardFromAllVoters() bool {
	return !slices.ContainsFunc(v.Servers, func(s raftstore.Server) bool {
		_, heard := v.Contacts[s.ID]
		return s.Voter && s.ID != v.Self && !heard && !v.hasLeft(s.ID)
	})
}

// askToLead asks the voters with these ids one after the other, until one has taken
// over.
func (m *Membership) askToLead(ctx context.Context, ids, unfit []string) error {
	for _, id := range ids {
		err := m.config.Store.Transfer(id)
		switch {
		case err == nil || !m.config.Store.IsLeader():
			m.log.Info("leadership handed over", "to", id)
			return nil
		case !isVoter(m.currentView().Servers, id):
			unfit = append(unfit, peer.NodeOf(id)+" has just lost its vote")
		case errors.Is(err, raftstore.ErrAsked):
			unfit = append(unfit, peer.NodeOf(id)+" was asked earlier in this term and did not take over; the next election permits another attempt")
		default:
			m.log.Warn("a voter did not take over the leadership", "server", id, "error", err)
			unfit = append(unfit, peer.NodeOf(id)+" did not take over in time")
		}
		if ctx.Err() != nil {
			break
		}
	}
	return m.newStillLeadingError(unfit)
}

func (m *Membership) newStillLeadingError(unfit []string) error {
	return &StillLeadingError{peer.NodeOf(m.config.Dir.Identity().ServerID()) + " remains the leader: " + strings.Join(unfit, ", ")}
}
