package incident

import (
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
)

// A watched service is a subject of its own, beside any service that runs under its name. Its members are watchers.
// Their checks follow the usual rules, but the end of a watcher says nothing of the service, and is no failure:
//
//	some watchers see it fail   a warning
//	all watchers see it fail    an outage after the grace period
//	no watcher reports          unknown: no outage begins, and an open one stays
//
// The loss of the last watcher is news all the same. If that has died, the incident of its machine says so; see
// unwatched.go. If it was stopped, the service gets a warning after the grace period.

// SourceWatched is the kind in the key of a watched service, and the Source of its PhaseLog.
const SourceWatched = "watched"

func watchedKey(ns, name string) key { return key{ns, SourceWatched, name} }

// isWatcher reports whether the lease belongs to a watched service.
func (l *Lease) isWatcher() bool {
	_, isWatched := catalog.CutWatched(l.Service)
	return isWatched && l.Kind.Serves(l.Service)
}

// reports tells whether a watcher gives a result. One that is absent, drained or held does not.
func (l *Lease) reports() bool { return l.State == Healthy || l.State == Critical }

// watchers is what a watched service knows of its watchers.
type watchers struct {
	reporting int

	// These fields describe the watcher that went last. They are zero while a watcher reports.
	lastID   string
	heardAt  int64  // when it was last known to live
	diedWith string // the id of the agent with which it has died, or ""

	backAt int64 // when a watcher ended the latest time without any
}

// isUnwatched reports whether the subject is a watched service on which no watcher reports.
func (s *subject) isUnwatched() bool { return s.policy().watched && s.watchers.reporting == 0 }

// followWatcher applies the transition of a watcher.
func (s *subject) followWatcher(t *transition) {
	w := &s.watchers
	if t.before.reports() {
		w.reporting--
	}
	if t.after.reports() {
		w.reporting++
	}

	switch {
	case t.after.reports() && !t.before.reports() && w.reporting == 1:
		s.forgetWatchers()
		w.backAt = s.now()
	case w.reporting == 0 && t.before.State != Absent:
		s.loseLastWatcher(t)
	}
}

// forgetWatchers forgets how the last watcher has gone.
func (s *subject) forgetWatchers() {
	s.engine.noteWatchedAgain(s)
	s.watchers = watchers{reporting: s.watchers.reporting}
}

// loseLastWatcher takes a change after which no watcher reports. A drain and a hold are no news.
func (s *subject) loseLastWatcher(t *transition) {
	c, w := &t.change, &s.watchers
	w.lastID = strings.Clone(c.ID)
	if t.before.reports() {
		w.heardAt = t.heardAt
	}

	switch {
	case t.after.State != Absent:
	case c.End >= Expired && c.Details.WithParent:
		s.engine.noteUnwatched(s, c.Details.Parent)
	case !s.engine.started:
	case c.retires():
		s.departure = departedForGood
	case t.before.reports() && !s.scalesToZero():
		s.noteStop(t)
	}
}

// requiredWatchers returns how many watchers must see an undeclared service pass. Without a watcher no outage begins.
func (s *subject) requiredWatchers() int {
	r := s.record
	if r.outage.isOpen() || r.warning.hasFailures() && !s.isUnwatched() {
		return 1
	}
	return 0
}

// followWatcherStop warns when the last watcher has been stopped for the grace period. It returns its next time.
func (s *subject) followWatcherStop() (next int64) {
	r := s.record
	if !s.isUnwatched() || !s.isStopped() || r.stop.Warned {
		return never
	}
	if graceEnd := r.stop.At + s.graceMS(); s.isBefore(graceEnd) {
		return graceEnd
	}

	if r.isOnlyShortage() {
		r.since = s.wall(r.stop.At)
		r.warning.addNotice(s)
	}
	if !r.warning.hasFailures() {
		s.listStop()
	}
	r.reveal()
	r.news.noteRestated()

	warned := *r.stop
	warned.Warned = true
	r.stop = &warned
	return never
}

// followUnwatchedPhase logs the time without a watcher. It reports whether the subject is in that phase, or retired
// from it, and returns its next time.
func (s *subject) followUnwatchedPhase(d departure) (next int64, applies bool) {
	current := s.phase().Kind
	if !s.isUnwatched() && current == PhaseUnwatched {
		return s.endUnwatchedPhase()
	}
	if !s.isUnwatched() {
		return never, false
	}

	switch isRetired := d == departedForGood || current == PhaseRetired; {
	case isRetired && !s.isExpected():
		if current != PhaseRetired {
			s.retire(s.newIdentity())
		}
	case current != PhaseUnwatched:
		since := s.now()
		if s.watchers.heardAt != 0 {
			since = s.watchers.heardAt
		}
		s.beginPhase(s.newIdentity(), Phase{Kind: PhaseUnwatched, From: s.wall(since)})
	}
	return never, true
}

// endUnwatchedPhase ends that phase once a watcher has a result. A check is critical until its first probe has passed,
// so a failure counts only if it lasts.
func (s *subject) endUnwatchedPhase() (next int64, applies bool) {
	backAt := s.watchers.backAt
	switch {
	case s.count() > 0:
		s.endPhase(s.wall(min(s.reachedAt(1), backAt+briefMS)))
	case s.isBefore(backAt + briefMS):
		return backAt + briefMS, true
	default:
		s.endPhase(s.wall(backAt))
	}
	return never, false
}

// retireUnwatched retires the services that have lost their last watcher with a machine that is retired.
func (e *Engine) retireUnwatched(machine *subject) {
	isLeftBehind := func(s *subject) bool { return s.ns == machine.ns && s.watchers.diedWith == machine.name }
	for _, s := range e.sortedSubjects(isLeftBehind) {
		s.departure = departedForGood
		s.touch()
	}
}
