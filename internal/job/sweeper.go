package job

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

const (
	sweepEveryMS = 1000
	sweepRetryMS = 5000
	maxSwept     = 128 // jobs that one sweep commits, side by side
)

// Sweeper works for one term of a leader. It stores new declarations and the expiries of leases, and
// reports the missed and hung runs of jobs that have no lease to expire. Its times are cluster time.
type Sweeper struct {
	View   ledger.View
	Commit func(context.Context, registry.Command) (registry.Result, error)

	since, next int64 // of the first and the next sweep
	known       map[registry.Identity]swept
}

// swept says until when a job needs nothing, unless its basis changes.
type swept struct {
	basis
	until int64
}

// Sweep commits what is due, and returns how many jobs it has tried to commit.
func (s *Sweeper) Sweep(ctx context.Context) (int, error) {
	var now int64
	s.View(func(r *registry.Replica, mono time.Duration) { now = int64(r.ClusterNow(mono)) })
	if s.known == nil || now < s.next-sweepEveryMS { // a restore takes cluster time back
		s.since, s.known = now, nil
	} else if now < s.next {
		return 0, nil
	}
	commands := s.collect(now)
	if len(commands) < maxSwept {
		s.next = now + sweepEveryMS
	}
	errs := make([]error, len(commands))
	var commits sync.WaitGroup
	for i, c := range commands {
		commits.Go(func() {
			result, err := s.Commit(ctx, c)
			if errs[i] = err; err == nil && result.Code != registry.OK && result.Code != registry.Superseded {
				errs[i] = fmt.Errorf("job %s of namespace %s exceeds the limit of jobs or of namespaces", c.Ping.ID, c.Ping.NS)
			}
		})
	}
	commits.Wait()
	return len(commands), cmp.Or(errs...)
}

func (s *Sweeper) collect(now int64) (commands []*registry.WriteJob) {
	known := make(map[registry.Identity]swept, len(s.known))
	for _, who := range ledger.JobIDs(s.View) {
		if _, done := known[who]; done {
			continue
		}
		var current basis
		s.View(func(r *registry.Replica, _ time.Duration) { current = readBasis(r, who) })
		last := s.known[who]
		if known[who] = last; last.basis == current && now < last.until || len(commands) == maxSwept {
			continue
		}
		j, until := Load(s.View, who.NS, who.ID), int64(math.MaxInt64)
		if j.recorded && !j.Leased && !j.IsPaused() && j.deadline() == j.Deadline {
			if until = int64(registry.PingExpiry(registry.LeaseTime(j.Expires), registry.LeaseTime(s.since), j.TTL)); until <= now {
				j.expire()
			}
		}
		if c := j.Command(); c != nil {
			commands, until = append(commands, c), now+sweepRetryMS
		}
		known[who] = swept{j.basis, until}
		runtime.Gosched() // renewals go first
	}
	s.known = known
	return commands
}
