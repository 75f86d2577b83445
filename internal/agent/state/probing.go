package state

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const firstProbeWithin = 500 * time.Millisecond

// outcome is what one probe has found.
type outcome struct {
	probe.Result
	certificate time.Time // see monitor.certificate
	took        time.Duration
}

// runProbes probes a check until ctx ends. As in Consul, the interval begins when a probe ends.
func (s *Store) runProbes(ctx context.Context, m *monitor, c catalog.Check) {
	wait := rand.N(firstProbeWithin)
	// The first interval is random, too, so that checks that were registered together spread out.
	interval := MinInterval + rand.N(c.Interval-MinInterval+1)

	for backoff.Sleep(ctx, wait) {
		pause, isRetry := s.applyOutcome(ctx, m, s.probeOnce(ctx, c))
		if isRetry {
			wait = s.pacer.align(min(pause, c.Interval), MinInterval)
			continue
		}

		wait = s.pacer.align(interval, c.Interval)
		interval = c.Interval
	}
}

// applyOutcome updates a check after a probe, and returns the pause before a retry if one is due.
func (s *Store) applyOutcome(ctx context.Context, m *monitor, o outcome) (pause time.Duration, isRetry bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil { // the check was replaced, which happens under the lock
		return 0, false
	}

	if status := s.countOutcome(m, o); status != "" {
		c := m.check
		c.Status = status
		c.Output = o.Output
		s.setCheck(m, c)
	}
	return m.tally.nextRetry()
}

// countOutcome notes a probe, and returns the status that its check gets, or "" if it stays as it is.
func (s *Store) countOutcome(m *monitor, o outcome) string {
	s.probes++
	m.probes.add(o)
	s.noteResult(m, o.Status, o.certificate)
	return m.tally.add(m.check, o.Status)
}

// probeOnce runs a probe. It repeats a network probe that failed long after its timeout, because then it was
// the agent that did not run.
func (s *Store) probeOnce(ctx context.Context, c catalog.Check) outcome {
	o := s.probeInTurn(ctx, c)

	overrun := o.took - cmp.Or(c.Timeout, probe.DefaultTimeout)
	if o.Status == catalog.Critical && !isCommand(c.Probe) && overrun > stallAfter {
		return s.probeInTurn(ctx, c)
	}
	return o
}

// probeInTurn waits for the pacer, and then runs a probe.
func (s *Store) probeInTurn(ctx context.Context, c catalog.Check) (o outcome) {
	o.Status = catalog.Critical
	if !s.pacer.wait(ctx) {
		return o
	}

	began := time.Now()
	switch {
	case s.refuses(c.Probe):
		o.Output = describeRefusal(c.Probe)
	case isCommand(c.Probe):
		o.Result = s.commands.Run(ctx, c.Probe, c.Timeout)
	default:
		o.Result, o.certificate = s.cfg.Network.RunWithExpiry(ctx, c.Probe, c.Timeout)
	}
	o.took = time.Since(began)
	return o
}

// refuses reports whether p has a command that must not run, or secrets that it must not send.
func (s *Store) refuses(p *catalog.Probe) bool {
	if isCommand(p) {
		return s.cfg.MayRun == nil || !s.cfg.MayRun(p.Args)
	}
	return p.SendsSecrets() && (s.cfg.MaySendSecrets == nil || !s.cfg.MaySendSecrets(p))
}

func describeRefusal(p *catalog.Probe) string {
	if p.SendsSecrets() {
		return "The request with secrets was not sent, because no file of --services has it any more: deregister the check"
	}
	return "The command was not run, because no file of --services has it any more: deregister the check"
}

func isCommand(p *catalog.Probe) bool { return len(p.Args) > 0 }
