package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/calendar"
	"github.com/rollcall/rollcall/internal/incident/notify"
)

const (
	// maxAlerts limits the open incidents, the failures that they list, and those of ended ones.
	maxAlerts = 10_000

	// keepEnded is how long an ended incident is saved, so that a restart still notices flapping.
	keepEnded = 30 * time.Minute
	// forgetOverflow is Rules.ForgetAfter for the incident that stands for all beyond maxAlerts, if that is 0.
	// No evidence can end it.
	forgetOverflow = 24 * time.Hour
)

// adoption is an argument of incident.Engine.Adopt.
type adoption struct {
	*incident.Incident
	lacking int
}

// evaluation feeds an engine with the changes of a watch, and keeps its incidents.
type evaluation struct {
	*Rules
	ns string

	// The engine's clock was at startMS at the time started.
	started time.Time
	startMS int64

	progress incident.Progress
	open     map[uint64]*incident.Incident
	input    notify.Input // has the ended ones
	migrated []adoption   // those of open that no engine has got yet

	engine   *incident.Engine // nil before the first listing
	now      int64            // the engine's time at the last step; 0 if there was none
	position *uint64          // the engine has got all events up to this revision
	backlog  uint64           // see listing
	leases   map[string]incident.Lease
	silences []wire.Silence
	calendar calendar.Calendar
	outcomes map[uint64]string // by ID: for incidents that were ended as if dismissed, until the next step
}

func newEvaluation(rules *Rules, ns string, revision *uint64, m *Memory, migrated []adoption) *evaluation {
	v := &evaluation{
		Rules: rules, ns: ns, started: time.Now(), progress: m.Progress, now: m.Now, position: revision, migrated: migrated,
		open: map[uint64]*incident.Incident{}, outcomes: map[uint64]string{},
	}
	v.startMS = max(m.Now, v.started.UnixMilli())
	v.keep(slices.DeleteFunc(slices.Clone(m.Incidents), func(in *incident.Incident) bool { return in == nil }))
	return v
}

// clockAt returns the engine's time for a time of the cluster, but none after the present.
func (v *evaluation) clockAt(at wire.Time) int64 {
	return v.present() - max(0, time.Now().UnixMilli()-int64(at))
}

func (v *evaluation) present() int64 { return v.startMS + time.Since(v.started).Milliseconds() }

func (v *evaluation) wallAt(clock int64) wire.Time {
	return wire.Time(time.Now().UnixMilli() - (v.present() - clock))
}

func (v *evaluation) advance(to int64) { v.calendar.Advance(v.engine, to, v.wallAt(to), 0) }

// start makes a new engine from the incidents so far and a listing.
func (v *evaluation) start(l *listing) {
	v.takeStep()
	from, resumes := v.present(), v.now != 0 && !l.gap
	switch {
	case resumes:
		from = v.now
	case v.position == nil: // nobody knows for how long it has been so
		from -= v.Grace.Milliseconds()
	case l.backlogAt != 0:
		from = v.clockAt(l.backlogAt)
	}
	v.engine = incident.New(incident.Config{Grace: v.Grace, MaxListed: maxAlerts, MaxListedAll: maxAlerts, MaxOpen: maxAlerts, MaxOpenPer: maxAlerts})
	v.calendar = calendar.Calendar{}
	for _, in := range slices.Concat(v.input.Ended, v.input.Open) {
		if v.migrated == nil || !in.IsOpen() {
			v.engine.Restore(in)
		}
	}
	v.replay(l, from)
	for service, least := range v.Minimums {
		about := wire.Subject{Kind: wire.SubjectService, Name: service}
		v.engine.Expect(wire.Expectation{NS: v.ns, Subject: about, Min: least, CreatedAt: v.wallAt(from)}, incident.Lease{})
	}
	for _, a := range v.migrated {
		v.engine.Adopt(a.Incident, a.lacking-countHealthy(a.Failures, l))
	}
	for _, w := range l.open {
		if a := v.adoptable(w, l); a != nil && len(v.open) < maxAlerts {
			v.progress.LastID++
			a.ID, a.NS = v.progress.LastID, v.ns
			v.engine.Adopt(a.Incident, a.lacking)
		}
	}
	v.position, v.backlog, v.migrated, v.silences = new(l.revision), l.backlog, nil, nil
	v.setSilences(l.silences)
	v.engine.Start(v.progress)
	v.engine.Reconcile(func(_, id string) incident.Lease { return v.leases[id] })
	if !resumes {
		v.engine.Recheck(from)
	}
}

// replay teaches the engine the leases of a listing in the order of their grants, and moves it to a time.
func (v *evaluation) replay(l *listing, to int64) {
	for _, in := range v.open {
		for i := range in.Failures {
			f := &in.Failures[i]
			if entry := l.leases[f.ID]; entry.guessed && entry.State == incident.Healthy && f.BackAt == 0 && f.HealthySince == 0 {
				entry.State = incident.Idle
				l.leases[f.ID] = entry
			}
		}
	}
	v.leases = make(map[string]incident.Lease, len(l.leases))
	for _, id := range slices.SortedFunc(maps.Keys(l.leases), func(a, b string) int { return cmp.Compare(l.leases[a].grantedAt, l.leases[b].grantedAt) }) {
		if entry := l.leases[id]; entry.State != incident.Absent {
			v.advance(min(v.clockAt(entry.grantedAt), to))
			v.leases[id] = entry.Lease
			v.engine.Apply(&incident.Change{NS: v.ns, ID: id, After: entry.Lease, Details: *cmp.Or(entry.details, &incident.Details{})})
		}
	}
	v.advance(to)
}

// countHealthy returns how many of the failed ids that were not known to be back are healthy.
func countHealthy(failures []incident.Failure, l *listing) (n int) {
	for i := range failures {
		if f := &failures[i]; f.HealthySince == 0 && l.leases[f.ID].State == incident.Healthy {
			n++
		}
	}
	return n
}

func (v *evaluation) apply(e *wire.Event) {
	if v.position = new(e.Revision); e.Type == wire.EventBookmark {
		return
	}
	c := v.changeOf(e, v.leases[e.ID])
	if c.NS, v.leases[e.ID] = v.ns, c.After; c.After.State == incident.Absent {
		delete(v.leases, e.ID)
	}
	if c.Before.State != incident.Absent || c.After.State != incident.Absent {
		v.advance(v.clockAt(e.At))
		v.engine.Apply(&c)
	}
}

func (v *evaluation) setSilences(list []wire.Silence) {
	if v.engine != nil && !slices.Equal(list, v.silences) {
		v.silences = list
		v.calendar.Set(v.engine, list, v.wallAt(v.present())) // the list lacks the windows before the present
	}
}

// isCurrent reports whether the engine has got the events that had happened before it started.
func (v *evaluation) isCurrent() bool { return v.engine != nil && *v.position >= v.backlog }

// passTime moves the engine to the present, and ends the incidents that are to be forgotten.
func (v *evaluation) passTime() {
	v.advance(v.present())
	for _, in := range v.input.Open {
		after := v.ForgetAfter
		if in.Cause == wire.IncidentOverflow {
			after = cmp.Or(after, forgetOverflow)
		}
		if after == 0 || in.Declared && in.Healthy < in.Wanted || in.Healthy >= in.Wanted && in.Cause != wire.IncidentOverflow {
			continue
		}
		age := time.Since(in.LastFailure().Time())
		if in.Subject.Kind == wire.SubjectJob { // a weekly job cannot be back before its next run
			age -= time.Duration(in.Memo.TTLMS) * time.Millisecond
		}
		if age >= after && !slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return v.leases[f.ID].State == incident.Critical }) {
			v.end(in, notify.OutcomeForgotten)
		}
	}
}

func (v *evaluation) end(in *incident.Incident, outcome string) {
	if v.engine.Dismiss(in, wire.Dismissal{}) {
		v.outcomes[in.ID] = outcome
	}
}

// followPeople ends the incidents that somebody has ended in the cluster, unless more has failed since.
func (v *evaluation) followPeople(ended []wire.Incident) {
	if len(ended) == 0 {
		return
	}
	bySubject := make(map[wire.Subject]*incident.Incident, len(v.open))
	for _, in := range v.open {
		bySubject[in.Subject] = in
	}
	for i := range ended {
		switch w, in := &ended[i], bySubject[ended[i].Subject]; {
		case in == nil || w.Source != "" || w.EndedAt < in.LastFailure():
		case w.Dismissal != nil:
			v.engine.Dismiss(in, *w.Dismissal)
		case w.Outcome == wire.OutcomeWithdrawn && in.Cause == wire.IncidentMissing && !in.Declared:
			v.end(in, w.Outcome)
		}
	}
}

// takeStep takes what has changed from the engine.
func (v *evaluation) takeStep() {
	if v.engine == nil {
		return
	}
	r := v.engine.Take(0)
	if v.progress, v.now = r.Progress, v.engine.Now(); r.Step == v.input.Step {
		return
	}
	for _, id := range r.Dropped {
		delete(v.open, id)
	}
	for _, in := range r.Changed {
		if dropOwners(in); v.outcomes[in.ID] != "" {
			in.Outcome, in.Dismissal = v.outcomes[in.ID], nil
		}
	}
	clear(v.outcomes)
	v.keep(r.Changed)
}

// keep sorts new records into the input of the sender. Ended ones come with the latest end first.
func (v *evaluation) keep(records []*incident.Incident) {
	var ended []*incident.Incident
	for _, in := range records {
		if v.open[in.ID] = in; !in.IsOpen() {
			delete(v.open, in.ID)
			ended = append(ended, in)
		}
	}
	v.input = notify.Input{Step: v.progress.Step, Open: slices.SortedFunc(maps.Values(v.open), incident.CompareGravity), Ended: append(ended, v.input.Ended...)}
	for i, size := len(ended), 0; i < len(v.input.Ended); i++ {
		if size += max(1, len(v.input.Ended[i].Failures)); size > maxAlerts {
			v.input.Ended = slices.Delete(v.input.Ended, i, len(v.input.Ended))
		}
	}
}

// memory returns what a successor needs.
func (v *evaluation) memory(told notify.State) *Memory {
	m := &Memory{Progress: v.progress, Now: v.now, Incidents: slices.Clone(v.input.Open), Told: told}
	for _, in := range v.input.Ended {
		if in.Ended > told.Settled || time.Since(in.EndedAt.Time()) < keepEnded {
			m.Incidents = append(m.Incidents, in)
		}
	}
	return m
}
