package node

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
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
