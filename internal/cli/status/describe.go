package status

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// descriptions is the result of rollcall status NAME.
type descriptions struct {
	Things []description `json:"things"`
	verdict
}

// description is the node's description of a thing, with what other routes know about it.
type description struct {
	wire.Description
	Silences []wire.Silence `json:"silences"`
	Drains   []wire.Drain   `json:"drains"` // the kept ones, of the thing and of its parts
	Job      *wire.Job      `json:"job,omitempty"`
	Jobs     []wire.Thing   `json:"jobs,omitempty"` // the first of a service
	Lock     *wire.Lock     `json:"lock,omitempty"`
}

func (c *statusCommand) describe(cmd *cobra.Command, r *command.Client, kind, name string) error {
	ctx, query := cmd.Context(), c.scope(kind)
	query.Set("name", name)
	first, cluster, err := c.firstPage(ctx, r, query)
	if err != nil {
		return err
	}
	named, err := allThings(ctx, r, query, first)
	if err != nil {
		return err
	}
	if len(named) == 0 && kind != "" && !c.everywhere { // a free lock or an empty room is not listed
		named = []wire.Thing{{NS: c.Namespace(), ThingRef: wire.ThingRef{Kind: kind, Name: name}}}
	}

	result, trouble := descriptions{Things: []description{}}, false
	for _, t := range named {
		d, err := c.fetchDescription(ctx, r, &t)
		if errors.Is(err, wire.CodeNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		result.Things, trouble = append(result.Things, *d), trouble || d.needsAttention()
	}
	result.verdict = newVerdict(cluster, trouble || len(result.Things) == 0)

	err = c.Print(cmd.OutOrStdout(), result, func(w io.Writer, _ bool) error { return render.PrintText(w, joinLines(c.sheets(result.Things))) })
	warnWithoutQuorum(cmd.ErrOrStderr(), cluster)
	if err == nil && len(result.Things) == 0 {
		return c.unknownName(cmd, r, kind, name, cluster)
	}
	return cmp.Or(err, result.exitError())
}

func (c *statusCommand) fetchDescription(ctx context.Context, r *command.Client, t *wire.Thing) (*description, error) {
	var d *description
	query := url.Values{"ns": {t.NS}, "kind": {t.Kind}, "name": {t.Name}, "limit": {maxPage}}
	_, err := command.FetchPages(ctx, r, wire.PathDescribe, query, func(page *wire.Description) string {
		if d == nil {
			d = &description{Description: *page}
		} else { // every page has the checks of the machine itself
			d.Checks = append(d.Checks, slices.DeleteFunc(page.Checks, func(check wire.ThingCheck) bool { return check.Instance == "" })...)
			d.Parts, d.NextCursor = append(d.Parts, page.Parts...), page.NextCursor
		}

		if c.WantsJSON() || c.WantsWide() {
			return page.NextCursor
		}
		return ""
	})
	if err != nil {
		return nil, err
	}

	silences := tryGet[wire.Silences](ctx, r, wire.PathSilences, inNamespace(d.NS)).Silences
	d.Silences = slices.DeleteFunc(silences, func(s wire.Silence) bool { return !d.isCoveredBy(s) })
	drains := tryGet[wire.Drains](ctx, r, wire.PathDrains, inNamespace(d.NS)).Drains
	d.Drains = slices.DeleteFunc(drains, func(drain wire.Drain) bool { return !d.hasLease(drain.ID) })

	// A job that was just retired has no details, and neither has one that only an incident knows.
	switch d.Kind {
	case thing.Service:
		d.Jobs = tryGet[wire.Things](ctx, r, wire.PathThings, url.Values{"ns": {d.NS}, "kind": {thing.Job}, "service": {d.Name}, "limit": {maxPage}}).Things
	case thing.Job, thing.Instance: // a pinged instance has runs too
		d.Job, _ = get[wire.Job](ctx, r, wire.PathJobs+"/"+url.PathEscape(d.Name), inNamespace(d.NS))
	case thing.Lock:
		d.Lock, _ = get[wire.Lock](ctx, r, wire.PathLocks+"/"+url.PathEscape(d.ID), inNamespace(d.NS))
	}
	return d, ctx.Err()
}

// needsAttention reports whether the description makes the exit code 1. That includes an instance whose failure
// belongs to the incident of its service or machine.
func (d *description) needsAttention() bool {
	hasFailed := d.Kind == thing.Instance && (d.State == thing.Dead || d.State == thing.Unhealthy)
	return needsAttention(d.Thing) || hasFailed && slices.ContainsFunc(d.Incidents, func(in wire.Incident) bool { return !in.Silenced })
}

// subjectKinds has the kind of subject that an incident about each kind of thing has.
var subjectKinds = map[string]string{
	thing.Machine: wire.SubjectMachine, thing.Service: wire.SubjectService, thing.Instance: wire.SubjectInstance,
	thing.Device: wire.SubjectInstance, thing.Job: wire.SubjectJob, thing.Lock: wire.SubjectLock,
}

// isCoveredBy reports whether a silence covers an open incident of the thing, or would cover its next one.
func (d *description) isCoveredBy(s wire.Silence) bool {
	if slices.ContainsFunc(d.Incidents, func(in wire.Incident) bool { return incident.Covers(s, &in) }) {
		return true
	}

	next := wire.Incident{NS: d.NS, Subject: wire.Subject{Kind: subjectKinds[d.Kind], Name: d.Name}, Service: d.Service}
	switch d.Kind {
	case thing.Service:
		next.Service = d.Name
	case thing.Lock:
		next.Subject.Name = d.ID
	case thing.Instance:
		next.Failures = []wire.Failure{{ID: d.Name, Service: d.Service, Machine: d.Machine}}
	}
	return next.Subject.Kind != "" && incident.Covers(s, &next)
}

// hasLease reports whether an id is that of the thing, or of one of its instances.
func (d *description) hasLease(id string) bool {
	switch d.Kind {
	case thing.Instance, thing.Device:
		return d.Name == id
	case thing.Machine, thing.Service:
		return d.ID == id || slices.ContainsFunc(d.Parts, func(t wire.Thing) bool { return t.Name == id })
	}
	return false
}
