package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// playWithMinimums is play with two more steps: "min N" declares the service web, and "min none" deletes that.
func (w *world) playWithMinimums(script string, failover bool) {
	web := wire.Subject{Kind: wire.SubjectService, Name: "web"}

	for step := range strings.SplitSeq(script, "; ") {
		x := wire.Expectation{Subject: web, CreatedAt: wire.Time(w.Wall)}
		if _, err := fmt.Sscanf(step, "min %d", &x.Min); err == nil {
			w.apply(ledger.Declare(w.ns, []wire.Expectation{x}, nil))
			step = "0s"
		} else if step == "min none" {
			w.apply(ledger.Declare(w.ns, nil, []wire.Subject{web}))
			step = "0s"
		}

		w.play(step)
		if failover {
			w.elect(0)
		}
	}
}

func TestEveryRangeHasTheSameOutages(t *testing.T) {
	for name, c := range map[string]struct{ script, outages, times, state string }{
		"a dismissed check is one outage": {
			"serve a web; 1m; critical a; 4m; dismiss; 5m; serve a web; 10m", "1-10", "9 of 20", "up since 10",
		},
		"and is down since its failure": {
			"serve a web; 1m; critical a; 4m; dismiss; 5m", "1-", "9 of 10", "down since 1",
		},
		"a dismissed crash is retired, and no stop": {
			"serve a web; 1m; fail a; 4m; dismiss; 5m", "1-5", "4 of 5, 5 excused", "down since 1",
		},
		"until it runs again": {
			"serve a web; 1m; fail a; 4m; dismiss; 5m; serve a web; 10m", "1-5", "4 of 15, 5 excused", "up since 10",
		},
		"a dismissed stop stays a stop": {
			"serve a web; 1m; leave a; 4m; dismiss; 5m", "1-5", "4 of 5, 5 excused", "stopped since 1",
		},
		"a declared service is not retired": {
			"serve a web; min 1; 1m; fail a; 4m; dismiss; 5m", "1-", "9 of 10", "down since 1",
		},
		"until its expectation is deleted": {
			"serve a web; min 1; 1m; fail a; 4m; dismiss; 2m; min none; 3m", "1-7", "6 of 7, 3 excused", "down since 1",
		},
		"a dismissed shortage keeps its beginning": {
			"serve a web; serve b web; min 2; 1m; fail a; 4m; dismiss; 5m", "1-", "9 of 10", "degraded since 1",
		},
		"a dismissal after the return does not lengthen the outage": {
			"serve a web; 60s; fail a; 100s; serve a web; 25s; dismiss; 55s", "1-2", "1 of 4", "up since 3",
		},

		"a start is no outage":      {"start a web; 20s; serve a web; 40s", "", "0 of 1", "up since 0"},
		"nor is a brief restart":    {"serve a web; 1m; fail a; 20s; serve a web; 100s", "", "0 of 3", "up since 1"},
		"nor is a lost spare":       {"serve a web; serve b web; 1m; fail a; 4m", "", "0 of 5", "degraded since 1"},
		"nor the time between runs": {"batch a web; 1m; leave a; 4m", "", "0 of 5", "stopped since 1"},
		"a fleet counts from its declaration": {
			"device a web; device b web; 1m; min 2; 5m; fail a; 4m; device a web; 1m", "6-10", "4 of 10", "up since 10",
		},
		"a short run ends a stop": {"work a web; 1m; leave a; 4m; batch a web; leave a; 5m", "1-5", "4 of 10", "stopped since 5"},
		"a deleted expectation retires a stopped worker": {
			"work a web; 1m; leave a; 2m; min 1; 2m; min none; 5m", "1-5", "4 of 5, 5 excused", "stopped since 1",
		},
		"nor an empty room":           {"work hub; join a web hub; 1m; leave a; 4m", "", "0 of 5", "stopped since 1"},
		"the stop of a worker is one": {"work a web; 1m; leave a; 4m; work a web; 5m", "1-5", "4 of 10", "up since 5"},
		"a clean stop is one":         {"serve a web; 1m; leave a; 4m; serve a web; 5m", "1-5", "4 of 10", "up since 5"},
		"a silenced outage is listed": {"serve a web; silence web; 1m; fail a; 4m", "1-", "0 of 1", "down since 1"},
		"it ends before it is steady": {"serve a web; 1m; fail a; 4m; serve a web; 20s", "1-5", "4 of 5", "recovering since 5"},

		"a minimum of 0 counts neither way": {
			"serve a web; 2m; min 0; 1m; leave a; 4m; serve a web; min 1; 3m", "", "0 of 5, 5 excused", "up since 7",
		},
		"even after a crash": {
			"serve a web; 1m; fail a; 2m; min 0; 4m", "1-3", "2 of 3, 4 excused", "down since 1",
		},
	} {
		for _, failover := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", failover), func(t *testing.T) {
				w := newWorld(t)
				w.playWithMinimums(c.script, failover)
				w.wantHistory("service web", minute, strings.TrimSpace(c.outages+" ? -0"))

				s, days := w.snapshot(), w.history("service web")
				a, row, _ := s.Availability(w.ns, "web", s.Window(dawn, w.Wall))
				if a.OutageCount != days.Count || row.DownMS != days.TotalMS {
					t.Errorf("got %d outages of %d ms, want %d of %d ms as in 90 days", a.OutageCount, row.DownMS, days.Count, days.TotalMS)
				}

				times := fmt.Sprintf("%d of %d", row.DownMS/minute, row.ObservedMS/minute)
				if row.ExcusedMS > 0 {
					times += fmt.Sprintf(", %d excused", row.ExcusedMS/minute)
				}
				if times != c.times {
					t.Errorf("got %q minutes, want %q", times, c.times)
				}

				web := s.Service(w.ns, "web")
				if state := fmt.Sprintf("%s since %d", web.State, (web.Since-dawn)/minute); state != c.state {
					t.Errorf("got %q, want %q", state, c.state)
				}
			})
		}
	}
}

func TestBatchWorkThatFinishesTogetherHasNoOutage(t *testing.T) {
	w := newWorld(t)
	w.play("batch a web; batch b web; batch c web; 1m")
	w.apply(w.command("leave", "a", "", ""), w.command("leave", "b", "", ""), w.command("leave", "c", "", ""))
	w.play("1s; 4m")

	if got := w.history("service web"); got.Count != 0 {
		t.Errorf("got the outages %+v, want none", got.Outages)
	}
}

func TestDismissedOutagesOfOtherKinds(t *testing.T) {
	for _, c := range []struct{ script, about, want string }{
		{"boot db1; 1m; expire agent:db1; 2m; dismiss; 5m", "machine DB1", "1-3"},
		{"boot db1; expect machine db1; 1m; expire agent:db1; 2m; dismiss; 5m; boot db1; 1m", "machine DB1", "1-8"},
		{"device door; expect instance door; 1m; expire door; 2m; dismiss; 5m; device door; 1m", "device door", "1-8"},
		{"serve a web; expect instance a; 1m; fail a; 2m; dismiss; 5m; serve b web; 1m", "service web", "1-8"},
		{"beat a web; 1m; fail a; 2m", "instance a", "1-"},
		{"ping backup; 1m; fail backup; 2m; dismiss; 5m", "job backup", "1-"},
		{"ping backup; 1m; fail backup; 2m; dismiss; 5m; pause backup; 5m", "job backup", "1-8"},
		{"ping backup; 1m; fail backup; 2m; dismiss; 5m; retire backup; 5m", "job backup", "1-8"},
		{"lock a h1; expect lock a; 1m; kill a h1; 2m; dismiss; 5m; lock a h2; 1m", "lock a", "1-8"},
	} {
		t.Run(c.script, func(t *testing.T) {
			w := newWorld(t)
			w.play(c.script)
			w.wantHistory(c.about, minute, c.want+" ? -0")
		})
	}
}

func TestADismissalDoesNotMoveTheSinceOfAMachine(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; expect machine db1; 1m; expire agent:db1; 4m; dismiss; 5m")

	got, _ := w.snapshot().namespace(w.ns).find(key{thing.Machine, "db1"})
	if got.Since != dawn+minute || got.Severity != "" {
		t.Errorf("got %+v, want it out of trouble, and gone since the first minute", got)
	}
}

func TestARecoveryNamesItsCauseBeforeTheWindow(t *testing.T) {
	for trouble, want := range map[string]string{
		"fail a":                 wire.IncidentDied,
		"critical a":             wire.IncidentCritical,
		"critical a; 1m; fail a": wire.IncidentDied,
		"leave a":                wire.IncidentMissing,
		"hold a":                 wire.RecoveredFromHold,
	} {
		w := newWorld(t)
		w.play("serve a web; 1m; " + trouble + "; 10m; serve a web; 2m")

		s := w.snapshot()
		_, row, _ := s.Availability(w.ns, "web", s.Window(w.Wall-5*minute, w.Wall))
		if row.RecoveredFrom != want || row.Deaths != 0 {
			t.Errorf("%s: got %q with %d deaths, want %q with none", trouble, row.RecoveredFrom, row.Deaths, want)
		}
	}
}

// One row costs the same among any number of other services' incidents.
func BenchmarkRowAmongAllIncidents(b *testing.B) {
	for _, others := range []int{0, ledger.MaxHistoryPerNS - 1} {
		b.Run(fmt.Sprint(others), func(b *testing.B) {
			w := newWorld(b)
			w.play("100h; serve a api; 1m; fail a; 2m; serve a api; 10m")
			w.store(w.ns, 100, others, dawn, minute)

			s := w.snapshot()
			svc, _ := s.contentsOf(w.ns).services.find("api")
			window := s.Window(dawn, w.Wall)
			for b.Loop() {
				s.row(w.ns, svc, window)
			}
		})
	}
}
