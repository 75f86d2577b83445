package status

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
)

// startupMS is how long a new instance may be draining or critical without causing an outage.
const startupMS = 2 * 60_000

// Availability returns the outages of a service, or false if nothing is known of it.
func (s *Snapshot) Availability(ns, name string, w wire.Window) (a wire.Availability, row Row, known bool) {
	svc, known := s.contentsOf(ns).services.find(name)
	if !known {
		return a, row, false
	}

	a = wire.Availability{Window: w, Outages: []wire.Outage{}}
	for _, o := range slices.Backward(svc.outages(svc.pointsWithIncidents(s.wall, s.keptSince), int64(w.Until))) {
		if o.To != 0 && o.To < w.Since {
			break
		}
		if a.OutageCount++; a.OutageCount <= wire.DefaultLimit {
			a.Outages = append(a.Outages, o)
		}
	}
	return a, s.row(svc, w), true
}

// outages returns the times of trouble, and the other times without an alive instance, oldest first.
func (s *service) outages(points []point, until int64) (list []wire.Outage) {
	for i, before := 0, 0; i < len(points); before = int(points[i-1].alive) {
		first := points[i]
		if i++; !first.trouble && first.alive > 0 {
			continue
		}
		o := wire.Outage{From: wire.Time(first.at), Before: before, Fewest: int(first.alive)}
		var to int64
		for p := first; ; p, i = points[i], i+1 {
			if to = until; i < len(points) {
				to = points[i].at
			}
			if o.Fewest = min(o.Fewest, int(p.alive)); p.alive == 0 {
				o.DownMS += to - p.at
			}
			if i == len(points) {
				break
			}
			if next := points[i]; next.trouble != first.trouble || !next.trouble && next.alive > 0 {
				o.To = wire.Time(to)
				break
			}
		}
		if s.past != nil {
			o.Deaths = s.deathsSince(first.at)
			if o.To != 0 {
				o.Deaths -= s.deathsSince(max(to, first.at+1))
			}
		}
		if o.To == 0 || o.Deaths > 0 || o.Fewest < o.Before || to-first.at > startupMS {
			list = append(list, o)
		}
	}
	return list
}

// measure sets the observed time, the time without an alive instance, and the series.
func (s *service) measure(points []point, w wire.Window, h *wire.ServiceHealth) {
	since, until := int64(w.Since), int64(w.Until)
	start := max(since, int64(w.KeptSince), s.born)
	if start > until {
		return
	}
	var series [wire.SeriesLength]int
	for i := range series {
		series[i] = -1
	}
	interval := func(at int64) int {
		return int(min((at-since)*wire.SeriesLength/max(1, until-since), wire.SeriesLength-1))
	}
	first := sort.Search(len(points), func(i int) bool { return points[i].at > start })
	for i := max(0, first-1); i < len(points); i++ {
		p, to := points[i], until
		if i+1 < len(points) {
			to = points[i+1].at
		}
		from := max(p.at, start)
		if h.ObservedMS += to - from; p.alive == 0 {
			h.DownMS += to - from
		}
		for j, last := interval(from), interval(max(from, to-1)); j <= last; j++ {
			if series[j] < 0 || int(p.alive) < series[j] {
				series[j] = int(p.alive)
			}
		}
	}
	if slices.ContainsFunc(series[:], func(alive int) bool { return alive != s.counts.Alive }) {
		h.Series = slices.Clone(series[:])
	}
}

// pointsWithIncidents returns the points of the service, with trouble for as long as an incident lasted.
func (s *service) pointsWithIncidents(now, keptSince int64) []point {
	if s.past == nil || len(s.incidents) == 0 {
		return s.points
	}

	type edge struct{ at, open int64 }
	var edges []edge
	for _, in := range s.incidents {
		switch from, to := s.beginning(min(int64(in.Since), now), keptSince), min(int64(in.EndedAt), now); {
		case in.IsOpen():
			edges = append(edges, edge{from, 1})
		case from < to:
			edges = append(edges, edge{from, 1}, edge{to, -1})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.at, b.at) })
	merged, own := make([]point, 0, len(s.points)+len(edges)), s.points
	var p point
	for open := int64(0); len(own)+len(edges) > 0; {
		if len(edges) == 0 || len(own) > 0 && own[0].at <= edges[0].at {
			p, own = own[0], own[1:]
		} else {
			p.at = edges[0].at
		}
		for ; len(edges) > 0 && edges[0].at == p.at; edges = edges[1:] {
			open += edges[0].open
		}
		merged = append(merged, point{p.at, p.alive, p.trouble || open > 0})
	}
	return merged
}

// beginning returns the time among the points at which an incident began: when instances were lost
// just before it, and no earlier than the points know.
func (s *service) beginning(since, keptSince int64) int64 {
	i := sort.Search(len(s.points), func(i int) bool { return s.points[i].at > since })
	if i == 0 && len(s.points) > 0 {
		return max(since, min(s.points[0].at, keptSince))
	}
	for earliest := since - lateMS; i > 1 && s.points[i-1].at >= earliest && s.points[i-1].alive < s.points[i-2].alive; i-- {
		since = s.points[i-1].at
	}
	return since
}
