package state

import (
	"context"
	"reflect"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	// A timer that is late by stallAfter shows that the process did not run. The passes that were
	// sent meanwhile wait in its sockets, and get stallGrace to arrive.
	stallAfter = 100 * time.Millisecond
	stallGrace = 2 * time.Second

	warnEvery = time.Minute // the least time between two messages about the same fault
)

// monitor has the timers and the probe of one check. Store.mu guards it.
type monitor struct {
	key   string
	check catalog.Check // as it is in the record

	expiry, removal alarm
	logged          string // the status that the log has
	relog           alarm  // for a change that the log has not taken
	tally           tally
	stopProbe       context.CancelFunc // nil while no goroutine probes
	probes          ProbeStats

	hasResult   bool      // since the agent started; until then the status critical is no failure
	failure     string    // see Store.Findings; it stays the same until the check stops being critical
	certificate time.Time // its expiry, while that is within Probe.TLSWarnDays
}

// alarm is a deadline with its timer.
type alarm struct {
	at    time.Time   // zero if there is no deadline
	timer *time.Timer // nil while it does not run
	due   time.Time   // when the timer should fire
}

// set moves the deadline. Store.startAlarm starts the timer again.
func (a *alarm) set(at time.Time) {
	if a.timer != nil {
		a.timer.Stop()
	}
	*a = alarm{at: at}
}

func (m *monitor) stop() {
	m.expiry.set(m.expiry.at)
	m.removal.set(m.removal.at)
	m.relog.set(m.relog.at)
	m.endProbe()
}

func (m *monitor) endProbe() {
	if m.stopProbe != nil {
		m.stopProbe()
	}
	m.stopProbe = nil
	m.tally = tally{}
}

func sameProbe(a, b catalog.Check) bool {
	return a.Interval == b.Interval && a.Timeout == b.Timeout && reflect.DeepEqual(a.Probe, b.Probe)
}

// monitorCheck makes the monitor of a check agree with it.
func (s *Store) monitorCheck(key string, c catalog.Check, restart bool) {
	m := s.monitors[c.ID]
	if m == nil {
		m = &monitor{key: key}
		s.monitors[c.ID] = m
	}
	old, now := m.check, time.Now()
	m.check = c
	if c.Status != catalog.Critical {
		m.failure = ""
	}
	switch {
	case c.Expired && !m.hasResult: // the alarm waits for its first result
	case !c.HasTimer():
		m.expiry.set(time.Time{})
	case restart || c.TTL != old.TTL || old.Expired:
		m.expiry.set(now.Add(c.TTL))
		s.saveWithin(deadlineLag(c.TTL))
	}
	switch {
	case c.Status != catalog.Critical || c.DeregisterAfter <= 0 || key == s.nodeKey:
		m.removal.set(time.Time{})
	case m.removal.at.IsZero():
		m.removal.set(now.Add(c.DeregisterAfter))
	case c.DeregisterAfter != old.DeregisterAfter:
		m.removal.set(m.removal.at.Add(c.DeregisterAfter - old.DeregisterAfter))
	}
	if !sameProbe(c, old) {
		m.endProbe()
	}
	if c.Status != old.Status && old.Status != "" {
		s.noteStatus(m)
	}
	s.startMonitor(m)
}

// noteStatus logs and saves a change of status.
func (s *Store) noteStatus(m *monitor) {
	if s.logStatus(m); m.check.Probe != nil {
		s.saveWithin(time.Second) // a restart probes it anyway
	} else {
		s.saveWithin(0)
	}
}

// logStatus logs each failure of a check at most once a minute, and the recovery from it at once.
// What it suppresses it logs later, if that is still true.
func (s *Store) logStatus(m *monitor) {
	c := m.check
	if m.relog.set(time.Time{}); c.Status == m.logged {
		return
	}
	suppressed, ok := s.warnings.Allow(c.Status + " " + c.ID)
	if !ok && (c.Status != catalog.Passing || m.logged == "") {
		m.relog.set(time.Now().Add(warnEvery))
		return
	}
	m.logged = c.Status
	s.cfg.Logger.Info("a check changed its status", "check", c.ID, "status", c.Status, "output", cutText(c.Output, shortOutput), "suppressed", suppressed)
}

// startMonitor starts the timers and the probe that should run and do not.
func (s *Store) startMonitor(m *monitor) {
	if s.ctx == nil {
		return
	}
	s.startAlarm(&m.expiry, func() {
		c := m.check
		c.Expire()
		c.Output = catalog.CutOutput(c.Output)
		s.setCheck(m, c)
		if due := s.pacer.epoch.Add(c.TTL); !m.hasResult && time.Now().Before(due) { // it may have passed while the agent was down
			m.expiry.set(due)
			s.startMonitor(m)
		} else {
			s.noteResult(m, c.Status, time.Time{})
		}
	})
	s.startAlarm(&m.relog, func() {
		s.logStatus(m)
		s.startMonitor(m)
	})
	s.startAlarm(&m.removal, func() {
		s.cfg.Logger.Warn("deregistered a service, because its check was critical for too long",
			"service", s.local.records[m.key].Service.ID, "check", m.check.ID, "after", m.check.DeregisterAfter)
		s.setRecord(m.key, nil, nil)
		s.setDefinition(m.key, nil)
	})
	if m.check.Probe != nil && m.stopProbe == nil {
		ctx, cancel := context.WithCancel(s.ctx)
		m.stopProbe = cancel
		c := m.check
		s.running.Go(func() { s.runProbes(ctx, m, c) })
	}
}

// startAlarm calls ring at the deadline, with s.mu held.
func (s *Store) startAlarm(a *alarm, ring func()) {
	if a.at.IsZero() || a.timer != nil {
		return
	}
	wait := max(time.Until(a.at), 0)
	a.due = time.Now().Add(wait)
	var timer *time.Timer
	graced := false
	timer = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case a.timer != timer: // stopped while this call waited for the lock
		case !graced && time.Since(a.due) > stallAfter:
			graced = true
			timer.Reset(stallGrace)
		default:
			ring()
		}
	})
	a.timer = timer
}
