package incident

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// Every node that votes, or could, is expected to respond to the leader. The loss of a voter is critical, and that
// of a node without a vote is a warning. For a voter that crashes beside a spare:
//
//	 3 s  a hidden record begins
//	 8 s  the spare gets its vote, so the record is marked as a warning
//	33 s  the warning is reported
//	 1 h  the leader removes the node, which ends the warning

// isUnreachable begins the text of a warning. A table has the state in a column of its own.
const isUnreachable = "is unreachable: "

// Node is what the leader knows of a node of its cluster.
type Node struct {
	Voter   bool
	Reached bool // it responds to the leader

	// The rest is set only for a node that has no vote, and does not respond.
	Crashed  bool // gossip has seen it die; a leader that started later does not know
	Replaced bool // a later node votes in its place
	Spares   int  // how many other nodes could still take a vote
}

// ExpectNode states the condition of a node. Withdraw ends that.
func (e *Engine) ExpectNode(name string, n Node, now wire.Time) {
	about := wire.Subject{Kind: wire.SubjectNode, Name: name}
	x := wire.Expectation{NS: wire.DefaultNS, Subject: about, CreatedAt: now}
	s := e.subject(keyOf(wire.DefaultNS, about))

	switch {
	case n.Reached:
		e.Expect(x, Lease{State: Healthy})
	case n.Voter || n.Crashed || s.record != nil:
		s.setNodeWarning(n.warning(name))
		e.Expect(x, Lease{})
	default: // it may be an edge, or have been stopped on purpose
		e.Withdraw(wire.DefaultNS, about)
	}
}

// warning returns what is said of a node that does not respond. It is zero for a voter.
func (n Node) warning(name string) Finding {
	if n.Voter {
		return Finding{}
	}

	what, left := "it was a spare", "no spare is left"
	if n.Replaced {
		what = "its vote has moved to a spare"
	}
	if n.Spares > 0 {
		left = "the cluster still has " + words.Count(n.Spares, "spare")
	}
	return Finding{Warning: true, Text: isUnreachable + what + ", and " + left + ". Start it again, or run: rollcall cluster remove " + name}
}

// setNodeWarning applies the result of Node.warning to a subject. A reported incident keeps its severity: it ends
// when the vote moves, so that its receivers hear of that, and the next one begins after the grace.
func (s *subject) setNodeWarning(warning Finding) {
	r := s.record
	s.nodeWarning = warning

	switch {
	case r == nil:
	case r.hidden || r.finding.Warning == warning.Warning:
		r.finding = warning
	case warning.Warning:
		r.finding.End = "was replaced as a voter"
		s.end(wire.OutcomeWithdrawn)
	default: // only a node that has returned gets a vote
		s.setHealthy(true)
		s.end(wire.OutcomeRecovered)
	}
}
