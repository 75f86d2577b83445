package incident_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
)

// The script of overlapping runs counts in ticks, which are the time between two heartbeats.
const (
	tickMS       = 10 * second
	longestTicks = 12
	silentTicks  = 8 // after which a run is no longer known to live, with the allowance for a failover
	scriptTicks  = 90
)

// scriptedRun is a run as it really happened. A killed one reports no result.
type scriptedRun struct {
	start, end     int
	failed, killed bool
	startLost      bool
}

func (r scriptedRun) succeeded() bool { return !r.failed && !r.killed }

// randomRuns returns runs in the order of their starts. No two start in the same tick, or end in the same tick.
func randomRuns(random *rand.Rand) (runs []scriptedRun) {
	gap := 1 + random.IntN(8)
	for at := 0; at < scriptTicks; at += 1 + random.IntN(gap) {
		r := scriptedRun{start: at, end: at + random.IntN(4)}
		switch random.IntN(10) {
		case 0:
			r.end = at + random.IntN(5*longestTicks)
		case 1, 2:
			r.end = at + random.IntN(longestTicks)
		}
		for slices.ContainsFunc(runs, func(other scriptedRun) bool { return other.end == r.end }) {
			r.end++
		}

		fate := random.IntN(12)
		r.failed, r.killed = fate < 2, fate == 2
		r.startLost = !r.killed && random.IntN(4) == 0
		runs = append(runs, r)
	}
	return runs
}

// verdictAt says from the script alone whether the job must be in trouble after a tick, and whether it may be. The
// difference is a killed run, which is hung only if no later result comes first.
func verdictAt(runs []scriptedRun, now int) (must, may bool) {
	madeUp := func(r scriptedRun, after int) bool {
		return slices.ContainsFunc(runs, func(s scriptedRun) bool { return s.succeeded() && s.start > r.start && s.end > after && s.end <= now })
	}

	for _, r := range runs {
		overdue := now > r.start+longestTicks
		switch {
		case r.end > now:
			must = must || overdue
		case r.failed:
			must = must || !madeUp(r, r.end)
		case r.killed:
			overtaken := slices.ContainsFunc(runs, func(s scriptedRun) bool { return !s.killed && s.start > r.start && s.end <= now })
			must = must || overdue && !overtaken
			may = may || overdue && (now <= r.end+silentTicks || !madeUp(r, r.end))
		}
	}
	return must, must || may
}

// reportsAt returns what the wrappers of the runs send in a tick.
func reportsAt(runs []scriptedRun, now int) (reports []job.Report) {
	var results []job.Report
	for i, r := range runs {
		report := job.Report{RunReport: wire.RunReport{ID: strconv.Itoa(i), DurationMS: int64(now-r.start) * tickMS}}
		report.Timing = job.TimingChange{Schedule: new("@yearly"), MaxDurationMS: new(int64(longestTicks*tickMS + tickMS*3/4))}

		if now == r.start && !r.startLost || now > r.start && now <= r.end {
			life := report
			life.Start, life.Alive = true, now > r.start
			reports = append(reports, life)
		}
		if now == r.end && !r.killed {
			report.Ping = registry.Ping{Failed: r.failed}
			results = append(results, report)
		}
	}
	return append(reports, results...)
}

func TestStateFollowsFromOverlappingRuns(t *testing.T) {
	for seed := range uint64(testenv.Length(8, 40)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playRuns(newCalendar(t), rand.New(rand.NewPCG(seed, 3))) })
		})
	}
}

func playRuns(c calendar, random *rand.Rand) {
	runs, failovers := randomRuns(random), 2*silentTicks+random.IntN(scriptTicks/2)
	for now := range scriptTicks {
		for _, r := range reportsAt(runs, now) {
			if err := c.report(r); err != nil {
				c.Fatal(err)
			}
		}
		if now%failovers == 0 {
			c.FailOver()
		}
		c.step(tickMS/2, tickMS/2)

		state := c.load().Wire(false).State
		bad := state == wire.JobFailed || state == wire.JobHung
		down := slices.ContainsFunc(c.Snapshot().Open, (*incident.Incident).IsDown)
		if must, may := verdictAt(runs, now); must && !bad || bad && !may || down != bad {
			c.Fatalf("tick %d: %s, down: %v; must be in trouble: %v, may be: %v\nscript: %v", now, state, down, must, may, runs)
		}
		c.step(tickMS/2, tickMS/2)
	}
}
