package loadgen

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func soakConfig(endpoints ...string) SoakConfig {
	return SoakConfig{
		Target: Target{Endpoints: endpoints}, Leases: 20, Rate: 200, TTL: time.Second, Duration: 4 * time.Second,
		Flappers: 3, Watchers: 2, Mail: 10, Lists: 20, Every: 50 * time.Millisecond,
	}
}

func TestSoakOfAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cfg := soakConfig(serve(t, registry), serve(t, registry))
		got, err := RunSoak(t.Context(), cfg)
		if err != nil || got.Failed() != nil {
			t.Fatal(err, got.Failed())
		}
		if got.Renewals < 400 || got.RenewalsPerS < 100 || got.Latency.P50 <= 0 || got.Flaps == 0 || got.Events == 0 || got.Lists == 0 {
			t.Errorf("result %+v", got)
		}
		if got.Sent != 50 || got.Delivered != 50 || got.Errors != 0 || got.LeasesLeft != 0 {
			t.Errorf("result %+v", got)
		}
		if len(got.Nodes) != 2 || len(got.Nodes[0].Figures) != 1 || got.Nodes[1].Figures[0].Last != 100 || got.Samples < 10 {
			t.Errorf("nodes %+v", got.Nodes)
		}
	})
}

// TestSoakReportsBrokenPromises lets the registry mistreat the first lease, or the
// flappers.
func TestSoakReportsBrokenPromises(t *testing.T) {
	flapper := func(l *fakeLease) bool { return strings.Contains(l.ID, "flap-") }
	for name, test := range map[string]struct {
		harm func(f *fakeRegistry)
		want func(*SoakResult) bool
	}{
		"a live one dies": {func(f *fakeRegistry) {
			f.decide = func(l *fakeLease, age time.Duration) string {
				if l.hasNumber(0) && l.Seq == 2 {
					return "expired"
				}
				return expireAfterTTL(l, age)
			}
		}, func(r *SoakResult) bool { return r.LiveDied == 1 }},
		"flappers die early": {func(f *fakeRegistry) {
			f.decide = func(l *fakeLease, age time.Duration) string {
				if flapper(l) && age > 100*time.Millisecond {
					return "expired"
				}
				return expireAfterTTL(l, age)
			}
		}, func(r *SoakResult) bool { return r.FlappedEarly > 0 }},
		"a renewal is lost": {func(f *fakeRegistry) {
			f.page = func(_ int, p *wire.AlivePage) {
				if len(p.Alive) > 0 && p.Alive[0].Seq > 0 {
					p.Alive[0].Seq--
				}
			}
		}, func(r *SoakResult) bool { return r.RenewalsLost == 1 }},
		"a list is not whole": {func(f *fakeRegistry) {
			f.page = func(n int, p *wire.AlivePage) {
				if n == 5 {
					p.Count--
				}
			}
		}, func(r *SoakResult) bool { return r.ListsWrong == 1 }},
		"mail is lost": {func(f *fakeRegistry) {
			f.mail.harm = func(page *wire.MessagesPage) {
				if len(page.Messages) > 0 {
					page.Messages[0].Body = []byte(`"x"`)
				}
			}
		}, func(r *SoakResult) bool { return r.Altered > 0 }},
		"goroutines leak": {func(f *fakeRegistry) {
			f.figures = func(n int) string {
				return fmt.Sprintf("process_start_time_seconds 1\ngo_goroutines %d\n", 10*n)
			}
		}, func(r *SoakResult) bool { return r.Nodes[0].Figures[0].Exceeded }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				registry := newFakeRegistry()
				test.harm(registry)
				cfg := soakConfig(serve(t, registry))
				cfg.Duration = 2 * time.Second
				got, err := RunSoak(t.Context(), cfg)
				if err != nil || !test.want(got) || got.Failed() == nil {
					t.Errorf("result %+v, %v", got, err)
				}
			})
		})
	}
}

func TestSoakWithRenewalsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		registry.refuse = func(r *http.Request) *wire.Problem {
			if r.URL.Path == wire.PathMetrics {
				return wire.NewProblem(wire.CodeForbidden, "")
			}
			return nil
		}
		cfg := soakConfig(serve(t, registry))
		cfg.Flappers, cfg.Watchers, cfg.Mail, cfg.Lists, cfg.Duration = -1, -1, -1, -1, time.Second
		got, err := RunSoak(t.Context(), cfg)
		if err != nil || got.Flaps+got.Events+got.Sent+got.Lists != 0 {
			t.Errorf("result %+v, %v", got, err)
		}
		if failed := fmt.Sprint(got.Failed()); !strings.Contains(failed, "could not be evaluated: goroutines") || !strings.Contains(failed, "at the end") {
			t.Errorf("failed: %v", failed)
		}
		if n := got.Nodes[0]; n.Missing != got.Samples || n.Missing == 0 || len(n.Figures) != 0 {
			t.Errorf("nodes %+v of %d samples", got.Nodes, got.Samples)
		}
	})
}

func TestSoakCanBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		registry := newFakeRegistry()
		cfg := soakConfig(serve(t, registry))
		cfg.Duration = time.Hour
		cfg.Watch = func(p Progress) {
			if p.Phase == PhaseSoak && p.Done > 0 {
				cancel()
			}
		}
		got, err := RunSoak(ctx, cfg)
		if err != nil || !got.Interrupted || got.Failed() != nil || got.Renewals == 0 {
			t.Errorf("result %+v, %v, %v", got, err, got.Failed())
		}
	})
}

func TestSoakConfigIsChecked(t *testing.T) {
	for want, change := range map[string]func(*SoakConfig){
		"duration 149ms":  func(c *SoakConfig) { c.Duration = 149 * time.Millisecond },
		"duration -1s":    func(c *SoakConfig) { c.Duration = -time.Second },
		"leases -1":       func(c *SoakConfig) { c.Leases = -1 },
		"rate 59":         func(c *SoakConfig) { c.Rate = 59 },
		"ttl 1ms":         func(c *SoakConfig) { c.TTL = time.Millisecond },
		"flappers 10001":  func(c *SoakConfig) { c.Flappers = 10_001 },
		"watchers 10001":  func(c *SoakConfig) { c.Watchers = 10_001 },
		"mail 10001":      func(c *SoakConfig) { c.Mail = 10_001 },
		"lists 10001":     func(c *SoakConfig) { c.Lists = 10_001 },
		"every 1ns":       func(c *SoakConfig) { c.Every = 1 },
		"file growth -1":  func(c *SoakConfig) { c.Files = -1 },
		"growth -1":       func(c *SoakConfig) { c.Growth = -1 },
		"no endpoint":     func(c *SoakConfig) { c.Endpoints = nil },
		"every -1s: want": func(c *SoakConfig) { c.Every = -time.Second },
	} {
		cfg := soakConfig("http://x")
		change(&cfg)
		if _, err := RunSoak(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

// makeSamples returns samples of a number of goroutines. A value of 0 stands for a
// sample that could not be read. From the index restart on, the samples are of another
// process.
func makeSamples(restart int, values ...float64) (out []sample) {
	for i, v := range values {
		s := sample{values: map[string]float64{metricGoroutines: v, metricStart: 1}}
		if i >= restart {
			s.values[metricStart] = 2
		}
		if v == 0 {
			s = sample{err: errNoMetric}
		}
		out = append(out, s)
	}
	return out
}

func TestGrowingFiguresAreReported(t *testing.T) {
	for name, test := range map[string]struct {
		samples []sample
		want    string
	}{
		"flat":                        {makeSamples(9, 100, 110, 105, 500, 500, 500, 120, 90, 110), "105 110 false"},
		"grown by more than allowed":  {makeSamples(9, 100, 110, 105, 0, 0, 0, 160, 190, 155), "105 160 true"},
		"by more than the slack only": {makeSamples(9, 1000, 1000, 1000, 0, 0, 0, 1060, 1060, 1060), "1000 1060 false"},
		"by more than the bound only": {makeSamples(9, 10, 10, 10, 0, 0, 0, 60, 60, 60), "10 60 false"},
		"missing":                     {makeSamples(9, 0, 110, 0, 0, 0, 0, 0, 0, 90), "110 90 false"},
		"restarted":                   {makeSamples(4, 100, 110, 105, 100, 10, 10, 900, 900, 900), "105 900 false"},
	} {
		t.Run(name, func(t *testing.T) {
			n := evaluateNode("x", test.samples, growthBounds{flat: 0.3})
			f := n.Figures[0]
			if got := fmt.Sprintf("%.0f %.0f %v", f.First, f.Last, f.Exceeded); len(n.Figures) != 1 || got != test.want {
				t.Errorf("got %s, %+v, want %s", got, n, test.want)
			}
		})
	}
}

func TestFilesAreEvaluatedOnRequest(t *testing.T) {
	samples := makeSamples(9, 1, 1, 1, 1, 1, 1)
	for i := range samples {
		samples[i].values[metricLog], samples[i].values[metricImage] = 16<<20, float64(1+i)*(2<<20)
	}
	for name, test := range map[string]struct {
		bound float64
		want  string
	}{
		"not asked":        {0, "<nil>"},
		"by less than so":  {4, "<nil>"},
		"by more than so":  {0.5, "n2: state_bytes grew by 400 %"},
		"told in any case": {1e9, "<nil>"},
	} {
		n := evaluateNode("n2", samples, growthBounds{flat: 0.3, files: test.bound})
		if got := fmt.Sprint(n.findFailure(false)); got != test.want || len(n.Figures) != 3 || n.Figures[2].Flat != (test.bound > 0) {
			t.Errorf("%s: got %s, %+v, want %s", name, got, n.Figures, test.want)
		}
	}
}

func TestVerdictNamesEveryFailure(t *testing.T) {
	r := SoakResult{Renewals: 1, LiveDied: 2, Nodes: []SoakNode{evaluateNode("n2", makeSamples(9, 1, 1, 1, 1, 100, 0), growthBounds{flat: 0.3})}}
	r.setVerdict()
	want := []string{"2 leases that were renewed died", "n2: did not respond at the end", "n2: goroutines grew by 9900 %"}
	if r.Passed || !slices.Equal(r.Failures, want) {
		t.Errorf("got %v %q, want %q", r.Passed, r.Failures, want)
	}
	r = SoakResult{Renewals: 1}
	if r.setVerdict(); !r.Passed || r.Failures == nil {
		t.Errorf("got %v %q", r.Passed, r.Failures)
	}
}

func TestFiguresThatCannotBeEvaluated(t *testing.T) {
	for name, samples := range map[string][]sample{
		"none": nil, "two": makeSamples(9, 1, 2), "no first": makeSamples(9, 0, 0, 1, 2, 3, 4), "no last": makeSamples(9, 1, 2, 3, 4, 0, 0),
	} {
		if n := evaluateNode("x", samples, growthBounds{flat: 0.3}); len(n.Figures) != 0 || !slices.Contains(n.Unevaluated, "goroutines") || n.findFailure(false) == nil {
			t.Errorf("%s: got %+v", name, n)
		}
	}
}

func TestDeadAndRestartedNodesAreReported(t *testing.T) {
	for name, test := range map[string]struct {
		samples []sample
		want    string
	}{
		"well":           {makeSamples(9, 1, 1, 1, 1, 1, 1), "<nil>"},
		"missing once":   {makeSamples(9, 1, 1, 1, 1, 0, 1), "<nil>"},
		"dead":           {makeSamples(9, 1, 1, 1, 1, 1, 0), "n2: did not respond at the end"},
		"restarted":      {makeSamples(3, 1, 1, 1, 1, 1, 1), "n2: was restarted 1 times"},
		"not evaluated":  {makeSamples(9, 0, 0, 1, 1, 1, 1), "n2: could not be evaluated: goroutines"},
		"grown too much": {makeSamples(9, 1, 1, 1, 1, 100, 100), "n2: goroutines grew by 9900 %"},
	} {
		n := evaluateNode("n2", test.samples, growthBounds{flat: 0.3})
		if got := fmt.Sprint(n.findFailure(false)); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
	n := evaluateNode("n2", makeSamples(9, 1), growthBounds{flat: 0.3})
	if err := n.findFailure(true); err != nil {
		t.Errorf("ended early: %v", err)
	}
}
