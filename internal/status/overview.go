package status

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// Statuses has the statuses of a service, in the order of an overview. docs/reference/http.md defines them.
var Statuses = []string{wire.StatusDown, wire.StatusDegraded, wire.StatusStopped, wire.StatusRecovered, wire.StatusOK}

// Row is the health of a service, with references to the records that a response adds to it.
type Row struct {
	wire.ServiceHealth
	LeaseService   string   // differs from Service if that is watched
	LastDeathEpoch uint64   // 0 for none
	Examples       []string // some ids that need attention
}

// Window returns the window from since to now, in Unix milliseconds. It ends no earlier than the
// last entry, whose time comes from the leader's clock.
func (s *Snapshot) Window(since, now int64) wire.Window {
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
func (s *Snapshot) Overview(ns string, w wire.Window, statuses []string, p Page) (o wire.Overview, rows []Row) {
	r := s.rankingOf(ns)
	o = wire.Overview{Window: w, Counts: r.counts, Deaths: r.deathsSince(w.Since), Statuses: r.countStatuses(w)}

	lists := [...][]*service{r.down, r.degraded, r.stopped, r.recovered(w), r.calm}
	for i, status := range Statuses {
		if len(statuses) > 0 && !slices.Contains(statuses, status) {
			continue
		}

		for _, svc := range lists[i] {
			switch {
			case len(rows) == p.Limit:
				return o, rows
			case status == wire.StatusOK && svc.hasRecovered(w):
			case p.Offset > 0:
				p.Offset--
			default:
				rows = append(rows, s.row(ns, svc, w))
			}
		}
	}
	return o, rows
}

func (s *Snapshot) rankingOf(ns string) *ranking { return s.contentsOf(ns).ranking() }

// Namespaces returns one page of the namespaces that are named, or of all if none is. Those with trouble come first.
func (s *Snapshot) Namespaces(w wire.Window, named []string, p Page) wire.Namespaces {
	all := s.rankedNames()
	if len(named) > 0 {
		all = slices.DeleteFunc(slices.Clone(all), func(ns string) bool { return !slices.Contains(named, ns) })
	}

	list := wire.Namespaces{Namespaces: []wire.NamespaceHealth{}, Total: len(all)}
	all = all[min(p.Offset, len(all)):]
	for _, ns := range all[:min(p.Limit, len(all))] {
		r := s.rankingOf(ns)
		list.Namespaces = append(list.Namespaces, wire.NamespaceHealth{NS: ns, Counts: r.counts, Statuses: r.countStatuses(w)})
	}
	return list
}

// rankNames returns the names of the namespaces, those with trouble first.
func (s *Snapshot) rankNames() []string {
	alarms := map[string]int{}
	for _, in := range s.incidents.Open {
		if !in.Silenced {
			alarms[in.NS]++
		}
	}

	type trouble struct {
		ns                     string
		alarms, down, degraded int
	}
	var troubled []trouble
	var calm []string
	for _, ns := range s.names() {
		counts := s.contentsOf(ns).tally
		t := trouble{
			ns:       ns,
			alarms:   alarms[ns],
			down:     counts[kindState{thing.Service, thing.Down}].trouble,
			degraded: counts[kindState{thing.Service, thing.Degraded}].trouble,
		}
		if t == (trouble{ns: ns}) {
			calm = append(calm, ns)
		} else {
			troubled = append(troubled, t)
		}
	}

	slices.SortStableFunc(troubled, func(a, b trouble) int {
		return cmp.Or(cmp.Compare(b.alarms, a.alarms), cmp.Compare(b.down, a.down), cmp.Compare(b.degraded, a.degraded))
	})

	var names []string
	for _, t := range troubled {
		names = append(names, t.ns)
	}
	return append(names, calm...)
}

// hasRecovered reports whether a service without trouble has recovered from some within a window.
func (s *service) hasRecovered(w wire.Window) bool {
	return s.past != nil && s.troubleAt != 0 && s.troubleAt >= int64(w.Since)
}

func (s *Snapshot) row(ns string, svc *service, w wire.Window) Row {
	r := Row{ServiceHealth: wire.ServiceHealth{
		Service:     svc.name,
		Status:      svc.status,
		StatusSince: wire.Time(svc.statusSince),
		Counts:      svc.counts,
		Deaths:      svc.deathsSince(int64(w.Since)),
	}}
	r.LeaseService = svc.leaseService()
	s.measure(ns, svc, w, &r.ServiceHealth)

	if r.Status == wire.StatusOK && svc.hasRecovered(w) {
		r.Status = wire.StatusRecovered
		r.StatusSince = wire.Time(svc.troubleAt)
		r.RecoveredFrom = svc.troubleCause
	}
	if svc.past != nil {
		r.LastDeathEpoch = svc.lastDeath.epoch
		r.Examples = svc.examples(r.Status)
	}
	return r
}
