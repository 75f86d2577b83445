package incident

import (
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
)

// The clean stop of an agent is the sign of an orderly shutdown. A service that loses its last server to that has only
// a warning.

// shutdownMS is how long after its agent a server can stop with the machine. systemd waits 90 s for a unit.
const shutdownMS = 2 * 60_000

// agentStop is the latest clean stop of an agent.
type agentStop struct {
	at     int64 // 0 for none
	backAt int64 // 0 until the agent has started again
}

// explains reports whether a server that has stopped at a time did so with the agent.
func (a agentStop) explains(stoppedAt int64) bool {
	wasBack := a.backAt != 0 && a.backAt <= stoppedAt
	return a.at != 0 && !wasBack && stoppedAt <= a.at+shutdownMS
}

// noteAgentStop remembers the clean stop of an agent, and its next start.
func (e *Engine) noteAgentStop(c *Change) {
	if c.Before.Kind != lease.Machine && c.After.Kind != lease.Machine {
		return
	}

	latest := e.agentsStopped.get(c.NS, c.ID)
	switch {
	case c.End == Left:
		e.agentsStopped.put(c.NS, c.ID, agentStop{at: e.now}, e.now)
	case latest.at != 0 && latest.backAt == 0:
		latest.backAt = e.now
		e.agentsStopped.put(c.NS, c.ID, latest, e.now)
	}
}

// followAgentStop finds out, during the grace period, whether the last server has stopped with its machine.
func (s *subject) followAgentStop() {
	r := s.record
	if r.stop == nil || r.stop.WithAgent || !r.isOnlyShortage() {
		return
	}

	agent := catalog.MachineID(r.stop.Server.RunsOn)
	if s.engine.agentsStopped.get(s.ns, agent).explains(r.stop.At) {
		withAgent := *r.stop
		withAgent.WithAgent = true
		r.stop = &withAgent
	}
}
