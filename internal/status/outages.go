package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// maxSpans limits each list of a description's history. The time before the listed spans is unknown.
const maxSpans = 1000

// subjectKinds has the kinds that have outages, each with the kind of its incidents' subjects. Earlier releases did not
// note which instances were devices, so the two kinds share their past.
var subjectKinds = map[string]string{
	thing.Machine:  wire.SubjectMachine,
	thing.Service:  wire.SubjectService,
	thing.Job:      wire.SubjectJob,
	thing.Lock:     wire.SubjectLock,
	thing.Instance: wire.SubjectInstance,
	thing.Device:   wire.SubjectInstance,
}

// account says how each moment of a range counts for a thing. Its lists are merged, and only silenced overlaps
// another. The rest of the range is available time.
type account struct {
	outages []spans.Span // whole: one may begin before the range, and end with incident.Ongoing
	excused []spans.Span // it was retired, stopped cleanly, or declared with a minimum of 0
	unknown []spans.Span // outages may be missing

	// silenced has the parts of outages that were planned maintenance. They count neither way.
	silenced []spans.Span

	// firstSeen is the earliest time at which the records show the thing, or incident.Ongoing.
	firstSeen int64
}

// downIn returns the unavailable part of a period within the range.
func (a *account) downIn(from, to int64) int64 {
	return spans.Length(a.outages, from, to) - a.silencedIn(from, to)
}

// silencedIn returns the part of such a period that was planned maintenance.
func (a *account) silencedIn(from, to int64) int64 { return spans.Length(a.silenced, from, to) }

// unplanned returns the outages without their silenced parts.
func (a *account) unplanned() []spans.Span { return spans.Subtract(a.outages, a.silenced) }

// lengthsIn returns how long each unplanned outage lasted within a period. One that unknown time interrupts counts once.
func (a *account) lengthsIn(from, to int64) (lengths []int64) {
	var last spans.Span
	for _, o := range spans.Clip(a.unplanned(), from, to) {
		resumes := o.ID != 0 && o.ID == last.ID && spans.Length(a.unknown, last.To, o.From) == o.From-last.To
		if resumes {
			lengths[len(lengths)-1] += o.To - o.From
		} else {
			lengths = append(lengths, o.To-o.From)
		}
		last = o
	}
	return lengths
}

// observedIn returns the part of such a period that counts, as available or not.
func (a *account) observedIn(from, to int64) int64 {
	uncounted := spans.Length(a.excused, from, to) + spans.Length(a.unknown, from, to) + a.silencedIn(from, to)
	return max(0, to-from) - uncounted
}

// countsFrom returns when the time of a thing begins to count, or incident.Ongoing if nothing shows the thing.
// ownDate is the earliest date of its leases or its declaration, or 0.
func (a *account) countsFrom(ownDate int64) int64 {
	return min(a.firstSeen, cmp.Or(ownDate, incident.Ongoing))
}

// accountOf is the one source of outages and of availability, for any thing and any range. The lists must have all
// incidents about the thing and its instances. Others only cost time, so a caller with many things groups them first.
func (s *Snapshot) accountOf(ns string, k key, since, until int64, lists ...[]*incident.Incident) account {
	r := accountReader{
		account: account{unknown: s.incidents.Unknown(ns, s.now), firstSeen: incident.Ongoing},
		key:     k,
		sources: s.sourcesOf(ns, k),
		since:   since,
	}
	if k.kind == thing.Service {
		r.key.name = catalog.ServiceName(k.name)
	}
	r.subject = wire.Subject{Kind: subjectKinds[k.kind], Name: r.key.name}

	for _, list := range lists {
		for _, in := range list {
			if in.NS == ns {
				r.readIncident(in)
			}
		}
	}
	for _, in := range s.overflows[ns] { // each stands for failures that have opened no incident
		r.unknown = append(r.unknown, spans.Span{From: int64(in.Since), To: endOf(in.EndedAt)})
	}

	r.readLifetimes(s.incidents, ns)
	r.readPhases(s.phasesOf(ns, r.subject, r.sources))
	if k.kind == thing.Job {
		r.readPhases(s.incidents.PhasesOf(ns, r.subject, wire.SourceJob))
	}
	return r.settle(until)
}

// accountReader collects the spans of an account. They are in no order, and may overlap.
type accountReader struct {
	account
	minZero   []spans.Span
	loud      []spans.Span // the parts of outages that some record does not call planned
	unwatched []spans.Span

	key     key
	sources sources
	subject wire.Subject
	since   int64
}

func (r *accountReader) readIncident(in *incident.Incident) {
	if !r.sources.include(in) {
		return
	}

	isPinged := r.key.kind == thing.Instance && in.Subject.Kind == wire.SubjectJob && in.Addressed
	isOwn := (in.Subject.Kind == r.subject.Kind || isPinged) && isNamed(in, r.key)
	isOfInstance := r.key.kind == thing.Service && in.Service == r.key.name && in.StandsInForService()
	if !isOwn && !isOfInstance {
		return
	}

	r.firstSeen = min(r.firstSeen, int64(in.Since))
	if in.Ended != 0 && int64(in.EndedAt) < r.since {
		return
	}

	read := in.Outages
	if !isOwn {
		read = in.ServiceOutages
	}

	found, forgotten := read()
	for i := range found {
		found[i].ID = in.ID
		r.addOutage(found[i], in.PlannedPart(found[i]))
	}
	r.unknown = append(r.unknown, forgotten...)
}

// addOutage adds an outage with its beginning that was planned maintenance.
func (r *accountReader) addOutage(outage, planned spans.Span) {
	r.outages = append(r.outages, outage)
	r.loud = append(r.loud, spans.Span{From: planned.To, To: outage.To})
}

// isNamed reports whether an incident has the name of a thing, and is not about its certificate or the like.
func isNamed(in *incident.Incident, k key) bool {
	if in.Finding.Source != "" && in.Finding.Source != wire.SourceJob {
		return false
	}
	return in.Subject.Name == k.name || k.kind == thing.Machine && strings.EqualFold(in.Subject.Name, k.name)
}

// readLifetimes reads the lifetime of the thing. A watched service may have had instances before.
func (r *accountReader) readLifetimes(stored *ledger.Snapshot, ns string) {
	var running, watched *ledger.Lifetime
	if r.sources.running {
		running = stored.LifetimeOf(ns, r.subject)
	}
	if r.sources.watched {
		watched = stored.LifetimeOf(ns, wire.Subject{Kind: wire.SubjectService, Name: catalog.WatchersOf(r.subject.Name)})
	}

	r.readLifetime(cmp.Or(watched, running))
	if watched != nil && running != nil {
		r.firstSeen = min(r.firstSeen, int64(running.Since))
		r.unknown = append(r.unknown, spans.Span{From: endOf(running.GoneAt), To: int64(watched.Since)})
	}
}

// readLifetime adds the first sign of life, and the stops. The lifetime may be nil.
func (r *accountReader) readLifetime(l *ledger.Lifetime) {
	if l == nil {
		return
	}

	r.firstSeen = min(r.firstSeen, int64(l.Since))
	r.unknown = append(r.unknown, spans.Span{To: int64(l.Forgotten)})

	if r.key.kind == thing.Service { // it had no room for the phase that would say how this time counts
		r.unknown = append(r.unknown, l.AllStops()...)
	} else {
		r.excused = append(r.excused, l.AllStops()...)
	}
}

// readPhases adds the time that no incident covers. The log may be nil.
func (r *accountReader) readPhases(log *incident.PhaseLog) {
	if log == nil {
		return
	}

	r.unknown = append(r.unknown, spans.Span{To: int64(log.Forgotten)})
	for _, p := range log.Phases {
		span := spans.Span{From: int64(p.From), To: endOf(p.To)}

		switch p.Kind {
		case incident.PhaseOutage:
			span.ID = p.Incident
			r.addOutage(span, p.PlannedPart())
			r.firstSeen = min(r.firstSeen, span.From)
		case incident.PhaseRetired:
			r.excused = append(r.excused, span)
		case incident.PhaseUnwatched:
			r.unwatched = append(r.unwatched, span)
			r.firstSeen = min(r.firstSeen, span.From)
		case incident.PhaseMinZero:
			r.minZero = append(r.minZero, span)
		}
	}
}

// settle gives each moment to one list. A minimum of 0 excuses even an outage. A known outage is unknown only while
// nobody watches.
func (r *accountReader) settle(until int64) account {
	a := account{firstSeen: r.firstSeen}

	minZero := spans.Merge(r.minZero)
	a.outages = spans.Subtract(spans.Merge(r.outages), spans.Merge(slices.Concat(minZero, r.unwatched)))
	a.outages = slices.DeleteFunc(a.outages, func(o spans.Span) bool { return o.To <= r.since || o.From > until })
	a.silenced = spans.Subtract(a.outages, spans.Merge(r.loud))

	rest := func(list []spans.Span) []spans.Span {
		return spans.Subtract(spans.Merge(spans.Clip(list, r.since, until)), a.outages)
	}
	a.excused = rest(append(r.excused, minZero...))
	a.unknown = spans.Subtract(rest(append(r.unknown, r.unwatched...)), a.excused)
	return a
}

// endOf returns the end of a span, given a time that is 0 while it lasts.
func endOf(at wire.Time) int64 { return int64(cmp.Or(at, incident.Ongoing)) }

// historyOf returns the outages of a thing within 90 days, or nil if its kind has none.
func (n *namespace) historyOf(k key) *wire.Outages {
	if subjectKinds[k.kind] == "" {
		return nil
	}

	since, until := int64(n.now)-incident.HistoryMS, int64(n.now)
	a := n.accountOf(n.name, k, since, until, n.incidents.Open, n.incidents.Ended)
	a.outages = spans.Clip(a.outages, since, incident.Ongoing)

	if extra := len(a.outages) - maxSpans; extra > 0 {
		cutAt := a.outages[extra-1].To
		a.outages = a.outages[extra:]
		a.silenced = spans.Clip(a.silenced, cutAt, until)
		a.excused = spans.Clip(a.excused, cutAt, until)
		a.unknown = spans.Merge(append(a.unknown, spans.Span{From: since, To: cutAt}))
	}
	if extra := len(a.unknown) - maxSpans; extra > 0 {
		a.unknown[extra].From = a.unknown[0].From
		a.unknown = a.unknown[extra:]
	}

	outages := wireSpans(a.outages)
	for i, o := range a.outages {
		outages[i].SilencedMS = a.silencedIn(o.From, min(o.To, until))
	}

	return &wire.Outages{
		Since:      wire.Time(since),
		Until:      wire.Time(until),
		Count:      len(a.outages),
		TotalMS:    a.downIn(since, until),
		SilencedMS: a.silencedIn(since, until),
		ExcusedMS:  spans.Length(a.excused, since, until),
		Outages:    outages,
		Unknown:    wireSpans(a.unknown),
		Excused:    wireSpans(a.excused),
	}
}

func wireSpans(list []spans.Span) []wire.OutageSpan {
	result := make([]wire.OutageSpan, len(list))
	for i, s := range list {
		result[i] = wire.OutageSpan{From: wire.Time(s.From), To: wireEnd(s), Incident: s.ID}
	}
	return result
}

// wireEnd returns the end of a span, or 0 while it lasts.
func wireEnd(s spans.Span) wire.Time {
	if s.To == incident.Ongoing {
		return 0
	}
	return wire.Time(s.To)
}

// sinceShortageBegan dates a hidden record from the beginning of the shortage that it continues after a dismissal.
func sinceShortageBegan(stored *ledger.Snapshot, in *incident.Incident) *incident.Incident {
	if !in.Hidden {
		return in
	}

	p := stored.PhasesOf(in.NS, in.Subject, in.Finding.Source).Current()
	if p.Incident == 0 || p.From >= in.Since {
		return in
	}

	dated := *in
	dated.Since = p.From
	return &dated
}
