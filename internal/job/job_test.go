package job

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/tables"
)

type replica struct{ *replicatest.Store }

func newReplica() *replica {
	r := &replica{replicatest.New()}
	r.Wall = someDay.UnixMilli()
	r.apply(0, &registry.Serve{Term: 1, ClusterID: "c"})
	return r
}

func (r *replica) apply(afterMS int64, c registry.Command) registry.Result {
	return r.Advance(afterMS, c).Results[0]
}

func (r *replica) sweeper() *Sweeper { return &Sweeper{View: r.View, Commit: r.Commit} }

func (r *replica) plan(t testing.TB, id string, report Report) registry.Command {
	j := Load(r.View, "a", id)
	report.Ping = registry.Ping{NS: "a", ID: id, DefaultTTL: 3_600_000, Failed: report.Ping.Failed}
	if err := j.Report(report, wire.MaxPingTTL); err != nil {
		t.Fatal(err)
	}
	return j.Command(0)
}

func declare(id string) registry.Command {
	return ledger.Declare("a", []wire.Expectation{{Subject: wire.Subject{Kind: wire.SubjectJob, Name: id}, TTLMS: 5000}}, nil)
}

func TestStaleChangeIsRefused(t *testing.T) {
	r := newReplica()
	r.apply(0, r.plan(t, "job", Report{}))
	for _, first := range []registry.Command{r.plan(t, "job", Report{}), &registry.Evict{NS: "a", ID: "job"}, declare("job")} {
		start := r.plan(t, "job", Report{RunReport: wire.RunReport{Start: true}})
		r.apply(0, first)
		if code := r.apply(0, start).Code; code != core.Superseded {
			t.Errorf("after %T: code %d", first, code)
		}
	}
}

func TestSweeperReportsMoreJobsThanOneSweepTakes(t *testing.T) {
	const jobs = 2*maxSwept + 1
	r := newReplica()
	for i := range jobs {
		r.apply(0, declare(strconv.Itoa(i)))
	}
	s := r.sweeper()
	for range 32 {
		if _, err := s.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.apply(250, &registry.Check{})
	}
	if list := new(Lister).List(r.View, "a", "", ""); len(list) != jobs || list[jobs-1].State != wire.JobLate {
		t.Errorf("%d jobs, the last %+v", len(list), list[len(list)-1])
	}
}

func TestLeaderRenewsALeaseThatIsCapped(t *testing.T) {
	const maxTTL = 8 * time.Second
	r := newReplica()
	j := Load(r.View, "a", "job")
	if err := j.Report(Report{Ping: registry.Ping{NS: "a", ID: "job"}, Timing: TimingChange{Schedule: new("@yearly")}}, maxTTL); err != nil {
		t.Fatal(err)
	}
	r.apply(0, j.Command(maxTTL))
	s := r.sweeper()
	s.MaxTTL = maxTTL
	for range 60 {
		_, err := s.Sweep(t.Context())
		r.apply(sweepEveryMS, &registry.Check{})
		if l, _ := r.Replica.Leases().Get("a", "job"); err != nil || l.TTL != 8000 || r.Wall-l.RenewedAt > 6000 || l.Seq > 16 {
			t.Fatalf("at %d: %+v, %v", r.Wall, l, err)
		}
	}
}

func TestHeartbeatIsSmallAndMakesNoEvent(t *testing.T) {
	r := newReplica()
	r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true, Output: strings.Repeat("x", wire.MaxRunOutput)}}))
	before := r.Replica.Revision()
	for range 3 {
		r.apply(10_000, &registry.Check{})
		c := r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "a", Start: true, Heartbeat: true}})
		if size := registry.CommandSize(c); r.apply(0, c).Code != core.OK || size > 512 || r.Replica.Revision() != before {
			t.Errorf("%d bytes, and %d events", size, r.Replica.Revision()-before)
		}
	}
}

func TestWrappedRunsWithinATTLMakeNoEvents(t *testing.T) {
	r := newReplica()
	run := func(id string) {
		r.Advance(55_000)
		r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: id, Host: "db1", Start: true, Alive: true}}))
		r.Advance(5000)
		r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: id, Host: "db1", DurationMS: 5000}}))
	}
	run("a")
	before := r.Replica.Revision()

	run("b")
	run("c")
	if events := r.Replica.Revision() - before; events != 0 {
		t.Errorf("got %d events, want none", events)
	}
}

// BenchmarkFullNamespace has MaxJobsPerNS jobs, each with all its runs and their output. Those that report have all days of counts.
func BenchmarkFullNamespace(b *testing.B) {
	r := newReplica()
	report := Report{Timing: TimingChange{Schedule: new("30 2 * * 1-5"), TZ: new("Europe/Berlin")}}
	report.Output = strings.Repeat("a line\n", 1000)
	for range maxRuns {
		r.apply(1, r.plan(b, "0", report))
	}
	full := Load(r.View, "a", "0").basis.stored
	for i := 1; i < MaxJobsPerNS; i++ {
		key, _, _ := ledger.JobKeys(core.Identity{NS: "a", ID: strconv.Itoa(i)})
		write := registry.WriteIncidents{Records: []tables.Record{{Key: key, Value: full}}}
		r.apply(0, &registry.WriteJob{Write: write, Ping: registry.Ping{NS: "a", ID: key.Name, TTL: 1e9}, Pings: true})
	}
	for day := range int64(tables.MaxRunDays) {
		runs := []tables.DayRuns{{Day: r.Wall/tables.DayMS - day, Good: 1440, Bad: 1}}
		for _, id := range []string{"plain", "0"} {
			r.apply(0, &registry.WriteJob{Ping: registry.Ping{NS: "a", ID: id}, Runs: runs})
		}
	}
	s := r.sweeper()
	sweep := func() { r.apply(sweepEveryMS, &registry.Check{}); _, _ = s.Sweep(b.Context()) }
	sweep()
	var jobs Lister
	jobs.List(r.View, "a", "", "")
	for name, step := range map[string]func(){
		"plain ping": func() { r.apply(1, r.plan(b, "plain", Report{Plain: true})) },
		"report":     func() { r.apply(1, r.plan(b, "0", report)) },
		"first list": func() { new(Lister).List(r.View, "a", "", "") },
		"list":       func() { jobs.List(r.View, "a", "", "") },
		"sweep":      sweep,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				step()
			}
		})
	}
}
