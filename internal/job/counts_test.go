package job

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/tables"
)

const (
	minuteMS = 60_000
	hourMS   = 60 * minuteMS
)

// newReplicaAtMidnight returns a replica whose clock is at the beginning of a UTC day.
func newReplicaAtMidnight() *replica {
	r := newReplica()
	r.Advance(tables.DayMS - r.Wall%tables.DayMS)
	return r
}

// play runs steps for the job "job". A step is a duration, or a verb and the id of a run. The TTL is an hour.
func (r *replica) play(t *testing.T, script string) {
	t.Helper()
	for step := range strings.SplitSeq(script, ";") {
		verb, id, _ := strings.Cut(strings.TrimSpace(step), " ")
		if d, err := time.ParseDuration(verb); err == nil {
			r.pass(t, d)
			continue
		}

		c := r.commandFor(t, verb, id)
		if write, ok := c.(*registry.WriteJob); ok && write == nil {
			continue
		}
		if code := r.apply(0, c).Code; code != core.OK {
			t.Fatalf("%s: got code %v, want OK", step, code)
		}
	}
}

func (r *replica) commandFor(t *testing.T, verb, id string) registry.Command {
	report := Report{RunReport: wire.RunReport{ID: id}}
	switch verb {
	case "ok":
	case "fail":
		report.Ping.Failed = true
	case "ping", "ping-fail":
		report.Plain = true
		report.Ping.Failed = verb == "ping-fail"
	case "attempt":
		report.AwaitRetry = true
		report.Ping.Failed = true
	case "start":
		report.Start = true
	case "beat":
		report.Start = true
		report.Alive = true
	case "stop":
		report.Stopped = true
	case "log":
		report.Log = true
		report.Output = "a line"
	case "every": // a success that sets a schedule, with a grace period of a minute
		report.ID = ""
		report.Timing = TimingChange{Schedule: new("*/" + id + " * * * *"), GraceMS: new(int64(minuteMS))}
	case "evict":
		return &registry.Evict{NS: "a", ID: "job"}
	default:
		j := Load(r.View, "a", "job")
		map[string]func(){"pause": j.Pause, "resume": j.Resume, "retire": j.Retire}[verb]()
		return j.Command(0)
	}
	return r.plan(t, "job", report)
}

// pass lets time pass minute by minute, in which a leader expires the job's lease and sweeps.
func (r *replica) pass(t *testing.T, d time.Duration) {
	s := r.sweeper()
	for range d / time.Minute {
		r.Advance(minuteMS)
		if l, alive := r.Replica.Leases().Get("a", "job"); alive && r.Wall >= l.RenewedAt+int64(l.TTL) {
			r.apply(0, &registry.Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}})
		}
		if _, err := s.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func (r *replica) countAll(id string) RunCounts {
	return CountRuns(r.View, "a", id, 0, wire.Time(r.Wall+1))
}

func TestEachRunCountsOnce(t *testing.T) {
	for _, c := range []struct {
		script    string
		good, bad int64
	}{
		{"ping; ping; ping-fail; ping-fail; ping", 3, 2},
		{"ping; 200m; ping", 2, 1},
		{"ping; start a; ok a", 2, 0},
		{"ping; ping-fail; start a; ok a", 2, 1},
		{"ping; 61m; start a; ok a", 2, 1},
		{"ok a; ping; ping-fail", 2, 1},
		{"start; 1m; ok; start; 1m; fail", 1, 1},
		{"beat a; beat a; log a; 1m; ok a; ok a", 1, 0},
		{"start a; start a; fail a; fail a", 0, 1},
		{"start a; start b; ok b; fail a", 1, 1},
		{"ok a; start b; 62m", 1, 1},
		{"ok a; start b; 62m; fail b", 1, 1},
		{"ok a; start b; 62m; ok b", 2, 0},
		{"ok a; 62m; ok b", 2, 1},
		{"ok a; beat b; stop b", 1, 0},
		{"ok a; attempt b; ok c", 2, 1},
		{"beat a; fail; beat a; ok a", 1, 1},
		{"ok a; evict; 1m; ok b", 2, 0},
		{"ok a; pause; 200m; fail b; ok c; resume", 2, 1},
		{"ok a; fail b; pause; resume", 1, 1},
		{"ok a; fail b; retire", 1, 1},
		{"ping; ping-fail; retire; ping", 2, 1},
		{"every 5; 152m; ok", 2, 30},
		{strings.Repeat("ok; fail; ", 2*maxRuns) + "1m", 2 * maxRuns, 2 * maxRuns},
	} {
		t.Run(c.script[:min(len(c.script), 50)], func(t *testing.T) {
			r := newReplicaAtMidnight()
			r.play(t, c.script)

			if got := r.countAll("job"); got.Good != c.good || got.Bad != c.bad {
				t.Errorf("got %d good and %d bad runs, want %d and %d", got.Good, got.Bad, c.good, c.bad)
			}
		})
	}
}

func TestConcurrentReportsCountOnce(t *testing.T) {
	r := newReplicaAtMidnight()
	plain := r.commandFor(t, "ping", "")
	r.apply(0, plain)
	r.apply(0, plain)

	result := r.commandFor(t, "ok", "a")
	r.apply(0, result)
	r.apply(0, result) // superseded

	if got := r.countAll("job").Good; got != 3 {
		t.Errorf("got %d good runs, want 2 plain pings and 1 result", got)
	}
}

func TestALateResultMovesItsRunToItsOwnDay(t *testing.T) {
	r := newReplicaAtMidnight()
	r.Advance(22 * hourMS)
	r.play(t, "start a; 62m")
	r.Advance(hourMS)
	r.play(t, "ok a")

	days := r.Replica.Tables().RunsOf("a", "job").Days
	if len(days) != 2 || days[1].Bad != 0 || days[0].Good != 1 {
		t.Errorf("got %+v, want no run on the first day, and a good one on the second", days)
	}
}

func TestADayCountsIfItsMiddleIsInTheRange(t *testing.T) {
	r := newReplicaAtMidnight()
	first := r.Wall
	for _, script := range []string{"ping", "ping; ping", "ping; ping; ping; ping"} {
		r.play(t, script)
		r.Advance(tables.DayMS)
	}
	r.play(t, "ping-fail")
	r.Advance(hourMS)

	for _, c := range []struct {
		sinceHour, untilHour int64
		want                 string
	}{
		{0, 24, "1/0"},
		{-1, 47, "3/0"},
		{12, 36, "1/0"},
		{13, 61, "6/0"},
		{0, 72, "7/0"},
		{71, 73, "0/1"},
		{0, 1000, "7/1"},
	} {
		counts := CountRuns(r.View, "a", "job", wire.Time(first+c.sinceHour*hourMS), wire.Time(first+c.untilHour*hourMS))
		if got := fmt.Sprint(counts.Good, "/", counts.Bad); got != c.want || counts.KnownSince != wire.Time(first) {
			t.Errorf("hours %d to %d: got %s since %d, want %s since %d", c.sinceHour, c.untilHour, got, counts.KnownSince, c.want, first)
		}
	}

	for name, since := range map[string]int64{"the last minute": r.Wall - 60_000, "an hour at noon": first + 11*hourMS + 1} {
		if got := CountRuns(r.View, "a", "job", wire.Time(since), wire.Time(min(r.Wall, since+hourMS))); got != (RunCounts{}) {
			t.Errorf("%s: got %+v, want unknown runs", name, got)
		}
	}
}

func TestCountsAreKeptFor90Days(t *testing.T) {
	r := newReplicaAtMidnight()
	for range 200 {
		r.Advance(tables.DayMS)
		r.play(t, "ping")
	}

	want := RunCounts{Good: 91, KnownSince: wire.Time(r.Wall - incident.HistoryMS)}
	if got := r.countAll("job"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, size := r.Replica.Tables().SizeOf(tables.RunCounts); size > 300 {
		t.Errorf("got a record of %d bytes, want at most 300", size)
	}

	r.Advance(incident.HistoryMS)
	if c := PruneCounts(r.View); c != nil {
		t.Fatalf("after 90 days: got %+v, want no deletion", c)
	}

	r.Advance(tables.DayMS)
	r.apply(0, PruneCounts(r.View))
	if got := r.countAll("job"); got != (RunCounts{}) {
		t.Errorf("after 91 days: got %+v, want no counts", got)
	}
}

func TestRunsAreUnknownUntilAllNodesCountThem(t *testing.T) {
	r := newReplica()
	r.Replica = registry.NewReplica("n1")
	r.apply(0, &registry.Serve{Term: 1, ClusterID: "c"})
	r.apply(0, &registry.SetRules{Level: core.RunCountRules - 1, FirstRevision: registry.FirstRevision(r.Wall)})

	r.play(t, "ping; 61m; ok a; fail b")
	if got := r.countAll("job"); got != (RunCounts{}) {
		t.Fatalf("before the upgrade: got %+v, want no counts", got)
	}

	r.apply(0, &registry.SetRules{Level: core.RunCountRules})
	r.play(t, "ok c")
	if got, want := r.countAll("job"), (RunCounts{Good: 1, KnownSince: wire.Time(r.Wall)}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAPingedInstanceHasNoCounts(t *testing.T) {
	r := newReplica()
	r.apply(0, &registry.Ping{NS: "a", ID: "job", TTL: minuteMS, Port: new(uint16(80))})
	r.play(t, "ping; 2m; ping-fail")

	if got := r.countAll("job"); got != (RunCounts{}) {
		t.Errorf("got %+v, want no counts", got)
	}
}

func TestPlainPingsCannotTakeTheCountsOfAllJobs(t *testing.T) {
	r := newReplica()
	for i := range tables.MaxCountedJobsPerNS {
		r.apply(0, r.plan(t, strconv.Itoa(i), Report{Plain: true}))
	}

	r.play(t, "ping")
	if got := r.countAll("job"); got != (RunCounts{}) {
		t.Errorf("a plain job beyond the limit: got %+v, want no counts", got)
	}

	r.play(t, "ok a")
	if got := r.countAll("job").Good; got != 1 {
		t.Errorf("a job with a record: got %d good runs, want 1", got)
	}
}
