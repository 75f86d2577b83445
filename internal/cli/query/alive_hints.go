package query

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

func isUnhealthy(l wire.Lease) bool { return l.Check != nil && l.Check.Status == wire.CheckCritical }

// hintAtChecks names the leases that are listed like planned work, although their checks fail.
func hintAtChecks(leases []wire.Lease) []string {
	var ids []string
	for i := range leases {
		if isUnhealthy(leases[i]) {
			ids = append(ids, leases[i].ID)
		}
	}

	if len(ids) == 0 {
		return nil
	}
	return []string{"unhealthy, and draining because a check fails: " + command.JoinSome(ids) + "; -o wide shows the output"}
}

// hintAtName says why a name has no live leases: its service is down, or it names something else.
func hintAtName(ctx context.Context, r *command.Client, name string) (hints []string) {
	things, _ := r.ListThings(ctx, url.Values{"name": {name}})
	if i := slices.IndexFunc(things, func(t wire.Thing) bool { return t.Kind == thing.Service || t.Kind == thing.Room }); i >= 0 {
		t := &things[i]
		if t.Count > 0 { // a filter has left them out
			return nil
		}
		return []string{pointToStatus(t)}
	}

	for i := range things {
		hints = append(hints, fmt.Sprintf("%s is not a service, but %s: see %s", name, inState(things[i].ThingRef), command.StatusCommand(&things[i])))
	}
	return hints
}

// hintAtWatchers names the service that has the watchers of a watched service, if there are any.
func hintAtWatchers(ctx context.Context, r *command.Client, name string) []string {
	watchers := catalog.WatchersOf(name)
	query := url.Values{"service": {watchers}, "limit": {"1"}}
	list, _, err := command.RequestJSON[wire.AlivePage](ctx, r, command.Request{Path: wire.PathAlive, Query: query})
	if err != nil || len(list.Alive) == 0 {
		return nil
	}

	return []string{fmt.Sprintf("agents watch %s: for its watchers, see rollcall alive %s%s", name, command.ShellWord(watchers), command.NSFlag(list.Alive[0].NS))}
}

func areAllPinged(leases []wire.Lease) bool {
	return len(leases) > 0 && !slices.ContainsFunc(leases, func(l wire.Lease) bool { return !l.Pinged || isUnhealthy(l) })
}

// hintAtServiceOfJobs says so if a service has no healthy instance, although its jobs are listed.
func hintAtServiceOfJobs(ctx context.Context, r *command.Client, name string) []string {
	things, _ := r.ListThings(ctx, url.Values{"kind": {thing.Service}, "name": {name}})
	if len(things) == 0 || things[0].State != thing.Down && things[0].State != thing.Stopped {
		return nil
	}
	return []string{"only jobs are listed, and " + pointToStatus(&things[0])}
}

// pointToStatus returns a hint with the state of a thing, and the command that describes it.
func pointToStatus(t *wire.Thing) string {
	text := inState(t.ThingRef)
	if t.Since != 0 {
		text += " (since " + render.Minute(t.Since) + ")"
	}
	return text + ": see " + command.StatusCommand(t)
}
