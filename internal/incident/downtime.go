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
	if l.Spans = append(slices.Clip(l.Spans), s); len(l.Spans) > MaxPastOutages {
		l.Forgotten, l.Spans = l.Spans[0].To, l.Spans[1:]
	}
	return l
}

// spanOf returns one of the incident's outages. That of an incident which was only just dismissed ends with it.
func (in *Incident) spanOf(o *Outage) spans.Span {
	return spans.Span{From: int64(o.Since), To: int64(cmp.Or(o.EndedAt, in.EndedAt, Ongoing))}
}

// pastOutages returns the outages before the latest. An earlier release has kept only one of them.
func (in *Incident) pastOutages() spanLog {
	if len(in.Past.Spans) == 0 && in.Earlier.Since != 0 {
		return spanLog{Spans: []spans.Span{in.spanOf(&in.Earlier)}, Forgotten: int64(in.Earlier.Since)}
	}
	return in.Past
}

// HasOutages reports whether the incident has had an outage. One that was silenced or reprieved counts, since that
// only decides who is paged.
func (in *Incident) HasOutages() bool { return in.Outage.Since != 0 && !in.Finding.Warning }

// Outages returns the outages of the incident, oldest first, and the time for which it has forgotten them.
func (in *Incident) Outages() (known, unknown []spans.Span) {
	if !in.HasOutages() {
		return nil, nil
	}

	past := in.pastOutages()
	return append(slices.Clone(past.Spans), in.spanOf(&in.Outage)), []spans.Span{{From: int64(in.Since), To: past.Forgotten}}
}

// A declared instance has its failures to itself, so its service gets no incident even if it was the only one. The
// instance's record therefore notes when the service had no healthy instance.

// serviceLog has the times during an instance's incident at which its service had no healthy instance.
type serviceLog struct {
	spanLog
	Watched   bool  `json:"watched,omitempty"`    // false in the records of earlier releases
	DownSince int64 `json:"down_since,omitempty"` // 0 while it has one
}

// serviceWatch has the subjects whose records follow a service.
type serviceWatch struct {
	serving   bool
	instances map[*subject]bool
}

// StandsInForService reports whether the subject is an instance whose outages may be those of its service.
func (in *Incident) StandsInForService() bool {
	serves := in.Subject.Kind == wire.SubjectInstance || in.Subject.Kind == wire.SubjectJob && in.Addressed
	return serves && in.Service != "" && !in.Device && in.Finding.Source == ""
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

// hasHealthyInstance reports whether a service has a healthy lease that is no job.
func (e *Engine) hasHealthyInstance(service key) bool {
	s := e.subjects[service]
	return s != nil && s.healthy.now+s.others-s.jobs > 0
}

// followService brings the ServiceLog of a subject's record up to date.
func (e *Engine) followService(s *subject) {
	in := s.incident
	if !in.StandsInForService() {
		return
	}

	service := key{in.NS, wire.SubjectService, in.Service}
	serving, now, l := e.hasHealthyInstance(service), int64(e.wall(e.now)), &in.ServiceLog
	e.watchService(s, service, serving)

	switch {
	case !l.Watched:
		if l.Watched = true; in.Outage.Reported != 0 { // an earlier release has opened the incident
			l.Forgotten = now
		}
		if !serving {
			l.DownSince = max(1, l.Forgotten) // since the outage began, which may be dated back
		}
	case serving && l.DownSince != 0:
		l.spanLog, l.DownSince = l.with(spans.Span{From: l.DownSince, To: now}), 0
	case !serving && l.DownSince == 0:
		l.DownSince = now
	default:
		return
	}
	e.changed[in.ID] = in
}

func (e *Engine) watchService(s *subject, service key, serving bool) {
	if s.watches == service {
		return
	}

	e.unwatchService(s)
	if e.serviceWatches[service] == nil {
		e.serviceWatches[service] = &serviceWatch{serving, map[*subject]bool{}}
	}
	s.watches, e.serviceWatches[service].instances[s] = service, true
}

func (e *Engine) unwatchService(s *subject) {
	if w := e.serviceWatches[s.watches]; w != nil {
		if delete(w.instances, s); len(w.instances) == 0 {
			delete(e.serviceWatches, s.watches)
		}
	}
	s.watches = key{}
}

// notifyWatchers has the instances that follow a service evaluated when it loses its last instance, or gains the first.
func (e *Engine) notifyWatchers(service key) {
	w := e.serviceWatches[service]
	if w == nil || w.serving == e.hasHealthyInstance(service) {
		return
	}

	w.serving = !w.serving
	for _, s := range slices.SortedFunc(maps.Keys(w.instances), func(a, b *subject) int { return strings.Compare(a.name, b.name) }) {
		e.touch(s)
	}
}
