package incident

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/spans"
)

const (
	// MaxPastOutages limits the outages that an incident keeps before its latest one.
	MaxPastOutages = 100
	// Ongoing is the end of a span that lasts.
	Ongoing = math.MaxInt64
)

// spanLog has the latest spans of some kind. Records share Spans, so it is replaced and never changed.
type spanLog struct {
	Spans     []spans.Span `json:"spans,omitempty"`     // oldest first
	Forgotten int64        `json:"forgotten,omitempty"` // spans up to this time may be missing
}

func (l spanLog) with(s spans.Span) spanLog {
	l.Spans = append(slices.Clip(l.Spans), s)
	if len(l.Spans) > MaxPastOutages {
		l.Forgotten = l.Spans[0].To
		l.Spans = l.Spans[1:]
	}
	return l
}

// span returns the time of an outage. That of a dismissed one lasts until the leader has said how it continues.
func (o *Outage) span() spans.Span {
	return spans.Span{From: int64(o.Since), To: int64(cmp.Or(o.BackAt, o.EndedAt, Ongoing))}
}

// pastOutages returns the outages before the latest. An earlier release has kept only one of them.
func pastOutages(past spanLog, earlier Outage) spanLog {
	if len(past.Spans) == 0 && earlier.Since != 0 {
		return spanLog{Spans: []spans.Span{earlier.span()}, Forgotten: int64(earlier.Since)}
	}
	return past
}

// HasOutages reports whether the incident has had an outage. One that was silenced or reprieved is an outage too;
// see PlannedPart.
func (in *Incident) HasOutages() bool { return in.Outage.Since != 0 && !in.Finding.Warning }

// Outages returns the outages of the incident, oldest first, and the time for which it has forgotten them.
func (in *Incident) Outages() (known, unknown []spans.Span) {
	if !in.HasOutages() {
		return nil, nil
	}

	past := pastOutages(in.Past, in.Earlier)
	return append(slices.Clone(past.Spans), in.Outage.span()), []spans.Span{{From: int64(in.Since), To: past.Forgotten}}
}

// A declared instance has its failures to itself, so its service gets no incident even if it was the only one. The
// instance's record therefore notes when the service had no healthy instance.

// serviceLog has the times during an instance's incident at which its service had no healthy instance.
type serviceLog struct {
	spanLog
	Watched   bool  `json:"watched,omitempty"`    // false in the records of earlier releases
	DownSince int64 `json:"down_since,omitempty"` // 0 while it has one
}

// StandsInForService reports whether the subject is an instance whose outages may be those of its service.
func (in *Incident) StandsInForService() bool {
	id := in.identity()
	return id.standsInForService()
}

func (id *identity) standsInForService() bool {
	if id.service == "" || id.device || id.finding.Source != "" {
		return false
	}
	return id.subject.Kind == wire.SubjectInstance || id.subject.Kind == wire.SubjectJob && id.addressed
}

// ServiceOutages is Outages for the service of an instance: the outages during which no other instance was healthy.
func (in *Incident) ServiceOutages() (known, unknown []spans.Span) {
	own, unknown := in.Outages()
	l := in.ServiceLog
	if !l.Watched {
		return nil, append(unknown, own...)
	}

	if l.DownSince != 0 {
		l.spanLog = l.with(spans.Span{From: l.DownSince, To: Ongoing})
	}
	for _, o := range own {
		known = append(known, spans.Clip(l.Spans, o.From, o.To)...)
	}
	return known, append(unknown, spans.Clip(own, 0, l.Forgotten)...)
}

// followService brings the serviceLog of the subject's record up to date.
func (s *subject) followService() {
	e, r := s.engine, s.record
	if !r.standsInForService() {
		return
	}

	service := key{r.ns, wire.SubjectService, r.service}
	serving := e.subjects[service] != nil && e.subjects[service].members.anyServes()
	e.serviceWatches.add(s, service, serving)

	l, now := valueOf(r.serviceLog), int64(s.wallNow())
	switch {
	case !l.Watched:
		l.Watched = true
		if r.outage.hasPaged() { // an earlier release has opened the incident
			l.Forgotten = now
		}
		if !serving {
			l.DownSince = max(1, l.Forgotten) // since the outage began, which may be dated back
		}
	case serving && l.DownSince != 0:
		l.spanLog = l.with(spans.Span{From: l.DownSince, To: now})
		l.DownSince = 0
	case !serving && l.DownSince == 0:
		l.DownSince = now
	default:
		return
	}
	r.serviceLog = new(l)
}

// serviceWatches has, by service, the subjects whose records follow it.
type serviceWatches map[key]*serviceWatch

type serviceWatch struct {
	serving   bool
	instances map[*subject]bool
}

func (ws serviceWatches) add(s *subject, service key, serving bool) {
	if s.watches == service {
		return
	}
	ws.remove(s)

	if ws[service] == nil {
		ws[service] = &serviceWatch{serving: serving, instances: map[*subject]bool{}}
	}
	ws[service].instances[s] = true
	s.watches = service
}

func (ws serviceWatches) remove(s *subject) {
	if w := ws[s.watches]; w != nil {
		delete(w.instances, s)
		if len(w.instances) == 0 {
			delete(ws, s.watches)
		}
	}
	s.watches = key{}
}

// notify has the instances that follow a service evaluated when it loses its last instance, or gains the first.
func (ws serviceWatches) notify(service *subject) {
	w := ws[service.key]
	if w == nil || w.serving == service.members.anyServes() {
		return
	}

	w.serving = !w.serving
	for _, s := range slices.SortedFunc(maps.Keys(w.instances), func(a, b *subject) int { return strings.Compare(a.name, b.name) }) {
		s.touch()
	}
}
