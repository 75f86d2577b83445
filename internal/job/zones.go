package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// A wrapper cannot tell in which zone its scheduler reads a schedule, so it sends candidates. The job keeps every zone
// that its runs leave possible, the likeliest first, and is late only when it is late in all of them.
//
// A run by hand can come at any time. So one run never removes the likeliest zone by its time alone: it takes a time
// at which that zone was due, and no run came. For 02:30 in Berlin, with UTC as the other candidate:
//
//	Mon 14:00 UTC  by hand    Berlin, UTC
//	Tue 01:30 UTC  by cron    Berlin
//	Tue 02:30 UTC  a retry    Berlin, UTC
//	Wed 01:30 UTC  by cron    Berlin

const (
	// MaxCandidates limits the zones of one report.
	MaxCandidates = 4
	// maxZones limits the zones of one job.
	maxZones = 2 * MaxCandidates

	// firedWithin is how soon after a time of the schedule a run starts that its scheduler has started directly.
	firedWithin = 15 * time.Second
	// maxClockErrorMS is how far a wrapper's own time of its start may be off, and still count.
	maxClockErrorMS = 10 * 60_000
)

// zoneChoice has what one run says about the zones of a schedule.
type zoneChoice struct {
	schedule string
	grace    time.Duration
	began    time.Time
	// idleSince is the end of the run before. It is zero if no run of this schedule is known.
	idleSince time.Time
}

// chooseZones returns the job's own zones after a report that has a schedule and candidates. known is its run, or nil.
func (j *Job) chooseZones(r *Report, own wire.Timing, known *run) []string {
	kept := j.ownZones()
	sameSchedule := own.Schedule == j.Own.Schedule
	if known != nil && sameSchedule { // its start has decided
		return kept
	}

	c := zoneChoice{schedule: own.Schedule, began: j.firedAt(r, known).Time()}
	graceMS := cmp.Or(j.declaration.GraceMS, own.GraceMS, wire.DefaultJobGrace.Milliseconds())
	c.grace = time.Duration(graceMS) * time.Millisecond
	if last := j.newest((*run).hasRun); last != nil && sameSchedule {
		c.idleSince = cmp.Or(last.EndedAt, last.StartedAt).Time()
	}

	zones := c.choose(kept, union(kept, readable(r.Timing.Zones)))
	return zones[:min(len(zones), maxZones)]
}

// firedAt returns when the run of a report began. The wrapper's clock is the one that its scheduler follows.
func (j *Job) firedAt(r *Report, known *run) wire.Time {
	began := j.now - wire.Time(r.DurationMS)
	if known != nil {
		began = cmp.Or(known.StartedAt, began)
	}

	if max(r.FiredAt-began, began-r.FiredAt) <= maxClockErrorMS {
		return r.FiredAt
	}
	return began
}

// choose returns the zones that remain possible. kept were possible before the run, and all adds its candidates.
func (c zoneChoice) choose(kept, all []string) []string {
	unmissed := filter(kept, c.hasMissedNoRun)
	fired := filter(all, c.hasFired)

	switch {
	case slices.ContainsFunc(unmissed, c.isPunctual):
		kept = unmissed
	case len(unmissed) == 0 && len(fired) > 0: // nothing speaks for the kept zones
		return fired
	case len(kept) == 0:
		return union(filter(all, c.isPunctual), all)
	case len(unmissed) == 0 && !slices.ContainsFunc(kept, c.isPunctual):
		return all
	}

	switch {
	case slices.Contains(fired, kept[0]):
		return filter(fired, func(zone string) bool { return slices.Contains(kept, zone) || c.haveSameOffset(zone, kept[0]) })
	case len(fired) > 0: // a kept zone moves up, and a new one joins at the end
		return union(filter(kept, c.hasFired), kept, fired)
	case !slices.ContainsFunc(kept, c.isPunctual):
		return union(kept, filter(all, c.isPunctual))
	}
	return kept
}

// in returns the schedule in a zone. The report has been checked.
func (c zoneChoice) in(zone string) *schedule {
	return scheduleOf(wire.Timing{Schedule: c.schedule, TZ: zone})
}

// hasFired reports whether the run began right at a time of the schedule.
func (c zoneChoice) hasFired(zone string) bool {
	return c.in(zone).next(c.began.Add(-firedWithin)).Before(c.began.Add(time.Second))
}

// isPunctual reports whether the run began within the grace after a time of the schedule, or slightly before one.
func (c zoneChoice) isPunctual(zone string) bool {
	s := c.in(zone)
	return !s.next(c.began.Add(-c.grace)).After(s.onTime(c.began))
}

// hasMissedNoRun reports whether the job has not been late between the run before and this one.
func (c zoneChoice) hasMissedNoRun(zone string) bool {
	if c.idleSince.IsZero() {
		return false
	}

	s := c.in(zone)
	due := s.next(s.onTime(c.idleSince))
	return !due.Add(c.grace).Before(c.began)
}

func (c zoneChoice) haveSameOffset(a, b string) bool {
	return c.in(a).offset(c.began) == c.in(b).offset(c.began)
}

// ownZones returns the zones of the job's own schedule, the likeliest first.
func (r *record) ownZones() []string {
	if r.Own.Schedule == "" && r.Own.TZ == "" {
		return nil
	}
	return append([]string{cmp.Or(r.Own.TZ, "UTC")}, r.OtherZones...)
}

// schedules returns the job's schedule in each zone that it may have. It returns nil for a job that has a TTL.
func (j *Job) schedules() []*schedule {
	t := j.timing()
	if j.Declared != nil && j.Declared.TZ != "" {
		return schedulesOf(t, nil)
	}
	return schedulesOf(t, j.OtherZones)
}

// schedulesOf returns the schedule of a timing in its own zone, and then in the others.
func schedulesOf(t wire.Timing, others []string) []*schedule {
	first := scheduleOf(t)
	if first == nil {
		return nil
	}

	all := []*schedule{first}
	for _, zone := range others {
		all = append(all, scheduleOf(wire.Timing{Schedule: t.Schedule, TZ: zone}))
	}
	return all
}

// candidates returns the zones that the schedule of a report may have, or nil if the report names its zone.
func (c TimingChange) candidates() []string {
	if c.Schedule == nil || c.TZ != nil || ZoneOf(*c.Schedule) != "" {
		return nil
	}
	return readable(c.Zones)
}

// readable returns the candidates that are zones.
func readable(candidates []string) []string {
	return filter(candidates, func(name string) bool { return name != "" && loadZone(name) != nil })
}

func filter(zones []string, keeps func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return !keeps(zone) })
}

// union returns the zones of all lists in their order, each once.
func union(lists ...[]string) []string {
	var all []string
	for _, zone := range slices.Concat(lists...) {
		if !slices.Contains(all, zone) {
			all = append(all, zone)
		}
	}
	return all
}
