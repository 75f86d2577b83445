package inventory

import (
	"cmp"
	"fmt"

	"github.com/rollcall/rollcall/api/internal/health"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

func (n *namespace) readServices() []wire.Thing {
	standings := n.Services.Standings(n.name, n.now)
	things := make([]wire.Thing, len(standings))
	for i, standing := range standings {
		things[i] = ofService(n.name, standing)
	}
	return things
}

// ofService returns a service as its instances show it.
func ofService(ns string, s health.Standing) wire.Thing {
	c := s.Counts
	t := wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Service, Name: s.Name}, Since: s.Since, Count: c.Alive, Reason: describeCounts(c)}

	switch {
	case s.Status == wire.StatusDown:
		t.State, t.Severity = thing.Down, wire.SeverityWarning
	case s.Status == wire.StatusDegraded:
		t.State, t.Severity = thing.Degraded, wire.SeverityWarning
	case c.Alive > 0:
		t.State = thing.Up
	case c.Critical > 0 && s.Dismissed:
		t.State = thing.Down
	case c.Critical > 0:
		t.State = thing.Starting
	case c.Draining > 0:
		t.State = thing.Draining
	default:
		t.State = thing.Stopped
	}

	if in := s.Open; in != nil && in.Subject.Kind != wire.SubjectService { // a declared instance has its own incident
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
	return n.withMinimum()[service]
}

func (n *namespace) readMinimums() map[string]bool {
	declared := map[string]bool{}
	for _, x := range n.Services.Incidents().Expectations {
		if x.NS == n.name && x.Subject.Kind == wire.SubjectService && x.Min > 0 {
			declared[x.Subject.Name] = true
		}
	}
	return declared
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
