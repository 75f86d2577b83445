package evaluator

import (
	"cmp"
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// The leader notes which services, machines and jobs have gained or lost a lease. Every few seconds it compares those
// with their stored lifetimes. A new leader compares all, so nothing is lost with the old one.

const (
	sightEveryMS        = 10_000
	pruneHistoryEveryMS = 60 * 60_000

	// maxSightings limits the things that one tick compares, and maxNoted those that wait.
	maxSightings = 500
	maxNoted     = 2 * ledger.MaxLifetimes

	// maxInspected limits the leases of a service that are searched for an instance.
	maxInspected = 16
)

type thingID struct {
	ns      string
	subject wire.Subject
}

// activity has the times of a thing's earliest grant, and of its latest grant or end.
type activity struct{ first, last wire.Time }

// lifetimes has the things whose lifetimes may be out of date. Its times are cluster time.
type lifetimes struct {
	noted             map[thingID]activity
	dueAt, pruneDueAt int64
}

func newLifetimes(stored *ledger.Snapshot) *lifetimes {
	ls := &lifetimes{noted: map[thingID]activity{}}
	for _, l := range stored.Lifetimes {
		if l.GoneAt == 0 { // its end may be in no kept event
			ls.noted[thingID{l.NS, l.Subject}] = activity{first: l.Since}
		}
	}
	return ls
}

// subjectOf returns the service, the machine or the job for which a lease stands.
func subjectOf(id, service string, kind lease.Kind) (_ wire.Subject, ok bool) {
	switch {
	case kind == lease.Machine:
		return wire.Subject{Kind: wire.SubjectMachine, Name: catalog.MachineName(id)}, true
	case kind == lease.Job:
		return wire.Subject{Kind: wire.SubjectJob, Name: id}, true
	case kind.Serves(service):
		return wire.Subject{Kind: wire.SubjectService, Name: service}, true
	}
	return wire.Subject{}, false
}

// note takes a change. ls is nil unless the node leads.
func (ls *lifetimes) note(c *history.Change) {
	if ls == nil || c.Before.Service == c.After.Service && c.Before.Kind(c.ID) == c.After.Kind(c.ID) {
		return
	}

	for _, l := range [...]*history.Outline{&c.Before, &c.After} {
		subject, ok := subjectOf(c.ID, l.Service, l.Kind(c.ID))
		if !ok {
			continue
		}

		id := thingID{c.NS, subject}
		a, known := ls.noted[id]
		if !known && len(ls.noted) >= maxNoted {
			continue
		}

		grantedAt := wire.Time(cmp.Or(l.GrantedAt, c.At))
		a.first = min(cmp.Or(a.first, grantedAt), grantedAt)
		a.last = max(a.last, wire.Time(c.At))
		ls.noted[id] = a
	}
}

// sight returns the present state of a thing.
func sight(r *registry.Replica, stored *ledger.Snapshot, id thingID, a activity) ledger.Sighting {
	seen := ledger.Sighting{NS: id.ns, Subject: id.subject, First: a.first, At: cmp.Or(a.last, wire.Time(r.LastWall()))}
	if id.subject.Kind == wire.SubjectService {
		seen.Gone = !hasInstance(r, id)
		seen.Stopped = !stored.HasRoomForPhases(id.ns, id.subject)
		return seen
	}

	leaseID := incident.LeaseID(id.subject)
	if l, alive := r.Leases().Get(id.ns, leaseID); alive && id.isShownBy(&l) {
		seen.At = wire.Time(l.GrantedAt)
		return seen
	}

	end, ended := r.History().EndRecord(id.ns, leaseID)
	seen.Gone = true
	seen.Stopped = !ended || !end.Died()
	return seen
}

func (id thingID) isShownBy(l *lease.Lease) bool {
	subject, _ := subjectOf(l.ID, l.Spec.Service, l.Spec.Kind(l.ID))
	return subject == id.subject
}

// hasInstance reports whether a service has an instance. One with very many other leases is taken to have one.
func hasInstance(r *registry.Replica, id thingID) bool {
	page := r.Query().List(query.Query{NS: id.ns, Service: id.subject.Name, Limit: maxInspected})
	for i := range page.Leases {
		if id.isShownBy(&page.Leases[i]) {
			return true
		}
	}
	return page.More
}

// recordLifetimes commits the lifetimes that have changed. It continues at the next tick while things are left.
func (l *Leader) recordLifetimes(ctx context.Context) {
	ls, now := l.follower.lifetimes, l.follower.engine.Now()
	if len(ls.noted) == 0 || now < ls.dueAt {
		return
	}

	stored := l.cfg.Source.records.Read()
	var list []ledger.Sighting
	for id, a := range ls.noted {
		if len(list) == maxSightings {
			break
		}
		l.cfg.Source.view(func(r *registry.Replica, _ time.Duration) { list = append(list, sight(r, stored, id, a)) })
	}

	if !l.commitHistory(ctx, stored.RecordSightings(list)) {
		ls.dueAt = now + sightEveryMS
		return
	}
	for _, seen := range list {
		delete(ls.noted, thingID{seen.NS, seen.Subject})
	}
	if len(ls.noted) == 0 {
		ls.noted = map[thingID]activity{} // frees the memory of a replay
		ls.dueAt = now + sightEveryMS
	}
}

// pruneHistory deletes old lifetimes and counts of runs. It continues at the next tick for as long as it finds some.
func (l *Leader) pruneHistory(ctx context.Context) {
	ls, now := l.follower.lifetimes, l.follower.engine.Now()
	if now < ls.pruneDueAt {
		return
	}

	view := l.cfg.Source.view
	isPausedJob := func(gone *ledger.Lifetime) bool {
		return gone.Subject.Kind == wire.SubjectJob && job.Load(view, gone.NS, gone.Subject.Name).IsPaused()
	}

	c := l.cfg.Source.records.Read().PruneLifetimes(l.follower.wall, isPausedJob)
	if c == nil {
		c = job.PruneCounts(view)
	}
	if c == nil || !l.commitHistory(ctx, c) {
		ls.pruneDueAt = now + pruneHistoryEveryMS
	}
}

// commitHistory commits a command, which may be nil, and reports whether it has taken effect.
func (l *Leader) commitHistory(ctx context.Context, c *registry.WriteIncidents) bool {
	if c == nil {
		return true
	}

	result, err := l.cfg.Commit(ctx, c)
	l.cfg.Failing.Report(evaluation, err)
	return err == nil && result.Code == core.OK
}
