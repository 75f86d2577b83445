package space

import (
	"errors"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

// ErrAside is why a node that has stepped aside is not ready.
var ErrAside = errors.New("this node has stepped aside, because its disk is too small or too full for the state")

var taskAside = failing.Task{
	Name: "disk_space", Problem: "has stepped aside for lack of disk space, so it is not ready and gets no vote",
	Cure: "delete other files from its disk, or enlarge it to six times the state, and the node returns by itself; if the state has shrunk, it can also rejoin with an empty data directory",
}

// lacksSpace reports whether a node without a vote has to step aside. A disk about as large as a
// voter's is no reason: the voter limits the mail, and a backlog must not take out all edges.
// The leader decides for a spare itself, because a spare's first report precedes its knowledge of the voters.
func (t *Tracker) lacksSpace(paused bool, space *diskSpace) bool {
	voter := t.tightestSpace()
	return paused || space != nil && voter != nil && space.Capacity < voter.Capacity/2 && space.leftForMail(t.stateSize(false)) <= 0
}

// MustStepAside tells the leader whether another server has to step aside, by its last report.
func (t *Tracker) MustStepAside(server string) bool {
	report := t.disks.lastReport(server)
	return !t.isVoter(server) && t.lacksSpace(report.Paused, report.Space)
}

// IsAside reports whether this node has stepped aside.
func (t *Tracker) IsAside() bool { return t.aside.Load() }

// UpdateAside decides whether this node stands aside, and reports when that changes. nonVoter says
// that it is a member without a vote.
func (t *Tracker) UpdateAside(nonVoter bool) {
	aside := nonVoter && t.lacksSpace(t.cfg.Store.Paused(), t.ownSpace())
	switch was := t.aside.Swap(aside); {
	case aside && !was:
		t.cfg.Logger.Warn("this node " + taskAside.Problem + ": " + taskAside.Cure)
		t.cfg.Failing.Report(taskAside, ErrAside)
	case was && !aside:
		t.cfg.Logger.Info("this node no longer stands aside for lack of disk space")
		t.cfg.Failing.Report(taskAside, nil)
	}
}
