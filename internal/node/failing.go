package node

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
)

// describeFailing returns the background tasks that keep failing, or nil.
func (n *Node) describeFailing() *[]wire.FailingTask {
	var tasks []wire.FailingTask
	for _, f := range n.failing.List() {
		tasks = append(tasks, wire.FailingTask{
			Task: f.Name, Subject: f.Subject, Problem: f.Problem, Cause: f.Cause, Cure: f.Cure, SinceMS: time.Since(f.First).Milliseconds(),
		})
	}
	if tasks == nil {
		return nil
	}
	return &tasks
}

// The tasks of the node itself. Its parts declare their own.
var (
	taskAgents = failing.Task{
		Name: "agents", Problem: "serves no agents", Cure: "correct the setting, and restart the node",
	}
	taskCaughtUp = failing.Task{
		Name: "caught_up", Problem: "could not record that it has caught up, so after a start without its peers it serves no reads",
		Cure: "check the free space and the permissions of its data directory, and restart the node",
	}
	// Attempts cease without a success when the follower is gone, or another node leads.
	taskSendSnapshot = failing.Task{
		Name: "snapshot_send", Problem: "cannot send its snapshot to a follower, which does not catch up", Grace: 10 * time.Second, Expiry: 2 * time.Minute,
		Cure: "check the disk and the log of the named node, and the network between the two",
	}
)

// reportingTransport is Raft's transport that reports whether snapshots arrive.
type reportingTransport struct {
	*replication
	tasks *failing.Tasks
}

// InstallSnapshot sends a snapshot. A follower that is down is no failure of this node.
func (t reportingTransport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.replication.InstallSnapshot(id, at, args, resp, data)
	if err == nil || t.answersHeartbeats(id) {
		t.tasks.Report(taskSendSnapshot.For(nodeOf(string(id))), err)
	}
	return err
}
