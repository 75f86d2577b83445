package state

import (
	"cmp"
	"context"
	"math/rand/v2"
	"reflect"
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	// A timer that is late by stallAfter shows that the process did not run. The passes that were
	// sent meanwhile wait in its sockets, and get stallGrace to arrive.
	stallAfter = 100 * time.Millisecond
	stallGrace = 2 * time.Second

	warnEvery = time.Minute // the least time between two messages about the same fault

	firstProbeWithin = 500 * time.Millisecond
	probeGap         = time.Second / (2 * MaxProbeRate) // the least mean time between the starts of two probes
	probeBurst       = 16                               // probes that may start at once
)

// monitor has the timers and the probe of one check. Store.mu guards it.
type monitor struct {
	key   string
	check catalog.Check // as it is in the record

	expiry, removal alarm
	logged          string // the status that the log has
	relog           alarm  // for a change that the log has not taken
	streak          probe.Streak
	stopProbe       context.CancelFunc // nil while no goroutine probes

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
	m.stopProbe, m.streak = nil, probe.Streak{}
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

// runProbes probes a check until ctx ends. As in Consul, the interval begins when a probe ends.
func (s *Store) runProbes(ctx context.Context, m *monitor, c catalog.Check) {
	// The second wait is random, too, so that checks that were registered together spread out.
	wait, next := rand.N(firstProbeWithin), MinInterval+rand.N(c.Interval-MinInterval+1)
	for ; backoff.Sleep(ctx, wait); wait, next = s.pacer.align(next, c.Interval), c.Interval {
		result, certificate := s.probeOnce(ctx, c)
		s.mu.Lock()
		if ctx.Err() == nil { // otherwise the check was replaced, which happens under the lock
			s.probes++
			s.noteResult(m, result.Status, certificate)
			status := m.streak.Add(c.Probe, result.Status)
			if result.Status == catalog.Critical && m.check.Status == catalog.Critical && status != "" {
				status = catalog.Critical // FailuresBeforeWarning must not turn a failure into a recovery
			}
			if status != "" {
				now := m.check
				now.Status, now.Output = status, result.Output
				s.setCheck(m, now)
			}
		}
		s.mu.Unlock()
	}
}

// probeOnce runs a probe. It repeats a network probe that failed long after its timeout, because then it was
// the agent that did not run.
func (s *Store) probeOnce(ctx context.Context, c catalog.Check) (result probe.Result, certificate time.Time) {
	for range 2 {
		if !s.pacer.wait(ctx) {
			return probe.Result{Status: catalog.Critical}, time.Time{}
		}
		if s.refuses(c.Probe) {
			return probe.Result{Status: catalog.Critical, Output: "The command was not run, because no file of --services has it any more: deregister the check"}, time.Time{}
		} else if len(c.Probe.Args) > 0 {
			return s.commands.Run(ctx, c.Probe, c.Timeout), time.Time{}
		}
		began := time.Now()
		result, certificate = s.cfg.Network.RunWithExpiry(ctx, c.Probe, c.Timeout)
		if result.Status != catalog.Critical || time.Since(began)-cmp.Or(c.Timeout, probe.DefaultTimeout) <= stallAfter {
			break
		}
	}
	return result, certificate
}

// refuses reports whether p has a command that must not run.
func (s *Store) refuses(p *catalog.Probe) bool {
	return len(p.Args) > 0 && (s.cfg.MayRun == nil || !s.cfg.MayRun(p.Args))
}

// pacer limits the rate of probes, also when all are due at once or checks are replaced quickly. A
// probe's timeout begins after the wait.
type pacer struct {
	epoch time.Time
	turn  chan struct{} // has a token while somebody owns next
	next  time.Time
}

// align moves the end of a wait to the nearest tick that checks of such an interval share. Waking
// the process costs more CPU than a probe does, so probes run in small groups.
func (p *pacer) align(wait, interval time.Duration) time.Duration {
	tick := time.Second
	if interval < 5*time.Second {
		tick /= 10
	}
	now := time.Since(p.epoch)
	return (now + min(wait, 1<<62)).Round(tick) - now // the sum must not overflow
}

// wait returns true when a probe may start, and false if ctx ends first.
func (p *pacer) wait(ctx context.Context) bool {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return false
	}
	if wait := time.Until(p.next); wait > 0 && !backoff.Sleep(ctx, wait) {
		return false
	}
	if earliest := time.Now().Add(-(probeBurst - 1) * probeGap); p.next.Before(earliest) {
		p.next = earliest
	}
	p.next = p.next.Add(probeGap)
	return true
}
