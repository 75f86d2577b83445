package status

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// A roster follows a watched service under the service of its watchers, such as shop:watched. Snapshots list it as
// shop, unless a service that runs has that name. So the names of things stay unique.

func isWatchers(leaseService string) bool {
	_, isWatched := catalog.CutWatched(leaseService)
	return isWatched
}

// withoutWatchersTrouble returns a change without what says nothing about a watched service. The death of a watcher is
// a plain end, and one that is held just does not report.
func withoutWatchersTrouble(ch *history.Change) *history.Change {
	if !isWatchers(ch.Before.Service) && !isWatchers(ch.After.Service) {
		return ch
	}

	calm := *ch
	calm.Died = ch.Died && !isWatchers(ch.Before.Service)
	for _, o := range [...]*history.Outline{&calm.Before, &calm.After} {
		if isWatchers(o.Service) && o.State == lease.Held {
			o.State = lease.Draining
		}
	}
	return &calm
}

// forgetReplaced forgets a service whose last instance has become a watcher with the same id, or the reverse.
func (n *roster) forgetReplaced(ch *history.Change) {
	name, isWatched := catalog.CutWatched(ch.After.Service)
	if !isWatched && !n.hasWatchers {
		return
	}

	n.hasWatchers = true
	if !isWatched {
		name = catalog.WatchersOf(name)
	}

	s := n.services[name]
	if s == nil || s.past == nil || live(s.counts) > 0 {
		return
	}
	if s.lastDeath.id == ch.ID || slices.Contains(s.left, ch.ID) {
		delete(n.services, name)
		n.mark(key{thing.Service, name})
	}
}

// knows reports whether the roster has leases or trouble of a service.
func (n *roster) knows(leaseService string) bool {
	if n.services[leaseService] != nil || n.members[leaseService] != nil {
		return true
	}
	if incidents := n.incidents[leaseService]; len(incidents) > 0 && incidents[0].IsOpen() {
		return true
	}
	return n.replay.shortages[core.Identity{NS: n.name, ID: leaseService}] != nil
}

// withNamesakes adds to some stale services the names whose entries depend on them.
func (n *roster) withNamesakes(stale []string) []string {
	all := stale
	for _, name := range stale {
		if plain, isWatched := catalog.CutWatched(name); isWatched {
			all = append(all, plain)
		} else if watchers := catalog.WatchersOf(name); n.knows(watchers) {
			all = append(all, watchers)
		}
	}

	if len(all) == len(stale) {
		return stale
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// listService returns the service that snapshots list under a name.
func (n *roster) listService(name string) (_ *service, listed bool) {
	plain, isWatched := catalog.CutWatched(name)
	switch runs := n.knows(plain); {
	case isWatched && !runs:
		return nil, false
	case isWatched:
		return n.showWatched(name, name, n.incidents[name])
	case runs:
		return n.showService(name, n.incidents[name])
	}

	watchers := catalog.WatchersOf(name)
	if !n.knows(watchers) {
		return n.showService(name, n.incidents[name])
	}
	return n.showWatched(name, watchers, slices.Concat(n.incidents[watchers], n.incidents[name])) // it may have run before
}

func (n *roster) showWatched(name, watchers string, incidents []*incident.Incident) (_ *service, listed bool) {
	s, listed := n.showService(watchers, incidents)
	if !listed {
		return nil, false
	}

	s = s.clone()
	s.name = name
	s.watched = true
	s.nameable = true
	s.finished = n.replay.retiredWatched[core.Identity{NS: n.name, ID: watchers}]
	return s, true
}

// followRetirements marks the watched services that are retired in only one of two snapshots.
func (r *replay) followRetirements(last, next *ledger.Snapshot) {
	if isSameSlice(last.Phases, next.Phases) {
		return
	}

	retired := map[core.Identity]bool{}
	for _, log := range next.Phases {
		if log.Source == incident.SourceWatched && log.Current().Kind == incident.PhaseRetired {
			retired[core.Identity{NS: log.NS, ID: catalog.WatchersOf(log.Subject.Name)}] = true
		}
	}
	markDifferent(r, r.retiredWatched, retired)
	r.retiredWatched = retired
}

// leaseService returns the service that the leases of a shown service have.
func (s *service) leaseService() string {
	if s.watched {
		return catalog.WatchersOf(catalog.ServiceName(s.name))
	}
	return s.name
}

// describeWatched completes the thing of a watched service.
func (s *service) describeWatched(t *wire.Thing) {
	t.Watched = true
	t.ID = s.leaseService()

	switch reporting := s.counts.Alive + s.counts.Critical; {
	case reporting > 0:
		t.Reason = "watched by " + words.Count(reporting, "agent")
	case s.finished:
		t.State, t.Reason = thing.Stopped, "it was retired"
	default:
		t.State, t.Reason = thing.Unknown, incident.NoWatcher
		t.Since = max(t.Since, wire.Time(s.now))
	}
}

// nameOfWatched returns the name of the thing that stands for the watched service with a name.
func (c *contents) nameOfWatched(name string) string {
	if s, listed := c.services.find(name); listed && !s.watched {
		return catalog.WatchersOf(name)
	}
	return name
}

// nameOfService returns the name of the thing that stands for the service of a lease.
func (c *contents) nameOfService(leaseService string) string {
	if name, isWatched := catalog.CutWatched(leaseService); isWatched {
		return c.nameOfWatched(name)
	}
	return leaseService
}

// leaseServiceOf undoes nameOfService.
func (c *contents) leaseServiceOf(name string) string {
	if s, listed := c.services.find(name); listed {
		return s.leaseService()
	}
	return name
}

// leaseServiceOfIncident returns the service that the leases of an incident's subject have.
func leaseServiceOfIncident(in *incident.Incident) string {
	if in.Watched {
		return catalog.WatchersOf(in.Subject.Name)
	}
	return in.Service
}

// sources says which records of a name make the past of a thing.
type sources struct {
	running bool // the incidents of whatever ran under the name, as a watched service may have before
	watched bool // the incidents and the phases of the watched service
}

func (from sources) include(in *incident.Incident) bool {
	if in.Watched {
		return from.watched
	}
	return from.running
}

func (s *Snapshot) sourcesOf(ns string, k key) sources {
	if k.kind != thing.Service {
		return sources{running: true}
	}

	name, isBesideRunning := catalog.CutWatched(k.name)
	return sources{running: !isBesideRunning, watched: s.contentsOf(ns).nameOfWatched(name) == k.name}
}

// phasesOf returns the phases of a thing, or nil. Those of a watched service replace those of its former instances,
// whose end is no retirement.
func (s *Snapshot) phasesOf(ns string, subject wire.Subject, from sources) *incident.PhaseLog {
	if from.watched {
		log := s.incidents.PhasesOf(ns, subject, incident.SourceWatched)
		svc, listed := s.contentsOf(ns).services.find(subject.Name)
		if isWatched := listed && svc.watched; isWatched || log != nil {
			return log
		}
	}
	if from.running {
		return s.incidents.PhasesOf(ns, subject, "")
	}
	return nil
}
