package incident

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// silences has the end of each silence, by namespace, match and name.
type silences map[key]wire.Time

// until returns the latest end among the silences of a name, including those that match any name.
func (ss silences) until(ns, match, name string) wire.Time {
	if name == "" || len(ss) == 0 {
		return 0
	}
	until := ss[key{ns, match, name}]
	if match != wire.MatchTag {
		until = max(until, ss[key{ns, wire.MatchAny, name}])
	}
	if match == wire.MatchMachine {
		until = max(until, ss[key{ns, wire.MatchMachine + wire.MatchAny, name}])
	}
	return until
}

func (ss silences) ofFailure(ns string, f *Failure) wire.Time {
	if len(ss) == 0 {
		return 0
	}
	until := max(ss.until(ns, wire.MatchID, f.ID), ss.until(ns, wire.MatchService, f.Service),
		ss.until(ns, wire.MatchMachine, f.Machine), ss.until(ns, wire.MatchMachine, machineOf(f.ID)))
	for _, tag := range f.Tags {
		until = max(until, ss.until(ns, wire.MatchTag, tag))
	}
	return until
}

func (ss silences) ofSubject(in *Incident) wire.Time {
	until := max(ss.until(in.NS, wire.MatchID, LeaseID(in.Subject)), ss.until(in.NS, wire.MatchService, in.Service))
	switch in.Subject.Kind {
	case wire.SubjectMachine:
		return max(until, ss.until(in.NS, wire.MatchMachine, in.Subject.Name))
	case wire.SubjectLock, wire.SubjectNode:
		return max(until, ss.until(in.NS, wire.MatchAny, in.Subject.Name))
	}
	return until
}

// SetSilences replaces all silences.
func (e *Engine) SetSilences(list []wire.Silence) {
	e.silences = make(silences, len(list))
	for _, s := range list {
		e.silences[key{s.NS, s.Match, s.Name}] = s.Until
		if s.Match == wire.MatchMachine || s.Match == wire.MatchAny { // the names of machines ignore case
			k := key{s.NS, wire.MatchMachine + wire.MatchAny, strings.ToLower(s.Name)}
			e.silences[k] = max(e.silences[k], s.Until)
		}
	}
	for _, s := range e.sortedSubjects(func(s *subject) bool { return s.incident != nil }) {
		e.touch(s)
	}
}

// isSilent reports whether a silence with that end is in force, and has the subject evaluated when it is over.
func (e *Engine) isSilent(s *subject, until wire.Time) bool {
	left := int64(until - e.wall(e.now))
	if left > 0 {
		e.wake(s, e.now+left)
	}
	return left > 0
}

// report stamps the bad news of an incident, unless it is silenced. What is still wrong when a
// silence ends is news then. An incident is silenced if its subject is, or all that it lacks.
func (e *Engine) report(s *subject) {
	in := s.incident
	if in.Hidden {
		return
	}
	wholly := e.isSilent(s, e.silences.ofSubject(in))
	wrong := !s.hasEnough() && !in.Memo.Finished || in.Cause == wire.IncidentOverflow
	news, quiet, loud := false, 0, 0
	if e.changed[in.ID] != nil { // or else the news waits with the postponed record
		news, s.hasNews = s.hasNews && !wholly, false
	}
	for i := range in.Failures {
		f := &in.Failures[i]
		if f.BackAt != 0 && !f.isNews {
			continue
		}
		silent := wholly || e.isSilent(s, e.silences.ofFailure(in.NS, f))
		stillWrong := wrong && f.HealthySince == 0 || s.critical[f.ID] != nil
		if !silent && (f.isNews || f.Silenced && stillWrong) {
			f.Reported, f.Overdue, news = e.step(), !f.isNews, true
		}
		if f.isNews = false; silent != f.Silenced {
			f.Silenced, e.changed[in.ID] = silent, in
		}
		if silent {
			quiet++
		} else {
			loud++
		}
	}
	for i := range s.departed {
		if e.isSilent(s, e.silences.ofFailure(in.NS, &s.departed[i])) {
			quiet++
		}
	}
	if s.hasFallen && !wholly && (quiet == 0 || s.count()+quiet+loud < s.wanted()) {
		in.Memo.Short, news = true, true
	}
	s.hasFallen = false
	explained := !in.Memo.Loud && (!in.Memo.Short || s.count()+quiet >= s.wanted())
	silenced := wholly || quiet > 0 && loud == 0 && explained
	unheard := in.Silenced || in.Reported == 0
	if news || !silenced && unheard && (wrong || in.Worsened == 0 && !in.Memo.Muted) {
		if in.Worsened, e.changed[in.ID] = e.step(), in; in.Reported == 0 {
			in.Reported = in.Worsened
		}
	}
	if silenced != in.Silenced {
		in.Silenced, in.Memo.Muted, e.changed[in.ID] = silenced, true, in
	}
}
