package inventory

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// scrape returns samples such as "service_alive default web 1".
func (w *world) scrape(collectors ...prometheus.Collector) (lines []string) {
	metrics := prometheus.NewPedanticRegistry()
	metrics.MustRegister(collectors...)
	families, err := metrics.Gather()
	if err != nil {
		w.Fatal(err)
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

func (w *world) startServices(ctx context.Context) *telemetry.Services {
	services := telemetry.NewServices(w.View, w.incidents.Snapshot, 10)
	go services.Run(ctx)
	synctest.Wait()
	return services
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
		{"ping backup pg", 1, 0, 0},
		{"ping backup pg; 1m; fail backup; 1m", 0, 1, 1},
		{"ping backup pg; 1m; expire backup; 1m", 0, 1, 0},
		{"serve a pg; boot db1; device door; expect instance door; lock a/b h1; 1m; expire agent:db1; expire door; kill a/b h1; 1m", 1, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			running := w.startServices(t.Context())
			w.Applied = func(out *registry.Outcome) { running.Observe(out.Events, true) }
			w.play(c.script)

			for services, failed := range map[*telemetry.Services]int{running: c.failed, w.startServices(t.Context()): 0} {
				got := w.scrape(services)
				for name, value := range map[string]int{"alive": c.alive, "down": c.down, "failed_total": failed} {
					if line := fmt.Sprintf("service_%s default pg %d", name, value); !slices.Contains(got, line) {
						t.Errorf("%s: %q lacks %q", c.script, got, line)
					}
				}
			}

			want := []string{"trouble_unlisted 0"}
			for _, one := range w.list(Query{Limit: 100, Trouble: true}) {
				want = append(want, fmt.Sprintf("trouble %s %s %s %s %t %s 1", one.Kind, one.Name, one.NS, one.Severity, one.Silenced, one.State))
				if one.Kind == thing.Service && (one.State == thing.Down && !one.Silenced) != (c.down == 1) {
					t.Errorf("%s: the list has %+v", c.script, one)
				}
			}
			slices.Sort(want)
			if got := w.scrape(telemetry.Trouble{View: w.View, Incidents: w.incidents.Snapshot, Limit: 10, NameAll: true}); !slices.Equal(got, want) {
				t.Errorf("%s: the metrics have %q, and the list has %q", c.script, got, want)
			}
		})
	}
}

func TestTheGravestTroubleHasSeries(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; serve b pg; serve c pg; 1m; fail a; fail b; 1m")

	for limit, want := range map[int][]string{-1: nil, 1: {"trouble service web default critical false down 1", "trouble_unlisted 1"}} {
		if got := w.scrape(telemetry.Trouble{View: w.View, Incidents: w.incidents.Snapshot, Limit: limit}); !slices.Equal(got, want) {
			t.Errorf("with a limit of %d: %q, want %q", limit, got, want)
		}
	}
}

func TestTroubleNamesNoIDOrOwnerByDefault(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; device valve; expect instance valve; ping x; ping y; 1s; fail a; fail valve; fail x; fail y; 1m")

	want := []string{
		"trouble device  default critical false offline 1", "trouble job  default critical false failed 2",
		"trouble service web default critical false down 1", "trouble_unlisted 0",
	}
	if got := w.scrape(telemetry.Trouble{View: w.View, Incidents: w.incidents.Snapshot, Limit: 3}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestServiceOfDevicesCountsThoseOnline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.apply(&registry.Grant{NS: catalog.RecordNS(w.ns), ID: "anchor", TTL: ttl, Spec: lease.Spec{Service: registry.AnchoredService}})
		w.play("device till tills; expect instance till; 1m; expire till; 1m")
		services := w.startServices(t.Context())
		w.play("device till tills; 1m")

		got := w.scrape(services)
		if !slices.Contains(got, "service_alive default tills 1") || strings.Contains(fmt.Sprint(got), registry.AnchoredService) {
			t.Errorf("got %q", got)
		}
	})
}
