package job

import (
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/tables"
)

// restoreAfter continues as if the present state were restored after a gap, which cluster time does not count.
func (r *replica) restoreAfter(gap time.Duration) {
	r.Wall += gap.Milliseconds()
	r.Replica.Restart(registry.Restoration{
		At: registry.Position{Index: r.Replica.Index() + 1, Term: 1}, Revision: registry.FirstRevision(r.Wall), Wall: r.Wall, ClusterID: "c",
	})
	r.apply(1, &registry.Serve{Term: 1, ClusterID: "c"})
}

// sweepFor lets time pass under a new leader.
func (r *replica) sweepFor(t *testing.T, d time.Duration) {
	t.Helper()
	s := r.sweeper()
	for range d / time.Second {
		if _, err := s.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.apply(1000, &registry.Check{})
	}
}

func (r *replica) wantJob(t *testing.T, state string, results ...string) wire.Job {
	t.Helper()
	job := Load(r.View, "a", "job").Wire(true)
	var got []string
	for _, run := range job.Runs {
		got = append(got, run.Result)
	}
	if job.State != state || !slices.Equal(got, results) {
		t.Fatalf("the job is %s with the runs %q, want %s with %q", job.State, got, state, results)
	}
	return job
}

// dropOrigin makes the record that of an earlier release.
func (r *replica) dropOrigin() {
	j := Load(r.View, "a", "job")
	stored, _ := decode(j.basis.stored)
	stored.Origin = 0
	key, _, _ := ledger.JobKeys(j.who)
	r.apply(0, &registry.WriteIncidents{Records: []tables.Record{{Key: key, Value: stored.encode()}}})
}

var hourly = TimingChange{Schedule: new("@hourly"), GraceMS: new(int64(120_000)), MaxDurationMS: new(int64(1_200_000))}

func TestRunInProgressIsUnknownAfterARestore(t *testing.T) {
	for name, c := range map[string]struct {
		gap       time.Duration
		oldRecord bool
	}{
		"at once":                        {time.Second, false},
		"after days":                     {73 * time.Hour, false},
		"an earlier release, at once":    {time.Second, true},
		"an earlier release, after days": {73 * time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica()
			r.restoreAfter(time.Second)
			r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true, Heartbeat: true}, Timing: hourly}))
			if c.oldRecord {
				r.dropOrigin()
			}
			r.wantJob(t, wire.JobRunning, wire.RunRunning)

			r.restoreAfter(c.gap)
			r.wantJob(t, wire.JobWaiting, wire.RunUnknown) // before any sweep
			r.sweepFor(t, 2*time.Minute)
			job := r.wantJob(t, wire.JobWaiting, wire.RunUnknown)

			next := time.UnixMilli(r.Wall).Truncate(time.Hour).Add(time.Hour)
			lease, _ := r.Replica.Leases().Get("a", "job")
			ends := time.UnixMilli(r.Wall + r.Replica.Expiry().Remaining(lease.Slot, 0))
			if !job.DueAt.Time().Equal(next) || !ends.Equal(next.Add(2*time.Minute)) {
				t.Errorf("due at %v, and its lease ends at %v; want %v, and the grace", job.DueAt.Time(), ends, next)
			}
		})
	}
}

func TestRunThatOutlivesARestoreIsWatchedAgain(t *testing.T) {
	r := newReplica()
	beat := Report{RunReport: wire.RunReport{ID: "a", Start: true, Heartbeat: true}, Timing: hourly}
	r.apply(0, r.plan(t, "job", beat))
	r.restoreAfter(time.Minute)

	r.apply(0, r.plan(t, "job", beat))
	r.sweepFor(t, 30*time.Second)
	if job := r.wantJob(t, wire.JobRunning, wire.RunRunning); job.Runs[0].Reason != "" {
		t.Errorf("it still has the reason %q", job.Runs[0].Reason)
	}
	r.sweepFor(t, time.Minute)
	r.wantJob(t, wire.JobHung, wire.RunHung)
}

func TestResultAfterARestoreEndsItsRun(t *testing.T) {
	for result, state := range map[string]string{wire.RunOK: wire.JobOK, wire.RunFailed: wire.JobFailed} {
		r := newReplica()
		r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true}, Timing: hourly}))
		r.restoreAfter(time.Minute)
		r.sweepFor(t, 5*time.Second)

		r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a"}, Ping: registry.Ping{Failed: result == wire.RunFailed}}))
		if run := r.wantJob(t, state, result).Runs[0]; run.Reason != "" || run.DurationMS < 65_000 {
			t.Errorf("%+v", run)
		}
	}
}

func TestRetryIsUnknownAfterARestore(t *testing.T) {
	r := newReplica()
	r.apply(0, r.plan(t, "job", Report{Timing: hourly}))
	r.apply(0, r.plan(t, "job", Report{AwaitRetry: true, Ping: registry.Ping{Failed: true}}))
	r.restoreAfter(24 * time.Hour)
	r.sweepFor(t, 3*time.Minute)
	if job := r.wantJob(t, wire.JobOK, wire.RunFailed, wire.RunOK); job.RetryUntil != 0 {
		t.Errorf("it awaits a retry until %v", job.RetryUntil.Time())
	}
}

func TestMissedRunsDoNotSpanARestore(t *testing.T) {
	r := newReplica()
	r.apply(0, declare("job"))
	r.sweepFor(t, 10*time.Second)
	r.restoreAfter(24 * time.Hour)
	restored := wire.Time(r.Wall)
	r.wantJob(t, wire.JobLate, wire.RunMissed)

	r.sweepFor(t, 10*time.Second)
	if job := r.wantJob(t, wire.JobLate, wire.RunMissed, wire.RunMissed); job.DueAt < restored {
		t.Errorf("it has missed the runs since %v", job.DueAt.Time())
	}
}

func TestUpgradeIsNoRestore(t *testing.T) {
	r := newReplica()
	r.restoreAfter(time.Hour)
	r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true}, Timing: hourly}))
	r.dropOrigin()

	if c := Load(r.View, "a", "job").Command(0); c != nil {
		t.Errorf("the record is rewritten: %+v", c)
	}
}

func TestBootstrapWithAFastClockIsNoRestore(t *testing.T) {
	for _, ahead := range []time.Duration{5 * time.Minute, 24 * time.Hour} {
		t.Run(ahead.String(), func(t *testing.T) {
			r := newReplica()
			r.apply(0, &registry.SetRules{Level: core.LatestRules, FirstRevision: registry.FirstRevision(r.Wall + ahead.Milliseconds())})
			r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true}, Timing: hourly}))
			r.dropOrigin()

			r.sweepFor(t, 10*time.Minute)
			r.wantJob(t, wire.JobRunning, wire.RunRunning)
		})
	}
}

func TestUpgradeLeavesAPausedJobAlone(t *testing.T) {
	r := newReplica()
	r.apply(0, &registry.SetRules{Level: core.LatestRules, FirstRevision: registry.FirstRevision(r.Wall)})
	r.apply(1000, declare("job"))
	r.sweepFor(t, time.Second)
	j := Load(r.View, "a", "job")
	j.Pause()
	r.apply(0, j.Command(0))
	r.dropOrigin()

	if c := Load(r.View, "a", "job").Command(0); c != nil {
		t.Errorf("the record is rewritten: %+v", c)
	}
}
