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
// leases, and reports the bad runs that no expiry reports. A sweep examines only the jobs that have changed, or
// whose time has come. Its times are cluster time.
type Sweeper struct {
	View   ledger.View
	Commit func(context.Context, registry.Command) (registry.Result, error)
	MaxTTL time.Duration // of leases; wire.MaxPingTTL if it is 0

	// Findings has what is wrong with jobs and no lease shows, as of the last complete sweep.
	Findings []incident.Found

	since, next int64  // of the first and the next sweep
	resumed     int64  // of the first sweep after the last stall
	origin      uint64 // see basis
	queue       *queue // nil before the first sweep
}

// Advice returns Job.Advice. Call it after a sweep. It loads the job only if the sweep has found another advice
// than the known one.
func (s *Sweeper) Advice(ns, id, known string) string {
	if s.queue.advice[core.Identity{NS: ns, ID: id}] == known {
		return known
	}
	return Load(s.View, ns, id).Advice()
}

// Sweep commits what is due, and returns how many jobs it has tried to commit.
func (s *Sweeper) Sweep(ctx context.Context) (int, error) {
	now, isDue := s.begin()
	if !isDue {
		return 0, nil
	}

	s.queue.follow(s.View, now)
	commands := s.collect(now)

	s.next = now
	if len(commands) < maxSwept {
		s.next = now + sweepEveryMS
		s.Findings = s.queue.findings()
	}
	return len(commands), s.commit(ctx, commands)
}

// begin reads the clock, and notices a restore or a stall.
func (s *Sweeper) begin() (now int64, isDue bool) {
	var origin uint64
	s.View(func(r *registry.Replica, mono time.Duration) {
		now, origin = int64(r.ClusterNow(mono)), r.Origin()
	})

	switch {
	case s.queue == nil || origin != s.origin: // a restore replaces cluster time
		s.since, s.resumed = now, now
		s.origin = origin
		s.queue = newQueue()
	case now < s.next:
		return now, false
	case now > s.next+sweepRetryMS:
		s.resumed = now
	}
	return now, true
}

// collect examines the jobs that are due, the earliest first, until it has maxSwept commands.
func (s *Sweeper) collect(now int64) (commands []*registry.WriteJob) {
	for len(commands) < maxSwept {
		who, isDue := s.queue.firstDue(now)
		if !isDue {
			break
		}

		result, command := s.sweepJob(who, now)
		s.queue.settle(who, result)
		if command != nil {
			commands = append(commands, command)
		}
		runtime.Gosched() // renewals go first
	}
	return commands
}

// swept is what a sweep has learned of a job.
type swept struct {
	basis
	until  int64 // the job needs nothing before then, unless its basis changes
	found  *incident.Found
	advice string
}

// sweepJob examines a job. The command is nil if nothing needs a commit.
func (s *Sweeper) sweepJob(who core.Identity, now int64) (swept, *registry.WriteJob) {
	j := Load(s.View, who.NS, who.ID)
	found, changesAt := j.finding() // before examine, whose changes may not be committed
	until := min(s.examine(j), changesAt)
	result := swept{basis: j.basis, until: max(until, now+1), found: found, advice: j.Advice()}

	command := j.Command(s.MaxTTL)
	if command != nil {
		result.until = now + min(sweepRetryMS, leaseCap(s.MaxTTL)/4)
	}
	return result, command
}

// commit commits commands side by side, and returns the first error.
func (s *Sweeper) commit(ctx context.Context, commands []*registry.WriteJob) error {
	errs := make([]error, len(commands))
	var commits sync.WaitGroup
	for i, c := range commands {
		commits.Go(func() {
			result, err := s.Commit(ctx, c)
			if err == nil && result.Code != core.OK && result.Code != core.Superseded {
				err = fmt.Errorf("job %s of namespace %s exceeds the limit of jobs or of namespaces", c.Ping.ID, c.Ping.NS)
			}
			errs[i] = err
		})
	}
	commits.Wait()
	return cmp.Or(errs...)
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
