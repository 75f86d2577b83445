package incident

import (
	"cmp"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// Rule 2 also says that a service stays expected once it has had a healthy server. Only the clean stop of the last
// one needs code, because any other end is a failure:
//
//	0:00  the last server is stopped, and a hidden record begins
//	0:30  no server has started, so the stop is listed, and the outage pages
//
// That record is all that the cluster remembers of the service. So its dismissal retires the service.

// stop is the clean stop of a service's last server, or last watcher. Records share it, so it is replaced and never changed.
type stop struct {
	Server Failure `json:"server"` // as the incident lists it after the grace period
	At     int64   `json:"at"`     // by the engine's clock
	// WithAgent says that the agent of the server's machine has stopped cleanly too, as in a reboot. That is only a warning.
	WithAgent bool `json:"with_agent,omitempty"`
	// Warned says that the grace period after the stop of a last watcher is over.
	Warned bool `json:"warned,omitempty"`
}

// mayLoseLastServer reports whether a change of one of its leases can leave the service without a server.
func (s *subject) mayLoseLastServer(before, after *Lease) bool {
	if !before.isServer() || after.isServer() && after.Service == before.Service {
		return false
	}
	return s == nil || s.members.servers.now <= 1 // a service whose servers are all drained has no subject
}

// stopsLastServer reports whether a transition is such a stop. Call it after the counts have changed.
func (s *subject) stopsLastServer(t *transition) bool {
	if !s.policy().hasServers || s.hasServer() || !s.mayLoseLastServer(&t.before, &t.after) {
		return false
	}
	if t.cause != "" || t.before.State == Critical || !t.chargesEnd { // these are failures, or charged to the id
		return false
	}
	if t.change.completes() || s.scalesToZero() {
		return false
	}

	expectsReturn := s.engine.cfg.ExpectsReturn
	return s.engine.started && expectsReturn != nil && expectsReturn(t.change)
}

// scalesToZero reports whether the service is declared with a minimum of 0.
func (s *subject) scalesToZero() bool { return s.isExpected() && s.minimum() == 0 }

// noteStop makes the service wait for a server.
func (s *subject) noteStop(t *transition) {
	e, c := s.engine, &t.change
	if s.record == nil {
		if !s.isExpected() && !e.capacity.admitsStop(s.ns) {
			return
		}
		s.openHidden(wire.IncidentMissing)
	}

	server := e.failureOf(c.ID, wire.IncidentMissing, t.before, &c.Details)
	server.Text = describeStop(&server, &c.Details)
	s.record.stop = &stop{Server: server, At: s.now()}
	s.record.warning.resume()
	e.capacity.account(s)
}

// forgetDeclaredStop retires a stopped or unwatched service whose expectation was deleted since its last evaluation.
func (s *subject) forgetDeclaredStop() {
	r := s.record
	if !r.counts.declared || s.isExpected() {
		return
	}

	r.stop = nil
	if s.isUnwatched() {
		s.departure = departedForGood
	}
}

// isStopped reports whether the service is expected only because its last server was stopped.
func (s *subject) isStopped() bool { return s.record != nil && s.record.stop != nil && !s.isExpected() }

// requiresServer reports whether a stopped service heads for an outage, or has one.
func (s *subject) requiresServer() bool {
	return s.isStopped() && (s.record.hidden || !s.record.stop.WithAgent)
}

// listStop lists the last server of a stopped service, whose grace period is over.
func (s *subject) listStop() {
	l := loss{Failure: s.record.stop.Server}
	if s.record.stop.WithAgent {
		l.Text += ", with the agent of its machine"
	}
	s.list(&l)
}

func describeStop(f *Failure, d *Details) string {
	return f.describeWho(d) + " was stopped at " + formatTime(f.At)
}

// IsStopped reports whether nothing has failed in the incident, and a stop has left an undeclared service without a server.
func (in *Incident) IsStopped() bool { return in.Stop != nil && !in.Declared && in.Memo.Count == 0 }

// stoppedWithAgent reports whether the incident is only a warning, because the last server has left with its agent.
func (in *Incident) stoppedWithAgent() bool {
	return in.IsStopped() && (in.Stop.WithAgent || in.Watched)
}

// adviseOnStop names the two commands that end the incident of a service which was stopped on purpose. It is "" for any other.
func (in *Incident) adviseOnStop() string {
	if !in.IsStopped() || !in.IsOpen() || in.Healthy > 0 {
		return ""
	}

	id := strconv.FormatUint(cmp.Or(in.AdoptedID, in.ID), 10)
	retire := words.Command("incidents dismiss", in.NS, id)
	if in.Watched {
		return "Start an agent that watches it. If it needs no watcher any more, retire it (" + retire + ")."
	}

	scale := words.Command("expect service", in.NS, in.Subject.Name, "--min", "0")
	return "If it was stopped for good, retire it (" + retire + "). If it scales to zero, say so (" + scale + ")."
}
