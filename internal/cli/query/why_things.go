package query

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/thing"
)

// maxWhyParts is how many parts of a thing are explained with it.
const maxWhyParts = 10

// explainThings explains the things with a name that the cluster has refused as an id. It still ends with the exit
// code of an unknown id: a script that asks for the id web must not take the service web for it.
func (c *whyCommand) explainThings(cmd *cobra.Command, r *command.Client, name string, refusal error) error {
	ctx, query := cmd.Context(), c.Query()
	query.Set("name", name)
	list, body, err := command.RequestJSON[wire.Things](ctx, r, command.Request{Path: wire.PathThings, Query: query})
	switch {
	case err != nil: // as from an older node
		return hintAtAgent(ctx, r, name, r.HintAtLock(ctx, name, refusal))
	case len(list.Things) == 0 && clientsdk.IsInvalid(refusal):
		return exit.NotAlivef("namespace %s has nothing named %q: a lock of that name is free, and a room is empty", c.NS, name)
	case len(list.Things) == 0:
		return refusal
	}

	err = c.Print(cmd.OutOrStdout(), body, func(w io.Writer, _ bool) error {
		for i := range list.Things {
			t := &list.Things[i]
			printLines(w, slices.Concat(explainThing(t), explainParts(fetchParts(ctx, r, t, query)), []string{"For more, see " + command.StatusCommand(t) + "."}))
		}
		return nil
	})
	if err == nil && c.watch {
		return exit.NotAlivef("--watch follows only the id of a lease, and %s is none", name)
	}
	return cmp.Or[error](err, &exit.Error{Code: exit.NotAlive})
}

// fetchParts returns the first parts of a thing, or none if they cannot be read.
func fetchParts(ctx context.Context, r *command.Client, t *wire.Thing, query url.Values) []wire.Thing {
	query = maps.Clone(query)
	query["kind"], query["name"] = []string{t.Kind}, []string{t.Name}
	d, _, err := command.RequestJSON[wire.Description](ctx, r, command.Request{Path: wire.PathDescribe, Query: query})
	if err != nil {
		return nil
	}
	return d.Parts
}

func explainThing(t *wire.Thing) []string {
	lines := []string{stateAndReason(t)}
	if t.Since != 0 {
		lines = append(lines, fmt.Sprintf("It has been in that state since %s.", render.Time(t.Since)))
	}
	if t.Cause != nil {
		lines = append(lines, "The cause is that "+inState(*t.Cause)+".")
	}

	switch {
	case t.Silenced:
		lines = append(lines, fmt.Sprintf("Incident %d is open, and silenced.", t.Incident))
	case t.Incident != 0:
		lines = append(lines, fmt.Sprintf("Incident %d is open.", t.Incident))
	}
	if t.Waiting > 0 && t.Kind != thing.Lock {
		lines = append(lines, "It has "+render.Count(uint64(t.Waiting), "waiting message")+".")
	}
	return lines
}

// explainParts explains the parts in the worst states.
func explainParts(parts []wire.Thing) (lines []string) {
	slices.SortStableFunc(parts, func(a, b wire.Thing) int {
		return slices.Index(thing.States, a.State) - slices.Index(thing.States, b.State)
	})
	for i := range parts[:min(len(parts), maxWhyParts)] {
		lines = append(lines, "- "+stateAndReason(&parts[i]))
	}

	if len(parts) > maxWhyParts {
		lines = append(lines, "- and more")
	}
	return lines
}

// inState returns words such as "service web is down".
func inState(t wire.ThingRef) string { return t.Kind + " " + t.Name + " " + thing.Predicate(t.State) }

func stateAndReason(t *wire.Thing) string {
	return withText(inState(t.ThingRef), strings.TrimSuffix(t.Reason, ".")) + "."
}
