package incident

import (
	"container/heap"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// An id is in a crash loop when it is taken over three times within loopWindowMS.
	loopWindowMS = 10 * 60_000
	// maxTakeovers limits the ids whose takeovers one generation remembers.
	maxTakeovers = 100_000

	// maxTagBytes limits the tags that a failure keeps for silences and filters.
	maxTagBytes = 1024
)

// Apply takes a change that happens at the engine's time.
func (e *Engine) Apply(c *Change) {
	own := key{c.NS, wire.SubjectInstance, c.ID}
	from, wasMember := groupOf(c.NS, c.ID, c.Before)
	to, isMember := groupOf(c.NS, c.ID, c.After)
	cause := e.causeOf(c)

	// A failure is charged to the id itself if nobody can replace it, or if it is expected.
	single := e.subjects[own]
	byName := single != nil && single.expected != nil
	if single == nil && (cause != "" && !wasMember || c.After.State == Critical && !isMember) {
		single = e.subject(own)
		single.setHealthy(c.Before.State == Healthy, e.now)
	}
	if single != nil {
		single.setHealthy(c.Before.State == Healthy, e.now) // Expect may have been ahead of the changes
		e.follow(single, c, c.Before, c.After, cause, byName || !wasMember, byName || !isMember)
	}
	if from == to && wasMember && isMember {
		e.follow(e.subject(from), c, c.Before, c.After, cause, !byName, !byName)
		return
	}
	if wasMember {
		e.follow(e.subject(from), c, c.Before, Lease{}, cause, !byName, false)
	} else if from != (key{}) && c.Before.State == Healthy {
		e.countOther(from, -1)
	}
	if isMember {
		e.follow(e.subject(to), c, Lease{}, c.After, "", false, !byName)
	} else if to != (key{}) && c.After.State == Healthy {
		e.countOther(to, 1)
	}
}

// causeOf returns the failure that the end of a lease is, or "".
func (e *Engine) causeOf(c *Change) string {
	switch {
	case c.End >= Expired:
		return wire.IncidentDied
	case c.End == Replaced && !c.Before.Pinged && !c.Details.WithParent && e.takeovers.add(c.NS, c.ID, e.now):
		return wire.IncidentCrashLoop
	}
	return ""
}

func (e *Engine) countOther(k key, delta int) {
	s := e.subject(k)
	s.others += delta
	e.touch(s)
}

// follow applies a change to one subject, to which the lease belonged as before, and belongs as
// after. The two flags say whether its failures are charged to this subject.
func (e *Engine) follow(s *subject, c *Change, before, after Lease, cause string, chargesBefore, chargesAfter bool) {
	heardAt := e.now
	if c.End == Expired && !c.Details.WithParent {
		heardAt -= c.Details.SilentMS
		if !c.Details.Renewed { // it probably lived until its first heartbeat was due
			heardAt += min(c.Details.TTLMS/3, c.Details.SilentMS)
		}
	}
	had := s.healthy.at(heardAt)
	switch wasHealthy, isHealthy := before.State == Healthy, after.State == Healthy; {
	case wasHealthy && !isHealthy && heardAt < e.now:
		s.healthy.removeGhost(heardAt)
		if in := s.incident; in != nil && e.started && heardAt < in.Memo.HeardAt {
			in.Memo.Had-- // that count had this ghost in it
			e.changed[in.ID] = in
		}
	case wasHealthy && !isHealthy:
		s.healthy.add(-1, e.now)
	case isHealthy && !wasHealthy:
		s.healthy.add(1, e.now)
	}
	if cause != "" && chargesBefore && e.started {
		e.fail(s, e.newFailure(c, cause), before, c.Details, had, heardAt)
	}
	e.followCheck(s, c, before, after, chargesAfter)
	if e.started && s.incident != nil {
		e.followReturn(s, c, after)
	}
	e.touch(s)
}

// followCheck notes a critical check. It is a failure at once if the instance was healthy, and
// otherwise after the grace, because a check is critical until it has passed once.
func (e *Engine) followCheck(s *subject, c *Change, before, after Lease, charges bool) {
	if after.State != Critical {
		delete(s.critical, c.ID)
		return
	}
	if a := s.critical[c.ID]; a != nil {
		a.details = c.Details
		return
	}
	if !charges || before.State == Critical && c.End == NotEnded && s.kind == wire.SubjectInstance {
		return // another subject has it
	}
	if s.critical == nil {
		s.critical = map[string]*ailment{}
	}
	id, a := strings.Clone(c.ID), &ailment{e.now + e.graceMS(s), after, c.Details}
	s.critical[id] = a
	switch turned := before.State == Healthy && c.End == NotEnded; {
	case turned && e.started:
		a.due = e.now
		e.fail(s, e.newCritical(id, a), after, a.details, s.healthy.now+1, e.now)
	case turned:
		a.due = e.now - 1 // Start must not take it for one whose grace is just over
	case e.started:
		heap.Push(&e.timers, timer{a.due, s, id})
	}
}

// failCritical ends the grace of an instance that has not been healthy.
func (e *Engine) failCritical(s *subject, id string, a *ailment) {
	e.fail(s, e.newCritical(id, a), a.lease, a.details, s.healthy.now, e.now)
	e.touch(s)
}

// followReturn collects the evidence for a recovery.
func (e *Engine) followReturn(s *subject, c *Change, after Lease) {
	in := s.incident
	before := in.Memo
	if i, ok := s.listed[c.ID]; ok && in.Failures[i].BackAt == 0 {
		f := &in.Failures[i]
		if healthy := after.State == Healthy; healthy != (f.HealthySince != 0) {
			if f.HealthySince = 0; healthy {
				f.HealthySince = e.now
			}
			e.changed[in.ID] = in
		}
	}
	switch {
	case s.hasEnough():
		in.Memo.WasWell, in.Memo.Finished = true, false
	case c.End == Left && after.State == Absent && in.Memo.WasWell && s.wanted() == 1 && s.minimum() == 0:
		in.Memo.Finished = true
	}
	if in.Memo != before {
		e.changed[in.ID] = in
	}
}

// fail adds a failure to the incident of a subject, which had that many healthy members when the
// failed one was last heard from.
func (e *Engine) fail(s *subject, f Failure, l Lease, d Details, had int, heardAt int64) {
	if in := s.incident; in != nil && in.Dismissal != nil { // a new failure is not dismissed
		e.drop(s)
	}
	if s.incident == nil && s.expected == nil && (e.allOpen >= e.cfg.MaxOpen || e.open[s.ns] >= e.cfg.MaxOpenPer) {
		e.overflow(s.ns, f)
		return
	}
	if s.incident == nil {
		e.begin(s, f.Cause, l).Hidden = s.tolerance() > 0
	}
	in := s.incident
	m := &in.Memo
	if heardAt < s.previous.FailedAt { // the last recovery counted this ghost
		had = max(had, s.previous.Had)
	}
	if had = max(had, 1); had > m.Had || had == m.Had && heardAt < m.HeardAt {
		m.Had, m.HeardAt, e.changed[in.ID] = had, heardAt, in
	}
	if e.now-m.FailedAt > flapMemoryMS {
		m.Rounds, m.Worst = 0, 0
	}
	lacking := max(m.Had, s.minimum()) - s.healthy.now
	worse := lacking > m.Worst
	if (!worse || m.Count == 0) && !s.failsAgain(f, e.now) || m.Rounds == 0 {
		m.Rounds++
	}
	f.isNews = worse || m.Rounds <= flapRounds || in.Reported == 0
	if f.Cause == wire.IncidentCrashLoop {
		f.isNews, m.Rounds = f.isNews && !in.IsFlapping() || in.Reported == 0, max(m.Rounds, flapRounds)
	}
	m.Count, m.Worst, m.FailedAt, m.WasWell, m.Finished = m.Count+1, max(m.Worst, lacking), e.now, false, false
	m.GhostsEnd = max(m.GhostsEnd, e.now+min(d.TTLMS, flapHoldMS)+settleMS)
	if l.Pinged {
		m.PeriodMS = d.TTLMS
	}
	if s.kind == wire.SubjectInstance {
		in.Service = f.Service
	}
	e.list(s, f)
}

// failsAgain reports whether a failed id has not been healthy for a moment since its last failure.
func (s *subject) failsAgain(f Failure, now int64) bool {
	i, ok := s.listed[f.ID]
	return ok && (s.incident.Failures[i].HealthySince == 0 || now-s.incident.Failures[i].HealthySince < settleMS)
}

// list adds a failure to the open incident of a subject, or counts it.
func (e *Engine) list(s *subject, f Failure) {
	in := s.incident
	if i, ok := s.listed[f.ID]; ok {
		old := &in.Failures[i]
		if f.Count += old.Count; old.BackAt == 0 { // nobody has heard of a return
			f.isNews = old.isNews || f.isNews && (old.Reported == 0 || f.Died && !old.Died)
			f.WasCritical, f.Died, f.Reported, f.Silenced = f.WasCritical || old.WasCritical, f.Died || old.Died, old.Reported, old.Silenced
		}
		*old, e.changed[in.ID] = f, in
		return
	}
	full := e.cfg.MaxListedAll > 0 && e.allListed >= e.cfg.MaxListedAll && in.Cause != wire.IncidentOverflow
	if len(in.Failures) >= e.cfg.MaxListed || full && len(in.Failures) > 0 {
		i := slices.IndexFunc(in.Failures, func(f Failure) bool { return f.BackAt != 0 })
		if i < 0 {
			e.countUnlisted(s, &f)
			return
		}
		e.unlist(s, i)
	}
	s.listed[f.ID], in.Failures, e.changed[in.ID] = len(in.Failures), append(in.Failures, f), in
	e.allListed++
}

func (e *Engine) countUnlisted(s *subject, f *Failure) {
	in := s.incident
	loud := e.silences.ofFailure(in.NS, f) <= e.wall(e.now)
	if in.Unlisted++; in.Unlisted == 1 || loud && !in.Memo.Loud || in.Hidden {
		in.Memo.Loud, e.changed[in.ID] = in.Memo.Loud || loud, in
	}
	s.hasNews = s.hasNews || loud && f.isNews
	e.postpone(s)
}

// overflow counts a failure for which no incident can be opened, and lists the latest ones.
func (e *Engine) overflow(ns string, f Failure) {
	s := e.subject(key{ns, wire.SubjectNamespace, ns})
	if s.incident == nil {
		e.begin(s, wire.IncidentOverflow, Lease{})
	}
	if _, ok := s.listed[f.ID]; !ok && len(s.incident.Failures) >= DefaultMaxListed {
		e.unlist(s, 0)
		s.incident.Unlisted++
	}
	f.isNews = true
	e.list(s, f)
	e.touch(s)
}

func (e *Engine) unlist(s *subject, i int) {
	e.allListed--
	s.incident.Failures = slices.Delete(s.incident.Failures, i, i+1)
	s.index()
}

func (s *subject) index() {
	s.listed = make(map[string]int, len(s.incident.Failures))
	for i := range s.incident.Failures {
		s.listed[s.incident.Failures[i].ID] = i
	}
}

// listsCritical reports whether the incident already has the critical check of an id.
func (s *subject) listsCritical(id string) bool {
	i, ok := s.listed[id]
	return ok && s.incident.Failures[i].Cause == wire.IncidentCritical && s.incident.Failures[i].BackAt == 0
}

func (e *Engine) newFailure(c *Change, cause string) Failure {
	f := e.failureOf(c.ID, cause, c.Before, &c.Details)
	f.Text, f.Died = describeEnd(c, f.At), cause == wire.IncidentDied
	f.WithMachine = c.Details.WithParent && machineOf(c.Details.Parent) != ""
	return f
}

func (e *Engine) newCritical(id string, a *ailment) Failure {
	f := e.failureOf(id, wire.IncidentCritical, a.lease, &a.details)
	f.Text, f.WasCritical = describeCritical(id, a), true
	return f
}

func (e *Engine) failureOf(id, cause string, l Lease, d *Details) Failure {
	f := wire.Failure{ID: strings.Clone(id), Cause: cause, At: e.wall(e.now), Count: 1, Service: strings.Clone(l.Service), Machine: machineOf(d.Parent)}
	size := 0
	for _, tag := range d.Tags {
		if size += len(tag); size <= maxTagBytes {
			f.Tags = append(f.Tags, tag)
		}
	}
	return Failure{Failure: f}
}

// takeovers remembers the last two takeovers of each id, in two generations.
type takeovers struct {
	young, old map[key][2]int64
	since      int64 // when young began
}

// add notes a takeover, and reports whether the id is in a crash loop.
func (t *takeovers) add(ns, id string, now int64) bool {
	if t.young == nil || now-t.since > loopWindowMS || len(t.young) >= maxTakeovers {
		t.young, t.old, t.since = map[key][2]int64{}, t.young, now
	}
	k := key{ns: ns, name: id}.clone()
	last, ok := t.young[k]
	if !ok {
		last = t.old[k]
	}
	t.young[k] = [2]int64{last[1], now}
	return last[0] != 0 && now-last[0] <= loopWindowMS
}

func (k key) clone() key { return key{strings.Clone(k.ns), k.kind, strings.Clone(k.name)} }
