package incident

import (
	"maps"
	"slices"
)

// changes has the records that have changed since the last step. No rule has to report a change: the engine calls
// note whenever it has worked on a subject, and note compares the record with its last look at it.
type changes struct {
	records map[uint64]*record // by id; nil for a hidden record that was dropped
	logs    map[key]*PhaseLog

	// postponed has the subjects whose records have changed only in what is not essential. They wait for a step with
	// free space, so that a mass death does not write a record for each instance.
	postponed []*subject
}

// mayWait reports whether a change of a record may wait for a later step. It alters both of its arguments.
func mayWait(before, after *contents) bool {
	if after.requests.any() { // the warning about per-request locks consists of its count
		return false
	}
	if after.failures.countsMoreThan(before.failures) { // an unlisted failure may wait, and so may its effects
		after.warning = before.warning
		after.outage.keepGraceOf(&before.outage)
	}

	before.keepEssentials()
	after.keepEssentials()
	return *before == *after
}

// keepEssentials clears what may always wait: counts, and what follows from them.
func (c *contents) keepEssentials() {
	c.counts = counts{}
	c.counted = counted{}
	c.lacks = nil
	c.comeback = comeback{}
	c.warning.keepEssentials()
	c.outage.keepEssentials()
	c.news.keepEssentials()

	if !c.hidden { // each failure counts towards the tolerance
		c.failures.keepEssentials()
	}
}

// note finds out whether the record of a subject has changed.
func (c *changes) note(s *subject) {
	r := s.record
	if r == nil || c.has(r) || r.contents == r.noted {
		return
	}

	current := r.contents
	if !mayWait(&r.noted, &current) {
		c.add(r)
	} else if !s.isPostponed {
		s.isPostponed = true
		c.postponed = append(c.postponed, s)
	}
	r.noted = r.contents
}

// has reports whether a record is part of the coming step.
func (c *changes) has(r *record) bool { return c.records[r.id] != nil }

// add makes a record part of the coming step.
func (c *changes) add(r *record) { c.records[r.id] = r }

// drop has a record deleted with the coming step.
func (c *changes) drop(r *record) { c.records[r.id] = nil }

func (c *changes) any() bool { return len(c.records)+len(c.logs) > 0 }

// areFull reports whether the coming step has reached a limit. 0 means no limit.
func (c *changes) areFull(limit int) bool { return limit > 0 && len(c.records)+len(c.logs) >= limit }

func (c *changes) anyPostponed() bool { return len(c.postponed) > 0 }

// addPostponed fills the coming step with postponed records, and evaluates their subjects.
func (c *changes) addPostponed(limit int) {
	for c.anyPostponed() && !c.areFull(limit) {
		s := c.postponed[0]
		c.postponed = c.postponed[1:]
		s.isPostponed = false

		if s.record != nil {
			c.add(s.record)
			s.evaluate()
		}
	}
}

// take returns the records of the coming step by id, and begins the next step.
func (c *changes) take() (changed []*Incident, dropped []uint64) {
	for _, id := range slices.Sorted(maps.Keys(c.records)) {
		r := c.records[id]
		if r == nil {
			dropped = append(dropped, id)
			continue
		}

		changed = append(changed, r.stored())
		r.noted = r.contents
	}

	clear(c.records)
	return changed, dropped
}

// takeLogs is take for the logs of phases.
func (c *changes) takeLogs() []*PhaseLog {
	logs := slices.SortedFunc(maps.Values(c.logs), (*PhaseLog).Compare)
	clear(c.logs)
	return logs
}
