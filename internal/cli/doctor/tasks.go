package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// queryTasks asks a node which of its background tasks keep failing.
func (v *endpointReport) queryTasks(ctx context.Context, r *command.Client) {
	info, _, err := command.RequestJSON[wire.NodeInfo](ctx, r, command.Request{Path: wire.PathNode})
	if err == nil {
		v.version = info.Version
	}
	switch {
	case err == nil && info.Failing != nil:
		v.failing = *info.Failing
	case clientsdk.CodeOf(err) != wire.CodeNotFound: // early releases lack the route
		v.tasksUnknown = err
	}
}

// checkTasks fails for each background task that keeps failing on a node.
func (e *examination) checkTasks(v *endpointReport) (out []finding) {
	if v.tasksUnknown != nil {
		return []finding{{verdictWarn, "tasks", fmt.Sprintf("%s did not say whether its background tasks work: %v", v.node, v.tasksUnknown), command.AskNodes}}
	}
	for _, t := range v.failing {
		if e.isExplainedByLostData(t) {
			continue
		}
		about := render.Duration((time.Duration(t.SinceMS) * time.Millisecond).Round(time.Second))
		if t.Subject != "" {
			about = t.Subject + ", " + about
		}
		found := fmt.Sprintf("%s %s (%s)", v.node, t.Problem, about)
		if t.Cause != "" {
			found += ": " + t.Cause
		} else {
			found += "; an operator token shows the cause"
		}
		out = append(out, finding{verdictFail, "tasks", found, render.Printable(t.Cure)})
	}
	return out
}
