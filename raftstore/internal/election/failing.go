package election

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

var (
	taskPreVote = failing.Task{
		Name: "pre_vote", Problem: "has no leader, and cannot reach another voter", Grace: 3 * time.Second, Expiry: 6 * time.Second,
		Cure: "start the named node; if it runs, check that its peer port (--raft-addr) is open to the other nodes at its --advertise address",
	}
	taskElections = failing.Task{
		Name: "elections", Problem: "sees one election after another, because no leader stays in office", Grace: 15 * time.Second,
		Cure: "unless the nodes are being restarted, give the voters more CPU if rollcall_judge_stall_seconds grows, and faster disks if a write takes long; " +
			"if the network between them is slow or loses packets, raise --raft-multiplier on all of them",
	}
)

// reportPreVote records whether a voter responded to a request for a pre-vote.
func (e *Elector) reportPreVote(voter raft.ServerID, err error) {
	node, _, _ := strings.Cut(string(voter), "/")
	e.cfg.Failing.Report(taskPreVote.For(node), err)
}

// forgetPreVotes is called when a leader has appeared.
func (e *Elector) forgetPreVotes() {
	servers, _ := e.servers() // without them the reports expire
	for _, m := range servers {
		e.reportPreVote(m.ID, nil)
	}
}

// reportElections records whether three elections or more have followed each other closely.
func (e *Elector) reportElections() {
	var err error
	if e.backoffSteps() >= 2 {
		err = fmt.Errorf("%d elections since a leader last stayed for %v; a write to this node's log takes %v on average",
			e.raft.CurrentTerm()-e.settledTerm.Load(), settleTimeouts*e.cfg.Timing.Silence, e.cfg.MeanWrite().Round(time.Millisecond))
	}
	e.cfg.Failing.Report(taskElections, err)
}
