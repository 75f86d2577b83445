package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// maxWhyParts is how many parts of a thing, and how many of its incidents, are explained with it.
const maxWhyParts = 10

// thingTimeout is how long the explanation of a lease waits for the state of its thing.
const thingTimeout = 2 * time.Second

// explainAsThing returns the state and reason of the thing that a lease stands for, as of the lease's revision, if they
// tell more than the lease. drainIsExplained says that other lines give the reason of its drain.
func explainAsThing(ctx context.Context, r *command.Client, l *wire.Lease, revision uint64, drainIsExplained bool) []string {
	ctx, cancel := context.WithTimeout(ctx, thingTimeout)
	defer cancel()

	query := url.Values{"name": {l.ID}, "kind": {thing.Instance + "," + thing.Job + "," + thing.Device}, "min_revision": {strconv.FormatUint(revision, 10)}}
	if node, isAgent := strings.CutPrefix(l.ID, catalog.MachineID("")); isAgent {
		query["name"], query["kind"] = []string{node}, []string{thing.Machine}
	}

	things, _ := r.ListThings(ctx, query)
	for i := range things {
		t := &things[i]
		hidesReason := l.Check == nil && (t.State == thing.Unhealthy || t.State == thing.Draining && !drainIsExplained)
		if hidesReason || t.Kind == thing.Device || t.Incident != 0 {
			return append([]string{"The " + stateAndReason(t)}, explainConcerns(t)...)
		}
	}
	return nil
}

// explainMail returns the open incidents about the mail of an id. It returns none if they cannot be read.
func explainMail(ctx context.Context, r *command.Client, id string) (lines []string) {
	ctx, cancel := context.WithTimeout(ctx, thingTimeout)
	defer cancel()

	list, _, err := command.RequestJSON[wire.Incidents](ctx, r, command.Request{Path: wire.PathIncidents, Query: url.Values{"subject": {id}}})
	if err != nil {
		return nil
	}

	for _, in := range list.Incidents {
		if in.Source == wire.SourceMail {
			lines = append(lines, explainIncident(&in))
		}
	}
	return lines
}

func explainIncident(in *wire.Incident) string {
	state := "open"
	if in.Silenced {
		state = "open, and silenced"
	}
	return fmt.Sprintf("Incident %d is %s: %s.", in.ID, state, strings.TrimSuffix(in.Summary, "."))
}

// explainOtherIncidents names the open incidents of a description, except the thing's own and those in the lines about mail.
func explainOtherIncidents(t *wire.Thing, incidents []wire.Incident, mail []string) (lines []string) {
	for i := range incidents {
		line := explainIncident(&incidents[i])
		if incidents[i].ID != t.Incident && !slices.Contains(mail, line) {
			lines = append(lines, line)
		}
	}

	if more := len(lines) - maxWhyParts; more > 0 {
		lines = append(lines[:maxWhyParts], "It has "+words.Count(more, "more open incident")+".")
	}
	return lines
}

// explainThings explains the things with a name that the cluster has refused as an id. It still ends with the exit
// code of an unknown id: a script that asks for the id web must not take the service web for it.
func (c *whyCommand) explainThings(cmd *cobra.Command, r *command.Client, name string, refusal error) error {
	ctx, query := cmd.Context(), c.Query()
	query.Set("name", name)
	list, body, err := command.RequestJSON[wire.Things](ctx, r, command.Request{Path: wire.PathThings, Query: query})
	switch {
	case err != nil:
		return hintAtID(ctx, r, name, refusal)
	case len(list.Things) == 0 && errors.Is(refusal, wire.CodeInvalidRequest):
		return exit.NotAlivef("namespace %s has nothing named %q: a lock of that name is free, and a room is empty", c.Namespace(), name)
	}

	var mail []string
	if !slices.ContainsFunc(list.Things, func(t wire.Thing) bool { return t.Kind == thing.Mail }) {
		mail = explainMail(ctx, r, name)
	}
	if len(list.Things) == 0 {
		return withHints(refusal, mail)
	}

	err = c.Print(cmd.OutOrStdout(), body, func(w io.Writer, _ bool) error {
		for i := range list.Things {
			t := &list.Things[i]
			d := fetchDescription(ctx, r, t.Kind, t.Name, query)
			more := []string{"For more, see " + command.StatusCommand(t) + "."}
			incidents := explainOtherIncidents(t, d.Incidents, mail)
			printLines(w, slices.Concat(explainThing(t), incidents, explainParts(d.Parts), explainUncounted(d.History), more))
		}
		if len(mail) > 0 {
			printLines(w, mail)
		}
		return nil
	})
	if err == nil && c.watch {
		return exit.NotAlivef("--watch follows only the id of a lease, and %s is none", name)
	}
	return cmp.Or[error](err, &exit.Error{Code: exit.NotAlive})
}

// withHints appends sentences to an error.
func withHints(err error, sentences []string) error {
	if len(sentences) == 0 {
		return err
	}
	return fmt.Errorf("%w. %s", err, strings.Join(sentences, " "))
}

// hintAtID adds advice to the refusal of an id that is the name of a lock or a machine.
func hintAtID(ctx context.Context, r *command.Client, name string, refusal error) error {
	return hintAtAgent(ctx, r, name, r.HintAtLock(ctx, name, refusal))
}

// fetchDescription returns the description of a thing, or an empty one if it cannot be read.
func fetchDescription(ctx context.Context, r *command.Client, kind, name string, query url.Values) *wire.Description {
	query = maps.Clone(query)
	query["kind"], query["name"] = []string{kind}, []string{name}
	d, _, err := command.RequestJSON[wire.Description](ctx, r, command.Request{Path: wire.PathDescribe, Query: query})
	if err != nil {
		return new(wire.Description)
	}

	if d.Watched {
		for i := range d.Parts {
			d.Parts[i].Kind = "watcher"
		}
	}
	return d
}

// explainUncountedOf is explainUncounted for the machine or the job that a lease stands for.
func explainUncountedOf(ctx context.Context, r *command.Client, l *wire.Lease, job *wire.Job) []string {
	ctx, cancel := context.WithTimeout(ctx, thingTimeout)
	defer cancel()

	if node := catalog.MachineName(l.ID); node != "" {
		return explainUncounted(fetchDescription(ctx, r, thing.Machine, node, url.Values{}).History)
	}
	if job.ID != "" {
		return explainUncounted(fetchDescription(ctx, r, thing.Job, job.ID, url.Values{}).History)
	}
	return nil
}

// explainUncounted names the time that counts neither as available nor as unavailable. The history may be nil.
func explainUncounted(h *wire.Outages) []string {
	if h == nil {
		return nil
	}

	var parts []string
	if h.SilencedMS > 0 {
		parts = append(parts, words.Milliseconds(h.SilencedMS)+" of silenced outages")
	}
	if h.ExcusedMS > 0 {
		parts = append(parts, words.Milliseconds(h.ExcusedMS)+" of excused time")
	}
	if parts == nil {
		return nil
	}
	return []string{"Its availability in the last 90 days leaves out " + strings.Join(parts, " and ") + "."}
}

func explainThing(t *wire.Thing) []string {
	lines := []string{stateAndReason(t)}
	if t.Since != 0 {
		lines = append(lines, fmt.Sprintf("It has been in that state since %s.", render.Time(t.Since)))
	}
	return append(lines, explainConcerns(t)...)
}

// explainConcerns names the cause of a thing's trouble, its incident and its waiting messages.
func explainConcerns(t *wire.Thing) (lines []string) {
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
func inState(t wire.ThingRef) string {
	return thing.Title(t.Kind, t.Name) + " " + thing.Predicate(t.State)
}

func stateAndReason(t *wire.Thing) string {
	return withText(inState(t.ThingRef), strings.TrimSuffix(t.Reason, ".")) + "."
}
