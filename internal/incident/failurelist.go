package incident

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxSearched limits the failures of a long list that a search reads.
const maxSearched = 100

// failureList has the failures of an incident, one per id. It counts its edits, so that a record is comparable
// however long its list is.
type failureList struct {
	listed   *listedFailures
	edits    int
	unlisted int // failures for which there was no space
}

type listedFailures struct {
	failures []Failure
	index    map[string]int // by id
}

func newFailureList(failures []Failure) failureList {
	l := failureList{listed: &listedFailures{failures: failures}}
	l.reindex()
	return l
}

func (l *failureList) reindex() {
	l.listed.index = make(map[string]int, len(l.all()))
	for i := range l.all() {
		l.listed.index[l.all()[i].ID] = i
	}
}

// all returns the listed failures, for reading. Only set and replace change one.
func (l *failureList) all() []Failure { return l.listed.failures }

// searchable returns the oldest of some failures, as many as a search may cost.
func searchable(failures []Failure) []Failure { return failures[:min(len(failures), maxSearched)] }

func (l *failureList) has(id string) bool {
	_, listed := l.listed.index[id]
	return listed
}

func (l *failureList) find(id string) (f Failure, listed bool) {
	i, listed := l.listed.index[id]
	if !listed {
		return Failure{}, false
	}
	return l.all()[i], true
}

// firstBack returns the index of an old failure whose id is back, or -1.
func (l *failureList) firstBack() int {
	for i := range searchable(l.all()) {
		if l.all()[i].BackAt != 0 {
			return i
		}
	}
	return -1
}

func (l *failureList) set(i int, f Failure) {
	l.listed.failures[i] = f
	l.edits++
}

// replace replaces the listed failure of the same id.
func (l *failureList) replace(f Failure) { l.set(l.listed.index[f.ID], f) }

func (l *failureList) add(f Failure) {
	l.listed.index[f.ID] = len(l.all())
	l.listed.failures = append(l.listed.failures, f)
	l.edits++
}

func (l *failureList) remove(i int) {
	l.listed.failures = slices.Delete(l.listed.failures, i, i+1)
	l.reindex()
	l.edits++
}

func (l *failureList) countUnlisted() { l.unlisted++ }

// countsMoreThan reports whether the list has more unlisted failures than another.
func (l *failureList) countsMoreThan(other failureList) bool { return l.unlisted > other.unlisted }

// noteHealth notes since when a failed id that is not back yet is healthy.
func (l *failureList) noteHealth(id string, healthy bool, now int64) {
	f, listed := l.find(id)
	wasHealthy := f.HealthySince != 0
	if !listed || f.BackAt != 0 || healthy == wasHealthy {
		return
	}

	f.HealthySince = 0
	if healthy {
		f.HealthySince = now
	}
	l.replace(f)
}

// areAllHealthy reports whether every id that has failed is known to be healthy again.
func (l *failureList) areAllHealthy() bool {
	for i := range l.all() {
		if f := &l.all()[i]; f.BackAt == 0 && f.HealthySince == 0 {
			return false
		}
	}
	return l.unlisted == 0
}

// keepEssentials clears what may wait for a later step: all unlisted failures but the first.
func (l *failureList) keepEssentials() {
	l.unlisted = min(l.unlisted, 1)
}

// listsCritical reports whether the incident of the subject already has the critical check of an id.
func (s *subject) listsCritical(id string) bool {
	if s.record == nil {
		return false
	}

	f, listed := s.record.failures.find(id)
	return listed && f.Cause == wire.IncidentCritical && f.BackAt == 0
}

// list adds a failure to the incident of the subject. A full list gives up an id that is back, or else only counts
// the failure.
func (s *subject) list(l *loss) {
	failures := &s.record.failures
	if earlier, listed := failures.find(l.ID); listed {
		failures.replace(merge(earlier, l.described()))
		return
	}

	if !s.engine.capacity.canList(s.record) {
		i := failures.firstBack()
		if i < 0 {
			s.countUnlisted(&l.Failure)
			return
		}
		s.unlist(i)
	}

	f := l.described()
	f.Untold = !f.isNews
	failures.add(f)
	s.engine.capacity.countListed(1)
}

// merge returns the latest failure of an id with what stays true of its earlier one.
func merge(earlier, f Failure) Failure {
	f.Count += earlier.Count

	if earlier.BackAt != 0 {
		f.AgainAt = f.At
	} else { // nobody has heard of a return, so this is the same trouble
		f.isNews = f.isNews || earlier.isNews
		f.WasCritical = f.WasCritical || earlier.WasCritical
		f.Died = f.Died || earlier.Died
		f.Reported = earlier.Reported
		f.Silenced = earlier.Silenced
		f.AgainAt = earlier.AgainAt
	}

	f.Untold = !f.isNews
	return f
}

func (s *subject) countUnlisted(f *Failure) {
	s.record.failures.countUnlisted()
	if s.engine.silences.ofMember(s.ns, f.member()) <= s.wallNow() {
		s.record.news.noteUnlisted(f.isNews)
	}
}

func (s *subject) unlist(i int) {
	s.record.failures.remove(i)
	s.engine.capacity.countListed(-1)
}

// newFailure returns the failure of a lease that has ended, without its Text.
func (e *Engine) newFailure(c *Change, cause string) Failure {
	d := &c.Details
	f := e.failureOf(c.ID, cause, c.Before, d)
	f.Died = cause == wire.IncidentDied
	f.WithMachine = d.WithParent && machineOf(d.Parent) != ""

	f.Expired = c.Before.Pinged && c.End == Expired
	f.Result = d.Run.Result
	f.Output = lastLines(d.Run.Output)
	f.Advice = d.Advice
	if f.Result == wire.RunMissed {
		f.Due = d.Run.StartedAt
	}
	return f
}

// failureOf returns what all kinds of failures say of their lease.
func (e *Engine) failureOf(id, cause string, l Lease, d *Details) Failure {
	m := d.Member(id, l.Service)
	f := Failure{Failure: wire.Failure{
		ID: m.ID, Cause: cause, At: e.wallNow(), Count: 1,
		Service: m.Service, Machine: m.agent(), Host: m.Host, Tags: m.Tags, RunsOn: m.Machine,
	}}

	f.Child = d.Parent != "" && f.Machine == ""
	if l.Kind == lease.Contender {
		f.Lock = strings.Clone(LockNameOf(id, d.LockName))
	}
	return f
}

func (f *Failure) member() Member {
	return Member{ID: f.ID, Service: f.Service, Machine: cmp.Or(f.RunsOn, f.Machine, f.Host), Host: f.Host, Tags: f.Tags}
}

// lastFailure returns the time of the latest of some failures, but no earlier time than since.
func lastFailure(failures []Failure, since wire.Time) wire.Time {
	for i := range failures {
		since = max(since, failures[i].At)
	}
	return since
}

// latestFailure returns the latest of some failures, or else one that has only a cause.
func latestFailure(failures []Failure, cause string) Failure {
	latest := Failure{Failure: wire.Failure{Cause: cause}}
	for _, f := range failures {
		if f.At >= latest.At {
			latest = f
		}
	}
	return latest
}
