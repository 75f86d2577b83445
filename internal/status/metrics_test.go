package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/internal/telemetry"
)

// scrape returns samples such as "service_alive default web 1".
func scrape(t *testing.T, collectors ...prometheus.Collector) (lines []string) {
	metrics := prometheus.NewPedanticRegistry()
	metrics.MustRegister(collectors...)
	families, err := metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		for _, m := range f.GetMetric() {
			line := strings.TrimPrefix(f.GetName(), "rollcall_")
			for _, l := range m.GetLabel() {
				line += " " + l.GetValue()
			}
			lines = append(lines, fmt.Sprint(line, " ", m.GetGauge().GetValue()+m.GetCounter().GetValue()))
		}
	}
	return lines
}

func TestMetricsAgreeWithTheList(t *testing.T) {
	for _, c := range []struct {
		script              string
		alive, down, failed int // of the service pg
	}{
		{"serve a pg; ping backup pg", 1, 0, 0},
		{"serve a pg; ping backup pg; 1m; fail a; 1m", 0, 1, 1},
		{"serve a pg; ping backup pg; silence pg; 1m; fail a; 1m", 0, 0, 1},
		{"serve a pg; ping backup pg; 1m; fail backup; 1m", 1, 0, 0},
		{"serve a pg; ping backup pg; 1m; fail backup; pause backup", 1, 0, 0},
		{"serve a pg; ping backup pg; 1m; leave a; fail backup; 1s", 0, 0, 0},
		{"serve a pg; ping backup pg; 1m; leave a; fail backup; 1m", 0, 1, 0},
		{"serve a pg; work w pg; 1m; fail a; 1m", 1, 1, 1},
		{"serve a pg; serve b pg; 1m; fail a; 1m", 1, 0, 1},
		{"serve a pg; ping backup pg; expect instance a; 1m; fail a; 1m", 0, 1, 1},
		{"serve a pg; serve b pg; expect instance a; 1m; fail a; 1m", 1, 0, 1},
		{"beat a pg; 1m; fail a; 1m", 0, 1, 1},
		{"beat a pg; beat b pg; 1m; expire a; 1m", 1, 0, 0},
		{"serve a pg; lock x h1; lock x h2; 1s; evict x h1; 1s", 1, 0, 0},
		{"serve a pg; boot db1; device door; expect instance door; lock a/b h1; 1m; expire agent:db1; expire door; kill a/b h1; 1m", 1, 0, 0},
	} {
		t.Run(c.script, func(t *testing.T) {
			w := status.NewWorld(t)
			running := telemetry.NewServices(w.Running(), 10)
			for step := range strings.SplitSeq(c.script, ";") {
				w.Play(step)
				scrape(t, running)
			}

			for services, failed := range map[*telemetry.Services]int{running: c.failed, telemetry.NewServices(w.Restarted(), 10): 0} {
				got := scrape(t, services)
				for name, value := range map[string]int{"alive": c.alive, "down": c.down, "failed_total": failed} {
					if line := fmt.Sprintf("service_%s default pg %d", name, value); !slices.Contains(got, line) {
						t.Errorf("%s: %q lacks %q", c.script, got, line)
					}
				}
			}

			want := []string{"trouble_unlisted 0"}
			for _, one := range w.InTrouble() {
				want = append(want, fmt.Sprintf("trouble %s %s %s %s %t %s 1", one.Kind, one.Name, one.NS, one.Severity, one.Silenced, one.State))
				if one.Kind == thing.Service && (one.State == thing.Down && !one.Silenced) != (c.down == 1) {
					t.Errorf("%s: the list has %+v", c.script, one)
				}
			}
			slices.Sort(want)
			if got := scrape(t, telemetry.Trouble{Status: w.Running(), Limit: 10, NameAll: true}); !slices.Equal(got, want) {
				t.Errorf("%s: the metrics have %q, and the list has %q", c.script, got, want)
			}
		})
	}
}

func TestTheGravestTroubleHasSeries(t *testing.T) {
	w := status.NewWorld(t)
	w.Play("serve a web; serve b pg; serve c pg; 1m; fail a; fail b; 1m")

	for limit, want := range map[int][]string{-1: nil, 1: {"trouble service web default critical false down 1", "trouble_unlisted 1"}} {
		if got := scrape(t, telemetry.Trouble{Status: w.Running(), Limit: limit}); !slices.Equal(got, want) {
			t.Errorf("with a limit of %d: %q, want %q", limit, got, want)
		}
	}
}

func TestTroubleNamesNoIDOrOwnerByDefault(t *testing.T) {
	w := status.NewWorld(t)
	w.Play("serve a web; device valve; expect instance valve; ping x; ping y; 1s; fail a; fail valve; fail x; fail y; 1m")

	want := []string{
		"trouble device  default critical false offline 1", "trouble job  default critical false failed 2",
		"trouble service web default critical false down 1", "trouble_unlisted 0",
	}
	if got := scrape(t, telemetry.Trouble{Status: w.Running(), Limit: 3}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyServicesHaveSeries(t *testing.T) {
	for script, want := range map[string]string{
		"ping backup cron; 1m; fail backup; 1m":                "",
		"boot db1; 1m; expire agent:db1; 1m":                   "",
		"device till tills; expect instance till; expire till": "",
		"tab t1 ann; join m1 lobby t1":                         "",
		"work hub; join m1 lobby hub":                          "", // a child may be the member of a room
		"work hub; join m1 lobby hub; work m2 lobby":           "lobby 2",
		"beat a web; ping backup web":                          "web 1",
		"expect service web; 1m":                               "web 0",
	} {
		w := status.NewWorld(t)
		w.Play(script)

		got := ""
		for _, line := range scrape(t, telemetry.NewServices(w.Running(), 10)) {
			if rest, found := strings.CutPrefix(line, "service_alive default "); found {
				got += rest
			}
		}
		if got != want {
			t.Errorf("%s: got the series %q, want %q", script, got, want)
		}
	}
}
