package status

import (
	"iter"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// The account of a service (outages.go) says when it was unavailable. Its points only add how many instances were alive.

// Availability returns the outages of a service, or false if nothing is known of it.
func (s *Snapshot) Availability(ns, name string, w wire.Window) (a wire.Availability, row Row, known bool) {
	svc, known := s.contentsOf(ns).services.find(name)
	if !known {
		return a, row, false
	}

	acc := s.accountOfService(ns, svc, w)
	outages := acc.outages
	a = wire.Availability{Window: w, Outages: []wire.Outage{}, OutageCount: len(outages)}
	for _, o := range slices.Backward(outages[max(0, len(outages)-wire.DefaultLimit):]) {
		described := svc.describeOutage(o, int64(w.Until))
		described.SilencedMS = acc.silencedIn(o.From, min(o.To, int64(w.Until)))
		a.Outages = append(a.Outages, described)
	}
	return a, s.row(ns, svc, w), true
}

// accountOfService reads only the incidents of a shown service.
func (s *Snapshot) accountOfService(ns string, svc *service, w wire.Window) account {
	var incidents []*incident.Incident
	if svc.past != nil {
		incidents = svc.incidents
	}
	return s.accountOf(ns, key{thing.Service, svc.name}, int64(w.Since), int64(w.Until), incidents)
}

// measure sets the times and the series of a service. The time before its first sign of life does not count.
func (s *Snapshot) measure(ns string, svc *service, w wire.Window, h *wire.ServiceHealth) {
	a := s.accountOfService(ns, svc, w)
	from, to := max(int64(w.Since), a.countsFrom(svc.born)), int64(w.Until)

	h.ObservedMS = a.observedIn(from, to)
	h.DownMS = a.downIn(from, to)
	h.ExcusedMS = spans.Length(a.excused, from, to)
	h.SilencedMS = a.silencedIn(from, to)
	h.Series = svc.series(w)
}

// describeOutage adds to an outage what became of the instances.
func (s *service) describeOutage(span spans.Span, until int64) wire.Outage {
	from, to := span.From, min(span.To, until)
	o := wire.Outage{From: wire.Time(from), To: wireEnd(span), DownMS: to - from}

	earliest := from - lateMS
	o.Deaths = s.deathsSince(earliest) - s.deathsSince(span.To)
	for _, alive := range s.aliveBetween(earliest, from) {
		o.Before = max(o.Before, alive)
	}

	fewest := -1
	for part, alive := range s.aliveBetween(from, to) {
		if alive > 0 {
			o.DownMS -= part.To - part.From
		}
		if fewest < 0 || alive < fewest {
			fewest = alive
		}
	}
	if o.DownMS == 0 {
		o.Fewest = max(fewest, 0)
	}
	return o
}

// aliveBetween yields the known parts of a period, each with its number of alive instances. A dip may take no time.
func (s *service) aliveBetween(from, to int64) iter.Seq2[spans.Span, int] {
	return func(yield func(spans.Span, int) bool) {
		after := sort.Search(len(s.points), func(i int) bool { return s.points[i].at > from })

		for i := max(0, after-1); i < len(s.points) && s.points[i].at <= to; i++ {
			part := spans.Span{From: max(s.points[i].at, from), To: to}
			if i+1 < len(s.points) {
				part.To = min(to, s.points[i+1].at)
			}

			if !yield(part, int(s.points[i].alive)) {
				return
			}
		}
	}
}

// series returns wire.ServiceHealth.Series.
func (s *service) series(w wire.Window) []int {
	since, until := int64(w.Since), int64(w.Until)
	start := max(since, int64(w.KeptSince), s.born)
	if start > until {
		return nil
	}

	var series [wire.SeriesLength]int
	for i := range series {
		series[i] = -1
	}
	interval := func(at int64) int {
		return int(min((at-since)*wire.SeriesLength/max(1, until-since), wire.SeriesLength-1))
	}

	for part, alive := range s.aliveBetween(start, until) {
		last := interval(max(part.From, part.To-1))
		for i := interval(part.From); i <= last; i++ {
			if series[i] < 0 || alive < series[i] {
				series[i] = alive
			}
		}
	}

	if !slices.ContainsFunc(series[:], func(alive int) bool { return alive != s.counts.Alive }) {
		return nil
	}
	return slices.Clone(series[:])
}
