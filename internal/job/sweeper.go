package job

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

const (
	sweepEveryMS = 1000
	sweepRetryMS = 5000
	maxSwept     = 128 // jobs that one sweep commits, side by side
)

// Sweeper works for one term of a leader. It stores new declarations and the expiries of leases, renews capped
// leases, and reports the bad runs that no expiry reports. Its times are cluster time.
type Sweeper struct {
	View   ledger.View
	Commit func(context.Context, registry.Command) (registry.Result, error)
	MaxTTL time.Duration // of leases; wire.MaxPingTTL if it is 0

	// Findings has what is wrong with jobs and no lease shows, as of the last complete sweep.
	Findings []incident.Found

	since, next int64  // of the first and the next sweep
	resumed     int64  // of the first sweep after the last stall
	origin      uint64 // see basis
	known       map[core.Identity]swept
}

// swept says until when a job needs nothing, unless its basis changes.
type swept struct {
	basis
	until  int64
	found  *incident.Found
	advice string
}

// Advice returns Job.Advice. It loads the job only if the last sweep has found another advice than the known one.
func (s *Sweeper) Advice(ns, id, known string) string {
	if s.known[core.Identity{NS: ns, ID: id}].advice == known {
		return known
	}
	return Load(s.View, ns, id).Advice()
}

// Sweep commits what is due, and returns how many jobs it has tried to commit.
func (s *Sweeper) Sweep(ctx context.Context) (int, error) {
	var now int64
	var origin uint64
	s.View(func(r *registry.Replica, mono time.Duration) {
		now, origin = int64(r.ClusterNow(mono)), r.Origin()
	})
	if s.known == nil || origin != s.origin { // a restore replaces cluster time
		s.since, s.resumed, s.origin, s.known = now, now, origin, nil
	} else if now < s.next {
		return 0, nil
	} else if now > s.next+sweepRetryMS {
		s.resumed = now
	}
	commands, findings := s.collect(now)
	if s.next = now; len(commands) < maxSwept {
		s.next, s.Findings = now+sweepEveryMS, findings
	}
	errs := make([]error, len(commands))
	var commits sync.WaitGroup
	for i, c := range commands {
		commits.Go(func() {
			result, err := s.Commit(ctx, c)
			if errs[i] = err; err == nil && result.Code != core.OK && result.Code != core.Superseded {
				errs[i] = fmt.Errorf("job %s of namespace %s exceeds the limit of jobs or of namespaces", c.Ping.ID, c.Ping.NS)
			}
		})
	}
	commits.Wait()
	return len(commands), cmp.Or(errs...)
}

func (s *Sweeper) collect(now int64) (commands []*registry.WriteJob, findings []incident.Found) {
	known := make(map[core.Identity]swept, len(s.known))
	for _, who := range ledger.JobIDs(s.View) {
		if _, done := known[who]; done {
			continue
		}
		var current basis
		s.View(func(r *registry.Replica, _ time.Duration) { current = readBasis(r, who) })
		last := s.known[who]
		if (last.basis != current || now >= last.until) && len(commands) < maxSwept {
			j := Load(s.View, who.NS, who.ID)
			found, changesAt := j.finding() // before examine, whose changes may not be committed
			last = swept{basis: j.basis, until: min(s.examine(j), changesAt), found: found, advice: j.Advice()}
			if c := j.Command(s.MaxTTL); c != nil {
				commands, last.until = append(commands, c), now+min(sweepRetryMS, leaseCap(s.MaxTTL)/4)
			}
			runtime.Gosched() // renewals go first
		}
		known[who] = last
		if last.found != nil {
			findings = append(findings, *last.found)
		}
	}
	s.known = known
	return commands, findings
}

// examine reports the bad runs of a job, and returns until when it needs nothing else.
func (s *Sweeper) examine(j *Job) (until int64) {
	until = j.renewAt(leaseCap(s.MaxTTL))
	hasPassed := func(deadline, since int64, ttl uint32) bool { // like a pinged lease, a job gets some time after a failover
		at := int64(expiry.PingExpiry(expiry.LeaseTime(deadline), expiry.LeaseTime(since), ttl))
		if at > j.clusterMS {
			until = min(until, at)
		}
		return at <= j.clusterMS
	}
	if j.foreign || !j.recorded {
		hasPassed(j.Expires, 0, 0) // wakes the sweeper at the deadline, when the job may count as displaced
		return until
	}
	timeout := wire.RunHeartbeatTimeout.Milliseconds()
	j.giveUpSilent(func(heardAt int64) bool { return hasPassed(heardAt+timeout, s.resumed, asTTL(timeout)) })
	if last := j.failedAttempt(); last != nil && !j.IsPaused() && hasPassed(j.clusterMS+int64(j.RetryUntil-j.now), s.since, asTTL(int64(j.grace()))) {
		j.raise(last)
	}
	if bad := j.cause(); j.wasForeign && bad != nil { // the registration has ended the incident, but the job is still in trouble
		j.raise(bad)
	}
	if j.ping == nil && !j.Leased && !j.IsPaused() && j.deadline() == j.Deadline && hasPassed(j.Expires, s.since, j.TTL) {
		j.raise(j.giveUp(j.now))
	}
	return until
}
