package doctor

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// queryTasks asks a node which of its background tasks keep failing.
func (v *endpointReport) queryTasks(ctx context.Context, r *command.Client) {
	info, _, err := command.RequestJSON[wire.NodeInfo](ctx, r, command.Request{Path: wire.PathNode})
	if err != nil {
		v.tasksUnknown = err
		return
	}

	v.version = info.Version
	v.failing = *cmp.Or(info.Failing, new([]wire.FailingTask))
	v.impaired = *cmp.Or(info.Impaired, new([]wire.FailingTask))
}

// checkTasks fails for each background task that keeps failing on a node, or warns if the node works without it.
func (e *examination) checkTasks(v *endpointReport) (out []finding) {
	if v.tasksUnknown != nil {
		return []finding{{verdictWarn, "tasks", fmt.Sprintf("%s did not say whether its background tasks work: %v", v.node, v.tasksUnknown), command.AskNodes}}
	}
	for _, t := range v.failing {
		if !e.isExplainedByLostData(t) {
			out = append(out, finding{verdictFail, "tasks", describeTask(v.node, t), render.Printable(t.Cure)})
		}
	}
	for _, t := range v.impaired {
		out = append(out, finding{verdictWarn, "tasks", describeTask(v.node, t), render.Printable(t.Cure)})
	}
	return out
}

func describeTask(node string, t wire.FailingTask) string {
	about := render.Duration((time.Duration(t.SinceMS) * time.Millisecond).Round(time.Second))
	if t.Subject != "" {
		about = t.Subject + ", " + about
	}

	found := fmt.Sprintf("%s %s (%s)", node, t.Problem, about)
	if t.Cause == "" {
		return found + "; an operator token shows the cause"
	}
	return found + ": " + t.Cause
}
