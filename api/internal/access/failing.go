package access

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// taskNotify is the name of the task that sends to a receiver.
const taskNotify = "notify"

// VisibleFailing returns what the caller may know of a node's failing tasks. Readers of the
// metrics see the tasks. The causes have paths and addresses, as the node's settings do.
// The error of a receiver is a detail of the cluster's own incidents; see OwnsCluster.
func (c Caller) VisibleFailing(tasks *[]wire.FailingTask) *[]wire.FailingTask {
	switch {
	case tasks == nil || c.Token == nil:
		return tasks
	case !c.Token.canUse(PermissionReadMetrics):
		return nil
	}
	visible := slices.Clone(*tasks)
	for i := range visible {
		if !c.Token.canUse(OpReadSettings.Permission) || visible[i].Task == taskNotify && !c.OwnsCluster() {
			visible[i].Cause = ""
		}
	}
	return &visible
}
