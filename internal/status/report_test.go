package status

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// report returns the report of a range, in minutes since dawn. It checks that the times of each thing add up.
func (w *world) report(from, to int64) *wire.AvailabilityReport {
	w.Helper()
	report, err := w.snapshot().Report(&ReportQuery{NS: w.ns, Since: dawn + from*minute, Until: dawn + to*minute})
	if err != nil {
		w.Fatal(err)
	}

	for _, t := range report.Things {
		got := t.ObservedMS + t.SilencedMS + t.UnknownMS + t.ExcusedMS
		if want := int64(report.Until - report.Since); got != want {
			w.Errorf("the times of %+v: got a sum of %d, want %d", t, got, want)
		}
	}
	return report
}

// briefReport returns things as "service web 90% outages=1 down=2", with times in minutes and without zeros.
func briefReport(report *wire.AvailabilityReport) string {
	var lines []string
	for _, t := range report.Things {
		line := t.Kind + " " + t.Name
		if t.Percent != nil {
			line += fmt.Sprintf(" %v%%", *t.Percent)
		}

		add := func(name string, n int64) {
			if n != 0 {
				line += fmt.Sprintf(" %s=%d", name, n)
			}
		}
		add("outages", int64(t.Outages))
		add("down", t.DownMS/minute)
		add("longest", t.LongestMS/minute)
		add("silenced", t.SilencedMS/minute)
		add("unknown", t.UnknownMS/minute)
		add("excused", t.ExcusedMS/minute)
		lines = append(lines, line)
	}
	return strings.Join(lines, ", ")
}

func TestReportOfARange(t *testing.T) {
	const twoOutages = "serve a web; 10m; fail a; 10m; serve a web; 50m; fail a; 5m; serve a web; 25m"

	for _, c := range []struct {
		name, script string
		from, to     int64
		want         string
	}{
		{"outages", twoOutages, 0, 100, "service web 85% outages=2 down=15 longest=10"},
		{"the edges cut outages", twoOutages, 18, 73, "service web 90.909% outages=2 down=5 longest=3"},
		{"an outage that touches an edge", twoOutages, 20, 70, "service web 100%"},
		{"a range within an outage", twoOutages, 12, 14, "service web 0% outages=1 down=2 longest=2"},
		{"the future", "serve a web; 10m; fail a; 10m", 0, 1000, "service web 50% outages=1 down=10 longest=10"},
		{"a silenced outage", "serve a web; 10m; silence web; 1m; fail a; 10m; serve a web; 19m", 0, 40, "service web 100% silenced=10"},
		{"an outage that outlasts its silence", "serve a web; silence web; 50m; fail a; 5m; 25m", 0, 80, "service web 71.428% outages=1 down=20 longest=20 silenced=10"},
		{"a silence during an outage", "serve a web; 10m; fail a; 5m; silence web; 5m", 0, 20, "service web 50% outages=1 down=10 longest=10"},
		{"before it existed", "30m; serve a web; 10m", 0, 40, "service web 100% unknown=30"},
		{"a range before it existed", "30m; serve a web; 10m", 0, 30, ""},
		{"a retired service", "serve a web; 10m; fail a; 10m; dismiss; 20m", 0, 40, "service web 50% outages=1 down=10 longest=10 excused=20"},
		{"a range after its retirement", "serve a web; 10m; fail a; 10m; dismiss; 20m", 25, 40, ""},
		{"a minimum of 0", "rest web; serve a web; 10m", 0, 10, "service web excused=10"},
		{"a dead machine", "boot db1; 10m; expire agent:db1; 10m", 0, 20, "machine db1 50% outages=1 down=10 longest=10"},
		{"a machine that has stopped", "boot db1; 10m; leave agent:db1; 10m", 0, 20, "machine db1 100% excused=10"},
		{"a declared instance", "serve a web; expect instance a; 10m; fail a; 10m", 0, 20, "service web 50% outages=1 down=10 longest=10"},
		{"a pinged instance is no job", "beat a web; 10m; fail a; 10m", 0, 20, "service web 50% outages=1 down=10 longest=10"},
		{"other kinds", "device door; work lone; lock a h1; 1m; fail lone; kill a h1; 5m", 0, 6, ""},
		{
			"the worst first", "serve a api; serve b web; boot db1; ping backup; rest idle; serve c idle; 5m; fail b; 5m", 0, 10,
			"service web 50% outages=1 down=5 longest=5, service api 100%, machine db1 100%, job backup 100%, service idle excused=10",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.play(c.script)
			if got := briefReport(w.report(c.from, c.to)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestReportKnowsAServiceThatOnlyIncidentsRemember(t *testing.T) {
	w := newWorld(t)
	w.play("100m")
	w.store(w.ns, 100, 2, dawn+20*minute, 20*minute) // down from 20 to 30, and from 40 to 50

	for _, c := range []struct {
		from, to int64
		want     string
	}{
		{0, 20, ""},
		{0, 45, "service web 40% outages=2 down=15 longest=10 unknown=20"},
		{32, 38, "service web 100%"},
		{55, 100, ""},
	} {
		if got := briefReport(w.report(c.from, c.to)); got != c.want {
			t.Errorf("from %d to %d: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

func TestReportTellsAWatchedServiceFromOneThatRuns(t *testing.T) {
	w := newWorld(t)
	w.play("work a shop:watched; serve b web; 10m")

	watched := map[string]bool{}
	for _, row := range w.report(0, 10).Things {
		watched[row.Name] = row.Watched
	}
	if got, want := fmt.Sprint(watched), "map[shop:true web:false]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReportCountsNothingBeforeThe90Days(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; 2400h") // 100 days

	got := w.report(0, 100*day/minute).Things[0]
	if got.UnknownMS != 10*day || got.ObservedMS != 90*day {
		t.Errorf("got %+v, want 10 unknown days and 90 observed ones", got)
	}
}

func TestOnlyAThingWithoutDowntimeHas100Percent(t *testing.T) {
	for downMS, want := range map[int64]float64{0: 100, 1: 99.999, 90 * day / 1000: 99.9, 90*day/1000 + 1: 99.899, 90 * day: 0} {
		if got := *percentOf(downMS, 90*day); got != want {
			t.Errorf("down for %d ms: got %v, want %v", downMS, got, want)
		}
	}
}

// timetable says for each step of a script whether a thing was down.
type timetable struct {
	start, crash string
	down         []bool
}

// figures counts some steps, one by one.
func (m *timetable) figures(from, to int) (outages, down, longest int) {
	run := 0
	for _, isDown := range m.down[from:to] {
		if !isDown {
			run = 0
			continue
		}

		down++
		run++
		longest = max(longest, run)
		if run == 1 {
			outages++
		}
	}
	return outages, down, longest
}

func TestReportAgreesWithATimetable(t *testing.T) {
	const steps, stepMinutes = 30, 45 // longer than a return takes to be steady

	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t)
		things := map[string]*timetable{
			"web":    {start: "serve a web", crash: "fail a"},
			"api":    {start: "serve b api", crash: "fail b"},
			"db1":    {start: "boot db1", crash: "fail agent:db1"},
			"backup": {start: "ping backup", crash: "fail backup"},
		}

		for step := range steps {
			for _, name := range []string{"web", "api", "db1", "backup"} {
				m := things[name]
				wasDown := step > 0 && m.down[step-1]
				isDown := step > 0 && rng.IntN(3) == 0

				switch {
				case isDown && !wasDown:
					w.play(m.crash)
				case !isDown && (wasDown || step == 0):
					w.play(m.start)
				}
				m.down = append(m.down, isDown)
			}
			w.play(fmt.Sprint(stepMinutes, "m"))
		}

		for range 20 {
			from := rng.IntN(steps)
			to := from + 1 + rng.IntN(steps-from)

			report := w.report(int64(from)*stepMinutes, int64(to)*stepMinutes)
			if len(report.Things) != len(things) {
				t.Fatalf("seed %d, steps %d to %d: got %q, want %d things", seed, from, to, briefReport(report), len(things))
			}

			for _, row := range report.Things {
				const stepMS = stepMinutes * minute
				got := fmt.Sprint(row.Outages, row.DownMS/stepMS, row.LongestMS/stepMS, row.ObservedMS/stepMS)

				outages, down, longest := things[row.Name].figures(from, to)
				if want := fmt.Sprint(outages, down, longest, to-from); got != want {
					t.Fatalf("seed %d, steps %d to %d, %s: got %s, want %s", seed, from, to, row.Name, got, want)
				}
			}
		}
	}
}

func TestReportAgreesWithTheFiguresOfAService(t *testing.T) {
	w := newWorld(t)
	w.play("5m; serve a web; 10m; fail a; 10m; dismiss; 20m; serve a web; 10m; silence web; 1m; leave a; 10m; serve a web; 90m; fail a; 7m")

	for from := int64(0); from < 160; from += 7 {
		s := w.snapshot()
		_, want, _ := s.Availability(w.ns, "web", s.Window(dawn+from*minute, w.Wall))

		got := w.report(from, 1000).Things[0]
		if got.DownMS != want.DownMS || got.ObservedMS != want.ObservedMS || got.ExcusedMS != want.ExcusedMS {
			t.Errorf("since minute %d: got %+v, want the times of %+v", from, got, want.ServiceHealth)
		}
	}
}

// grantServices registers the services s0, s1 and so on.
func (w *world) grantServices(ns string, count int) {
	grants := make([]registry.Command, count)
	for i := range grants {
		name := fmt.Sprint("s", i)
		grants[i] = &registry.Grant{NS: ns, ID: name, TTL: ttl, Spec: lease.Spec{Service: name}}
	}
	w.apply(grants...)
}

func TestReportRefusesTooManyThings(t *testing.T) {
	w := newWorld(t)
	w.grantServices(w.ns, wire.MaxReportThings)
	w.apply(w.command("boot", "db1", "", ""))

	q := ReportQuery{NS: w.ns, Since: dawn, Until: dawn + day}
	if _, err := w.snapshot().Report(&q); !errors.Is(err, ErrTooManyThings) {
		t.Errorf("got %v, want %v", err, ErrTooManyThings)
	}

	q.Kinds = []string{thing.Service}
	if _, err := w.snapshot().Report(&q); err != nil {
		t.Errorf("only the services: got %v, want a report", err)
	}
}

// storeOutages writes ended incidents that take turns among the services of grantServices.
func (w *world) storeOutages(ns string, firstID, count, services int) {
	c := new(registry.WriteIncidents)
	for i := range count {
		id, name := firstID+i, fmt.Sprint("s", i%services)
		since := wire.Time(dawn + int64(i)*minute)
		end := since + minute/2

		value, _ := json.Marshal(&incident.Incident{
			ID: uint64(id), NS: ns, Subject: wire.Subject{Kind: wire.SubjectService, Name: name}, Service: name, Since: since, EndedAt: end,
			Outcome: wire.OutcomeRecovered, Ended: incident.Step(id), Outage: incident.Outage{Since: since, EndedAt: end, Outcome: wire.OutcomeRecovered},
		})
		c.Records = append(c.Records, tables.Record{Key: tables.Key{Table: tables.History, Name: strconv.Itoa(id)}, Value: string(value)})
	}
	w.apply(c)
}

// BenchmarkReport spreads the things and the incidents over four namespaces. A fifth of the things are jobs.
func BenchmarkReport(b *testing.B) {
	namespaces := []string{"a", "b", "c", "d"}

	for _, size := range []struct{ things, incidents int }{{60, 200}, {60, ledger.MaxHistory}, {10_000, 0}, {10_000, ledger.MaxHistory}} {
		b.Run(fmt.Sprintf("things=%d/incidents=%d", size.things, size.incidents), func(b *testing.B) {
			w := newWorld(b)
			jobs := size.things / 5 / len(namespaces)
			services := 4 * jobs

			for _, w.ns = range namespaces {
				w.grantServices(w.ns, services)
				for i := range jobs {
					w.apply(w.command("ping", fmt.Sprint("j", i), "", ""))
				}
			}
			w.play("1m; 1m; 100h")
			for i, ns := range namespaces {
				w.storeOutages(ns, 100+i*ledger.MaxHistoryPerNS, size.incidents/len(namespaces), services)
			}

			s := w.snapshot()
			b.ReportAllocs()
			for b.Loop() {
				report, err := s.Report(&ReportQuery{Caller: anybody{}, Since: dawn, Until: w.Wall})
				if err != nil || len(report.Things) != size.things {
					b.Fatalf("got %v, want a report of %d things", err, size.things)
				}
			}
		})
	}
}
