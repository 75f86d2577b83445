package status

import (
	"cmp"
	"fmt"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// thing returns a shown service as its instances and their incidents make it.
func (s *service) thing(ns string) wire.Thing {
	c := s.counts
	t := wire.Thing{
		NS:       ns,
		ThingRef: wire.ThingRef{Kind: thing.Service, Name: s.name},
		Since:    wire.Time(s.statusSince),
		Count:    c.Alive,
		Reason:   describeCounts(c),
	}

	switch {
	case s.status == wire.StatusDown:
		t.State, t.Severity = thing.Down, wire.SeverityWarning
	case s.status == wire.StatusDegraded:
		t.State, t.Severity = thing.Degraded, wire.SeverityWarning
	case c.Alive > 0:
		t.State = thing.Up
	case c.Critical > 0:
		t.State = thing.Starting
	case c.Draining > 0:
		t.State = thing.Draining
	default:
		t.State = thing.Stopped
	}

	if s.watched {
		s.describeWatched(&t)
	}

	if s.past != nil && s.dismissed {
		t.Severity = ""
		if s.wasDismissed() {
			t.Reason += "; its incident was dismissed"
		}
	}
	if s.fleet {
		t.Reason = describeFleet(s.name, c.Alive)
	}

	if s.past != nil && s.open != nil && s.open.Subject.Kind != wire.SubjectService { // a declared instance has its own incident
		in := s.open
		t.Cause, t.Reason = new(in.Thing()), in.Summary()
		t.Severity, t.Silenced, t.Incident = in.Severity(), in.Silenced, in.ID
		if t.State == thing.Degraded {
			t.Severity = wire.SeverityWarning
		}
	}
	return t
}

// hasMinimum reports whether somebody has declared how many instances a service needs.
func (n *namespace) hasMinimum(service string) bool {
	return n.minimums()[service] > 0
}

func (n *namespace) readMinimums() map[string]int {
	declared := map[string]int{}
	for _, x := range expectationsIn(n.incidents.Expectations, n.name) {
		if x.Subject.Kind == wire.SubjectService {
			declared[x.Subject.Name] = x.Min
		}
	}
	return declared
}

// countResting returns how many services are stopped because they have finished their work, or need no instance.
func (n *namespace) countResting() (resting int) {
	for _, s := range n.ranking().stopped {
		if minimum, declared := n.minimums()[s.name]; !s.finished && (!declared || minimum > 0) {
			continue
		}
		if t, _ := n.find(key{thing.Service, s.name}); t.State == thing.Stopped {
			resting++
		}
	}
	return resting
}

func describeFleet(service string, alive int) string {
	if service == catalog.AgentService {
		return thing.Count(alive, thing.Machine) + " up"
	}
	return thing.Count(alive, thing.Device) + " online"
}

// describeCounts returns words such as "2 of 3 instances healthy, 1 draining".
func describeCounts(c wire.Counts) string {
	present := c.Alive + c.Draining + c.Critical + c.Held
	all := present + c.Missing

	switch all {
	case 0:
		return "it has no instance"
	case c.Alive:
		return words.Count(all, "instance") + " healthy"
	}

	text := fmt.Sprintf("%d of %s healthy", c.Alive, words.Count(all, "instance"))
	for _, part := range [...]struct {
		count int
		state string
	}{{c.Critical, thing.Unhealthy}, {c.Draining, thing.Draining}, {c.Held, "silent but held"}} {
		if part.count > 0 {
			text += fmt.Sprintf(", %d %s", part.count, part.state)
		}
	}
	return text
}

// Service returns the service of a row of the overview.
func (s *Snapshot) Service(ns, name string) *wire.Thing {
	t, _ := s.namespace(ns).find(key{thing.Service, name})
	t.NS, t.Kind, t.Name, t.State = ns, thing.Service, name, cmp.Or(t.State, thing.Stopped)
	return &t
}
