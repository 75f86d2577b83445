package node

import (
	"errors"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

var (
	errAside  = errors.New("this node has stepped aside, because its disk is too small or too full for the state")
	taskAside = failing.Task{
		Name: "disk_space", Problem: "has stepped aside for lack of disk space, so it is not ready and gets no vote",
		Cure: "delete other files from its disk, or enlarge it to six times the state, and the node returns by itself; if the state has shrunk, it can also rejoin with an empty data directory",
	}
)

// lacksSpace reports whether a node without a vote has to step aside. A disk about as large as a
// voter's is no reason: the voter limits the mail, and a backlog must not take out all edges.
// The leader judges a spare itself, because a spare's first report precedes its knowledge of the voters.
func (n *Node) lacksSpace(paused bool, space *diskSpace) bool {
	voter := n.tightestSpace()
	return paused || space != nil && voter != nil && space.Capacity < voter.Capacity/2 && space.leftForMail(n.stateSize(false)) <= 0
}

// setAside reports when this node steps aside, and when it returns.
func (n *Node) setAside(aside bool) {
	switch was := n.aside.Swap(aside); {
	case aside && !was:
		n.log.Warn("this node " + taskAside.Problem + ": " + taskAside.Cure)
		n.failing.Report(taskAside, errAside)
	case was && !aside:
		n.log.Info("this node no longer stands aside for lack of disk space")
		n.failing.Report(taskAside, nil)
	}
}
