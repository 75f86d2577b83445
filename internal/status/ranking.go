package status

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
)

// ranking has the services of a namespace in the order of an overview.
type ranking struct {
	counts wire.Counts

	// A service is in one of these lists.
	down, degraded, stopped []*service // the latest change first
	calm                    []*service // by name

	healed []*service // the calm ones that had trouble, the latest first
	dying  []*service // those with deaths
}

// rank takes services in the order of their names.
func rank(services []*service) *ranking {
	r := &ranking{calm: make([]*service, 0, len(services))}
	for _, s := range services {
		addCounts(&r.counts, s.counts)
		if s.past != nil && len(s.deaths) > 0 {
			r.dying = append(r.dying, s)
		}

		switch s.status {
		case wire.StatusDown:
			r.down = append(r.down, s)
		case wire.StatusDegraded:
			r.degraded = append(r.degraded, s)
		case wire.StatusStopped:
			r.stopped = append(r.stopped, s)
		default:
			r.calm = append(r.calm, s)
			if s.past != nil && s.troubleAt != 0 {
				r.healed = append(r.healed, s)
			}
		}
	}

	for _, list := range [...][]*service{r.down, r.degraded, r.stopped} {
		sortLatestFirst(list, func(s *service) int64 { return s.statusSince })
	}
	sortLatestFirst(r.healed, func(s *service) int64 { return s.troubleAt })
	return r
}

// sortLatestFirst sorts by a time, and then by name.
func sortLatestFirst(list []*service, timeOf func(*service) int64) {
	slices.SortFunc(list, func(a, b *service) int {
		if order := cmp.Compare(timeOf(b), timeOf(a)); order != 0 {
			return order
		}
		return cmp.Compare(a.name, b.name)
	})
}

// recovered returns the calm services that have recovered from trouble within a window.
func (r *ranking) recovered(w wire.Window) []*service {
	return r.healed[:sort.Search(len(r.healed), func(i int) bool { return !r.healed[i].hasRecovered(w) })]
}

func (r *ranking) countStatuses(w wire.Window) wire.StatusCounts {
	recovered := len(r.recovered(w))
	return wire.StatusCounts{
		Down:      len(r.down),
		Degraded:  len(r.degraded),
		Stopped:   len(r.stopped),
		Recovered: recovered,
		OK:        len(r.calm) - recovered,
	}
}

func (r *ranking) deathsSince(since wire.Time) (deaths int) {
	for _, s := range r.dying {
		deaths += s.deathsSince(int64(since))
	}
	return deaths
}

func addCounts(sum *wire.Counts, c wire.Counts) {
	sum.Alive += c.Alive
	sum.Draining += c.Draining
	sum.Critical += c.Critical
	sum.Held += c.Held
	sum.Missing += c.Missing
}
