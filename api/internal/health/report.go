package health

import (
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
)

// A finished job is listed as stopped for a short time, and only if few have finished since.
const (
	jobListedMS = 15 * minute
	maxJobs     = 3
)

// Statuses has the statuses of a service, in the order of an overview.
var Statuses = []string{wire.StatusDown, wire.StatusDegraded, wire.StatusStopped, wire.StatusRecovered, wire.StatusOK}

// Row is the health of a service, with references to the records that a response adds to it.
type Row struct {
	wire.ServiceHealth
	LastDeathEpoch uint64   // 0 for none
	Examples       []string // some ids that need attention
}

// Window returns the window from since to now, in Unix milliseconds. It ends no earlier than the
// last entry, whose time comes from the leader's clock.
func (s *Summary) Window(since, now int64) wire.Window {
	w := wire.Window{Since: wire.Time(since), Until: wire.Time(max(now, s.wall))}
	if s.keptSince > since {
		w.KeptSince = wire.Time(s.keptSince)
	}
	return w
}

// Page selects services or namespaces.
type Page struct{ Offset, Limit int }

// Overview returns the totals of a namespace, and one page of its services that have one of the
// statuses, or of all if there are none.
func (s *Summary) Overview(ns string, w wire.Window, statuses []string, p Page) (o wire.Overview, rows []Row) {
	o.Window = w
	n := s.namespaces[ns]
	if n == nil {
		return o, nil
	}
	o.Counts, o.Deaths, o.Statuses = n.counts, countSince(n.deaths, int64(w.Since)), n.countStatuses(w)
	lists := [...][][]*service{{n.down}, {n.degraded}, {n.stopped, n.listedJobs(w)}, {n.recovered(w)}, {n.byName}}
	for i, status := range Statuses {
		if len(statuses) > 0 && !slices.Contains(statuses, status) {
			continue
		}
		for _, list := range lists[i] {
			for _, svc := range list {
				switch {
				case len(rows) == p.Limit:
					return o, rows
				case status == wire.StatusOK && svc.hasRecovered(w):
				case p.Offset > 0:
					p.Offset--
				default:
					rows = append(rows, svc.row(w))
				}
			}
		}
	}
	return o, rows
}

// Availability returns the outages of a service, or false if nothing is known of it.
func (s *Summary) Availability(ns, name string, w wire.Window) (a wire.Availability, row Row, known bool) {
	svc := s.find(ns, name)
	if svc == nil {
		return a, row, false
	}
	a = wire.Availability{Window: w, Outages: []wire.Outage{}}
	for _, o := range slices.Backward(svc.outages(int64(w.Until))) {
		if o.To != 0 && o.To < w.Since {
			break
		}
		if a.OutageCount++; a.OutageCount <= wire.DefaultLimit {
			a.Outages = append(a.Outages, o)
		}
	}
	return a, svc.row(w), true
}

// find returns a service, or nil.
func (s *Summary) find(ns, name string) *service {
	n := s.namespaces[ns]
	if n == nil {
		return nil
	}
	switch i, listed := searchServices(n.listed, name); {
	case n.withIncidents[name] != nil:
		return n.withIncidents[name]
	case listed:
		return n.listed[i]
	case s.replay.knows(ns, name):
		return &service{name: name} // it is vacant
	}
	return nil
}

// outages returns the times of trouble, and the other times without an alive instance, oldest first.
func (s *service) outages(until int64) (list []wire.Outage) {
	for i, before := 0, 0; i < len(s.points); before = int(s.points[i-1].alive) {
		first := s.points[i]
		if i++; !first.trouble && (first.alive > 0 || s.isJob()) {
			continue
		}
		o := wire.Outage{From: wire.Time(first.at), Before: before, Fewest: int(first.alive)}
		var to int64
		for p := first; ; p, i = s.points[i], i+1 {
			if to = until; i < len(s.points) {
				to = s.points[i].at
			}
			if o.Fewest = min(o.Fewest, int(p.alive)); p.alive == 0 {
				o.DownMS += to - p.at
			}
			if i == len(s.points) {
				break
			}
			if next := s.points[i]; next.trouble != first.trouble || !next.trouble && next.alive > 0 {
				o.To = wire.Time(to)
				break
			}
		}
		if s.past != nil {
			o.Deaths = countSince(s.deaths, first.at)
			if o.To != 0 {
				o.Deaths -= countSince(s.deaths, max(to, first.at+1))
			}
		}
		if o.To == 0 || o.Deaths > 0 || o.Fewest < o.Before || to-first.at > startupMS {
			list = append(list, o)
		}
	}
	return list
}

// Namespaces returns one page of the namespaces that are named, or of all if none is.
func (s *Summary) Namespaces(w wire.Window, named []string, p Page) wire.Namespaces {
	all := s.ordered
	if len(named) > 0 {
		all = nil
		for _, name := range named {
			if n := s.namespaces[name]; n != nil && !slices.Contains(all, n) {
				all = append(all, n)
			}
		}
		slices.SortFunc(all, compareNamespaces)
	}
	list := wire.Namespaces{Namespaces: []wire.NamespaceHealth{}, Total: len(all)}
	all = all[min(p.Offset, len(all)):]
	for _, n := range all[:min(p.Limit, len(all))] {
		list.Namespaces = append(list.Namespaces, wire.NamespaceHealth{NS: n.name, Counts: n.counts, Statuses: n.countStatuses(w)})
	}
	return list
}

func (n *namespace) countStatuses(w wire.Window) wire.StatusCounts {
	recovered := n.recovered(w)
	c := wire.StatusCounts{
		Down: len(n.down), Degraded: len(n.degraded), Stopped: len(n.stopped) + len(n.listedJobs(w)),
		Recovered: len(recovered), OK: len(n.byName),
	}
	if len(recovered) > 0 {
		c.OK -= n.healedByName[len(recovered)-1]
	}
	return c
}

func (n *namespace) recovered(w wire.Window) []*service {
	return n.healed[:sort.Search(len(n.healed), func(i int) bool { return !n.healed[i].hasRecovered(w) })]
}

// hasRecovered reports whether a service without trouble has recovered from some within a window.
func (s *service) hasRecovered(w wire.Window) bool {
	return s.past != nil && s.troubleAt != 0 && s.troubleAt >= int64(w.Since)
}

func (n *namespace) listedJobs(w wire.Window) (list []*service) {
	for _, s := range n.jobs[:min(len(n.jobs), maxJobs)] {
		if s.statusSince >= int64(w.Until)-jobListedMS && !s.hasRecovered(w) {
			list = append(list, s)
		}
	}
	return list
}

func countSince(times []int64, since int64) int {
	before, _ := slices.BinarySearch(times, since)
	return len(times) - before
}

func (s *service) row(w wire.Window) Row {
	r := Row{ServiceHealth: wire.ServiceHealth{Service: s.name, Status: s.status, StatusSince: wire.Time(s.statusSince), Counts: s.counts}}
	if s.showsGuests() {
		r.Status, r.StatusSince, r.Counts = wire.StatusOK, 0, s.guests
	} else if s.fleet {
		addCounts(&r.Counts, s.guests)
	} else {
		s.measure(w, &r.ServiceHealth)
	}
	calm := r.Status == wire.StatusOK || s.status == wire.StatusStopped && s.isJob()
	switch {
	case calm && s.hasRecovered(w):
		r.Status, r.StatusSince = wire.StatusRecovered, wire.Time(s.troubleAt)
	case calm && !s.isFinished():
		r.Status = wire.StatusOK
	}
	if s.past != nil {
		r.Deaths, r.LastDeathEpoch, r.Examples = countSince(s.deaths, int64(w.Since)), s.lastDeath.epoch, s.examples(r.Status)
	}
	return r
}

// measure sets the observed time, the time without an alive instance, and the series.
func (s *service) measure(w wire.Window, h *wire.ServiceHealth) {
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
	first := sort.Search(len(s.points), func(i int) bool { return s.points[i].at > start })
	for i := max(0, first-1); i < len(s.points); i++ {
		p, to := s.points[i], until
		if i+1 < len(s.points) {
			to = s.points[i+1].at
		}
		if p.alive == 0 && !p.trouble && s.isJob() {
			continue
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
