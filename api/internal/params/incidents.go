package params

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// The names of query parameters and members about incidents.
const (
	Subject      = "subject"
	Cause        = "cause"
	Kind         = "kind"
	Match        = "match"
	Name         = "name"
	Expectations = "expectations"
	Planned      = "planned"
	silenceFrom  = "from"
	lockName     = "lock_name"
)

// OfSilence lists the query parameters that Query.Silence reads.
var OfSilence = []string{Match, Name, silenceFrom, jobSchedule}

const (
	wantKind  = "want service, machine, instance, job or lock"
	wantMatch = "want any, id, service, machine or tag"
)

// The rules of names, by the kind of an expectation's subject and by what a silence matches.
var (
	subjectNames = map[string]Rule{
		wire.SubjectService: IsName, wire.SubjectMachine: IsName, wire.SubjectInstance: IsID, wire.SubjectJob: IsID, wire.SubjectLock: IsLockName,
	}
	silenceNames = map[string]Rule{
		wire.MatchAny: isAnyName, wire.MatchID: IsID, wire.MatchService: IsName, wire.MatchMachine: IsName, wire.MatchTag: isTag,
	}
)

// isAnyName is the rule of a name of any kind. It refuses a star, since whoever writes web-* expects a pattern.
func isAnyName(text string) string {
	if strings.Contains(text, "*") {
		return "want a name, not a pattern: silence a service or a tag instead, or a lock with a star in its name by its key"
	}
	return IsLockName(text)
}

// IsIncidentID is the rule of an incident's id in a path.
func IsIncidentID(text string) string {
	if n, err := strconv.ParseUint(text, 10, 64); err != nil || n == 0 || n > wire.Unknown {
		return "want the number of an incident as rollcall incidents shows it"
	}
	return ""
}

// withoutToken extends a rule for a text that is stored, and shown to every reader.
func withoutToken(ok Rule) Rule {
	return func(text string) string {
		if problem.ContainsToken(text) {
			return pastedToken
		}
		return ok(text)
	}
}

// IncidentStates returns which incidents a list has.
func (q *Query) IncidentStates() (open, ended bool) {
	state := cmp.Or(strings.Join(q.Values[State], ","), wire.IncidentsOpen)
	open, ended = state == wire.IncidentsOpen || state == wire.IncidentsAll, state == wire.IncidentsEnded || state == wire.IncidentsAll
	if !open && !ended {
		q.Fail(State, "state %s: want open, ended or all", problem.Quote(state))
	}
	return open, ended
}

// IncidentCause returns the cause that the incidents of a list must have, or "" for any.
func (q *Query) IncidentCause() string {
	causes := []string{wire.IncidentDied, wire.IncidentCritical, wire.IncidentCrashLoop, wire.IncidentMissing, wire.IncidentOverflow}

	cause, given := q.Get(Cause)
	if given && !slices.Contains(causes, cause) {
		q.Fail(Cause, "cause %s: want one of %s", problem.Quote(cause), strings.Join(causes, ", "))
	}
	return cause
}

// Note takes the reason and the author of a dismissal or a silence.
func (f *Members) Note() (reason, author string) {
	reason, _ = f.Text(Reason, withoutToken(func(text string) string { return isWords(text, 0, wire.MaxNote) }))
	author, _ = f.Text("author", withoutToken(func(text string) string { return isWords(text, 0, wire.MaxAuthor) }))
	return reason, author
}

// NewSilence takes the members of a wire.NewSilence, and returns it without its end.
func (f *Members) NewSilence(now wire.Time) (s wire.Silence, length time.Duration) {
	match, _ := f.Text(Match, IsAnything)
	s.Match = cmp.Or(match, wire.MatchAny)
	s.Name = silenceName(s.Match, f.nameFor(Match, silenceNames[s.Match], wantMatch))
	ms, found := f.integer("for_ms", uint64(wire.MinSilence.Milliseconds()), uint64(wire.MaxSilence.Milliseconds()))
	f.Require("for_ms", found)
	s.Reason, s.Author = f.Note()
	schedule, recurs := f.Text(jobSchedule, isTimingText)
	s.TZ, _ = f.Text(jobTZ, isTimingText)
	const unset = math.MinInt64
	switch from := wire.Time(f.time(silenceFrom, unset)); {
	case recurs && from != unset:
		f.Fail(silenceFrom, "a silence starts at a time or on a schedule, but not both")
	case recurs:
		s.Schedule, s.TZ, s.ForMS = singleSpaced(schedule), cmp.Or(job.ZoneOf(schedule), s.TZ, "UTC"), int64(ms)
		if field, err := job.CheckWindows(s, now.Time()); err != nil {
			f.Fail(field, "%v", err)
		}
	case s.TZ != "":
		f.Fail(jobTZ, "only a schedule has a time zone: leave it out")
	case from == unset:
	case from+wire.Time(ms) <= now:
		f.Fail(silenceFrom, "the silence would be over already: check the date and the time zone")
	case from > now+wire.Time(wire.MaxSilenceLead.Milliseconds()):
		f.Fail(silenceFrom, "want a time within the next 366 days")
	default:
		s.From = from
	}
	return s, time.Duration(ms) * time.Millisecond
}

// Silence returns what identifies a silence.
func (q *Query) Silence(ns string) wire.Silence {
	match := cmp.Or(q.Values.Get(Match), wire.MatchAny)
	return wire.Silence{
		NS: ns, Match: match, Name: silenceName(match, q.nameFor(Match, silenceNames[match], wantMatch)),
		From: wire.Time(q.Time(silenceFrom, 0)), Schedule: singleSpaced(q.Text(jobSchedule, isTimingText)),
	}
}

func silenceName(match, name string) string {
	if match == wire.MatchMachine {
		return strings.ToLower(name)
	}
	return name
}

// nameFor takes the member name, whose rule depends on another member. Without a rule, that one is wrong.
func (f *Members) nameFor(other string, ok Rule, complaint string) string {
	if ok == nil {
		f.Fail(other, "%s", complaint)
		return ""
	}
	name, found := f.Text(Name, withoutToken(ok))
	f.Require(Name, found)
	return name
}

// nameFor is Members.nameFor for a query.
func (q *Query) nameFor(other string, ok Rule, complaint string) string {
	if ok == nil {
		q.Fail(other, "%s: %s", other, complaint)
		return ""
	}
	name := q.Values.Get(Name)
	if ok(name) != "" { // only tags and locks have spaces; see holdsIDs
		name = strings.ReplaceAll(name, " ", "+")
	}
	if complaint := ok(name); complaint != "" {
		q.Fail(Name, "%s: %s", Name, complaint)
	}
	return name
}

// Readings returns what a name in a query can mean, the likeliest first. A space is a part of a lock's name, or a plus
// of an id that the client did not escape.
func Readings(name string) []string {
	if id := strings.ReplaceAll(name, " ", "+"); id != name && IsID(id) == "" {
		return []string{name, id}
	}
	return []string{name}
}

// Expected returns the subject of an expectation, once for each of the Readings of its name.
func (q *Query) Expected() (subjects []wire.Subject) {
	kind := q.Values.Get(Kind)
	for _, name := range Readings(q.nameFor(Kind, subjectNames[kind], wantKind)) {
		subjects = append(subjects, canonicalSubject(kind, name))
	}
	return subjects
}

// canonicalSubject returns the one form in which a subject is declared.
func canonicalSubject(kind, name string) wire.Subject {
	machine := strings.TrimPrefix(name, catalog.MachineID(""))
	switch {
	case kind == wire.SubjectMachine:
		name = strings.ToLower(name)
	case kind == wire.SubjectLock:
		name = lockname.Key(name)
	case kind != wire.SubjectInstance && kind != wire.SubjectJob:
	case name == catalog.MachineID(machine) && IsName(machine) == "":
		kind, name = wire.SubjectMachine, machine
	}
	return wire.Subject{Kind: kind, Name: name}
}

// StoredSubject returns the same value for subjects whose expectations replace each other: an id is
// expected as a job or as an instance.
func StoredSubject(s wire.Subject) wire.Subject {
	if s.Kind == wire.SubjectJob {
		s.Kind = wire.SubjectInstance
	}
	return s
}

// Declaration takes the members of a wire.Declaration with at most limit expectations.
func (f *Members) Declaration(ns string, limit int, limits backend.Limits) (d wire.Declaration) {
	prune, dryRun := f.flag("prune"), f.flag("dry_run")
	v, found := f.TakeKind(Expectations, codec.List)
	f.Require(Expectations, found)
	if len(v.List) > limit {
		f.Fail(Expectations, "%d expectations: a namespace has at most %d", len(v.List), limit)
		return d
	}
	d = wire.Declaration{Expectations: make([]wire.Expectation, len(v.List)), Prune: prune, DryRun: dryRun}
	seen := make(map[wire.Subject]bool, len(v.List))
	for i, item := range v.List {
		f.nested(fmt.Sprintf("%s[%d]", Expectations, i), item, func(inner *Members) {
			x := inner.expectation(ns)
			inner.timing(&x, limits)
			if seen[StoredSubject(x.Subject)] {
				inner.Fail(Subject, "%s %s is declared twice", x.Subject.Kind, x.Subject.Name)
			}
			d.Expectations[i], seen[StoredSubject(x.Subject)] = x, true
		})
	}
	return d
}

// expectation takes the members of a wire.Expectation. It admits all that a list shows, so that a
// list can be declared again.
func (f *Members) expectation(ns string) wire.Expectation {
	x := wire.Expectation{NS: ns}
	if named, _ := f.Text(NS, IsService); named != "" && named != ns {
		f.Fail(NS, "is %s, but the request is for the namespace %s: leave it out, or name that namespace", named, ns)
	}
	_, isListed := f.TakeKind("created_at", codec.Text) // a list in CBOR omits a minimum of 0
	var name string
	v, found := f.TakeKind(Subject, codec.Object)
	if f.Require(Subject, found); found {
		f.nested(Subject, v, func(inner *Members) {
			kind, _ := inner.Text(Kind, IsAnything)
			name = inner.nameFor(Kind, subjectNames[kind], wantKind)
			x.Subject = canonicalSubject(kind, name)
		})
	}
	x.LockName = f.lockName(x.Subject, name)
	minimum, hasMinimum := f.integer("min", 0, wire.MaxMinimum)
	tolerate, _ := f.integer("tolerate", 0, wire.MaxTolerate)
	grace, _ := f.integer("grace_ms", 0, uint64(wire.MaxGrace.Milliseconds()))
	x.Tolerate, x.GraceMS = int(tolerate), int64(grace)
	saysNothing := !hasMinimum && !isListed && tolerate+grace == 0
	switch isService := x.Subject.Kind == wire.SubjectService; {
	case isService && saysNothing:
		f.Fail("min", "is missing: want the number of healthy instances that the service needs, or 0 if it may scale to zero")
	case isService:
		x.Min = int(minimum)
	case minimum > 1:
		f.Fail("min", "only a service has a minimum: leave it out")
	}
	return x
}

// lockName returns the name of an expected lock, if that differs from its key. A request has it as the name of the
// subject, or beside the key as in a list.
func (f *Members) lockName(s wire.Subject, name string) string {
	if given, found := f.Text(lockName, withoutToken(IsLockName)); found {
		if name = given; s != (wire.Subject{Kind: wire.SubjectLock, Name: lockname.Key(given)}) {
			f.Fail(lockName, "the subject is not the lock of that name: leave it out, and write the name into the subject")
		}
	}

	if s.Kind != wire.SubjectLock || name == s.Name {
		return ""
	}
	return name
}
