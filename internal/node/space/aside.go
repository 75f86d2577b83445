package space

import (
	"errors"
	"slices"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

// ErrAside is why a node that has stepped aside is not ready.
var ErrAside = errors.New("this node has stepped aside, because its disk or its memory is too small or too full for the state")

var taskAside = failing.Task{
	Name: "disk_space", Problem: "has stepped aside for lack of disk space or memory, so it is not ready and gets no vote",
	Cure: "give it as much disk space and memory as the voters have, and the node returns by itself; if the state has shrunk, it can also rejoin with an empty data directory",
}

// lacksSpace reports whether a node without a vote has to step aside. The leader decides for a spare
// itself, because a spare's first report precedes its knowledge of the voters.
func (t *Tracker) lacksSpace(paused bool, node *nodeSpace, s *state) bool {
	if paused || node == nil {
		return paused
	}
	return slices.ContainsFunc(node.budgets(), func(b voterBudget) bool { return b.isOutgrown(s) && t.isFarSmallerThanVoters(b, s) })
}

// isOutgrown reports whether the state has reached the capacity. The history counts in full, because it
// gives way only to voters.
func (b voterBudget) isOutgrown(s *state) bool {
	l := s.loadOn(b)
	return l.total() >= b.Capacity && (b.side == inMemory || l.mail+l.tombstones >= b.Allowance)
}

// isFarSmallerThanVoters reports whether a budget is less than half of every voter's. One about as large
// as a voter's is no reason to step aside: the voter limits the mail, and a backlog must not take out all edges.
func (t *Tracker) isFarSmallerThanVoters(b voterBudget, s *state) bool {
	if len(t.voterSpaces(s)) == 0 {
		return false
	}

	capacity := b.Capacity
	if b.side == inMemory { // a burst of connections is no reason either
		capacity = b.steady()
	}
	return !slices.ContainsFunc(t.budgetsOn(b.side, s), func(voter voterBudget) bool { return capacity >= voter.Capacity/2 })
}

// MustStepAside tells the leader whether another server has to step aside, by its last report.
func (t *Tracker) MustStepAside(server string) bool {
	report := t.disks.lastReport(server)
	return !t.isVoter(server) && t.lacksSpace(report.Paused, report.Space, t.readState(nil))
}

// IsAside reports whether this node has stepped aside.
func (t *Tracker) IsAside() bool { return t.aside.Load() }

// UpdateAside decides whether this node stands aside, and reports when that changes. nonVoter says
// that it is a member without a vote.
func (t *Tracker) UpdateAside(nonVoter bool) {
	aside := false
	if nonVoter {
		s := t.readState(nil)
		aside = t.lacksSpace(t.cfg.Store.Paused(), t.ownSpace(s), s)
	}

	switch was := t.aside.Swap(aside); {
	case aside && !was:
		t.cfg.Logger.Warn("this node " + taskAside.Problem + ": " + taskAside.Cure)
		t.cfg.Failing.Report(taskAside, ErrAside)
	case was && !aside:
		t.cfg.Logger.Info("this node no longer stands aside for lack of space")
		t.cfg.Failing.Report(taskAside, nil)
	}
}
