package access

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// VisibleFailing returns what the caller may know of a node's failing tasks. Readers of the
// metrics see the tasks. The causes have paths and addresses, as the node's settings do.
func (c Caller) VisibleFailing(tasks *[]wire.FailingTask) *[]wire.FailingTask {
	switch {
	case tasks == nil || c.Token == nil || c.Token.canUse(OpReadSettings.Permission):
		return tasks
	case !c.Token.canUse(PermissionReadMetrics):
		return nil
	}
	visible := slices.Clone(*tasks)
	for i := range visible {
		visible[i].Cause = ""
	}
	return &visible
}
