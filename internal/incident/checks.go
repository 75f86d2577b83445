package incident

import (
	"maps"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// checks has the critical instances whose failures are charged to a subject, by id. Rule 1 decides when such an
// instance is a failure.
type checks map[string]*criticalCheck

// criticalCheck is an instance whose check is critical.
type criticalCheck struct {
	id      string
	lease   Lease
	details Details

	due        int64 // when it counts as a failure
	had        size  // of the subject before the check turned critical; zero if the instance was not healthy then
	counted    bool  // in the subject's streak
	sinceGrant bool  // its lease has never been healthy
}

func (cs checks) any() bool { return len(cs) > 0 }

func (cs checks) has(id string) bool { return cs[id] != nil }

// isCounted reports whether the id is critical, and counts as a failure for the subject's steadiness.
func (cs checks) isCounted(id string) bool { return cs.has(id) && cs[id].counted }

// wasHealthy reports whether the id is critical, and was healthy just before.
func (cs checks) wasHealthy(id string) bool { return cs.has(id) && cs[id].had.isKnown() }

// sizeBefore returns the size of the subject before the id turned critical, or zero.
func (cs checks) sizeBefore(id string) size {
	if !cs.has(id) {
		return size{}
	}
	return cs[id].had
}

// neverHealthy returns the lease of an id that has been critical since its grant, or nil.
func (cs checks) neverHealthy(id string) *Lease {
	if !cs.has(id) || !cs[id].sinceGrant {
		return nil
	}
	return &cs[id].lease
}

// dueAt returns the check of an id if it counts as a failure at exactly that time, or nil.
func (cs checks) dueAt(id string, due int64) *criticalCheck {
	if !cs.has(id) || cs[id].due != due {
		return nil
	}
	return cs[id]
}

// follow applies a transition. It returns the check if that has just become critical, and else nil.
func (cs *checks) follow(s *subject, t *transition, had size) *criticalCheck {
	c := &t.change
	if t.after.State != Critical {
		delete(*cs, c.ID)
		return nil
	}
	if known := (*cs)[c.ID]; known != nil {
		known.details = c.Details
		return nil
	}

	// If a single id was critical already, its service has the check.
	wasCritical := t.before.State == Critical && c.End == NotEnded
	if !t.chargesCheck || wasCritical && s.policy().singleID {
		return nil
	}

	check := &criticalCheck{id: strings.Clone(c.ID), lease: t.after, details: c.Details}
	check.sinceGrant = t.before.State == Absent || t.before.State == Idle && c.End != NotEnded
	if t.wasHealthy() {
		check.had = had
	}

	if *cs == nil {
		*cs = checks{}
	}
	(*cs)[check.id] = check
	return check
}

// countInStreak makes the check a failure for the subject's steadiness.
func (check *criticalCheck) countInStreak(s *subject) {
	check.counted = true
	s.steadiness.addFailure(s, s.now())
}

// failAt makes the check a failure at a time, unless it passes before. During a replay, resume sets the timer.
func (check *criticalCheck) failAt(s *subject, due int64) {
	check.due = due
	if s.engine.started {
		s.engine.agenda.addCheck(s, check.id, due)
	}
}

// failedInThePast notes that a replayed check has been a failure already. Its time is before the present, so that
// resume does not take it for a check whose grace is just over.
func (check *criticalCheck) failedInThePast(s *subject) { check.due = s.now() - 1 }

// failNow returns the failure that the check is from now on.
func (check *criticalCheck) failNow(s *subject) loss {
	check.due = s.now()
	return check.loss(s)
}

// loss returns the check as a failure at the present time.
func (check *criticalCheck) loss(s *subject) loss {
	f := s.engine.failureOf(check.id, wire.IncidentCritical, check.lease, &check.details)
	f.Text = describeCritical(&f, &check.details)
	f.WasCritical = true
	return loss{Failure: f, lease: check.lease, ttlMS: check.details.TTLMS, had: check.had}
}

// resume sets the timers of the checks that are still within their grace after a replay.
func (cs checks) resume(s *subject) {
	for _, check := range cs.unlisted(s) {
		if check.due >= s.now() {
			check.failAt(s, check.due)
		}
	}
}

// failAgain makes new failures of the checks that were due before a time, and that the incident does not list.
func (cs checks) failAgain(s *subject, before int64) {
	for _, check := range cs.unlisted(s) {
		if check.due < before {
			check.failAt(s, s.now())
		}
	}
}

// unlisted returns the checks that the incident of the subject does not list, in the order of their ids.
func (cs checks) unlisted(s *subject) (list []*criticalCheck) {
	for _, id := range slices.Sorted(maps.Keys(cs)) {
		if !s.listsCritical(id) {
			list = append(list, cs[id])
		}
	}
	return list
}

// anyFailedInIncident reports whether a check that failed during the subject's incident is still critical.
func (cs checks) anyFailedInIncident(s *subject) bool {
	for id, check := range cs {
		failedSince := s.record.since <= s.wall(check.due) && check.due <= s.now()
		if failedSince || s.listsCritical(id) {
			return true
		}
	}
	return false
}
