package loadgen

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func stormConfig(endpoints ...string) StormConfig {
	return StormConfig{
		Target: Target{Endpoints: endpoints}, Leases: 60, Silent: 40, TTL: time.Second, LiveRate: 50, WaitTimeout: 5 * time.Second,
	}
}

func TestStormExpiresOnlySilentLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		phases := map[string]bool{}
		cfg := stormConfig(serve(t, registry), serve(t, registry))
		cfg.Watch = func(p Progress) { phases[p.Phase] = true }
		got, err := RunStorm(t.Context(), cfg)
		if err != nil || got.Failed() != nil {
			t.Fatal(err, got.Failed())
		}
		if got.Expired != 40 || got.Unexpired+got.Early+got.LiveDied+got.Held+got.Errors != 0 || got.Grants != 60 || got.LeasesLeft != 0 {
			t.Errorf("result %+v", got)
		}
		if got.Late.P50 <= 0 || got.Late.Max < got.LateLeast.Max || got.Overdue.P50 < 7 || got.SilenceMS <= 0 || got.Seconds < .5 {
			t.Errorf("times %+v", got)
		}
		if got.LiveBeats == 0 || got.Calm.P50 <= 0 || got.GrantLatency.P50 <= 0 {
			t.Errorf("of the living: %+v", got)
		}
		for _, phase := range []string{PhaseGrant, PhaseSilence, PhaseStorm, PhaseEnd} {
			if !phases[phase] {
				t.Errorf("phases %v, want %s", phases, phase)
			}
		}
		if n := registry.countLiving(); n != 0 {
			t.Errorf("%d leases are left", n)
		}
	})
}

// Otherwise the medians could hide the failure.
func TestStormsEndAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cfg := stormConfig(serve(t, registry))
		cfg.Runs = 3
		cfg.Watch = func(p Progress) {
			if p.Phase == PhaseEnd { // the first storm has ended
				registry.mu.Lock()
				defer registry.mu.Unlock()
				registry.decide = func(*fakeLease, time.Duration) string { return "" }
			}
		}
		cfg.WaitTimeout = 500 * time.Millisecond
		got, err := RunStorm(t.Context(), cfg)
		if err != nil || len(got.Runs) != 2 {
			t.Fatalf("%d runs, %v", len(got.Runs), err)
		}
		if got.Unexpired != 0 || got.Runs[1].Unexpired != 40 || got.Failed() == nil {
			t.Errorf("not expired: %d, in the second run %d; %v", got.Unexpired, got.Runs[1].Unexpired, got.Failed())
		}
	})
}

func TestStormWithAllLeasesSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := stormConfig(serve(t, newFakeRegistry()))
		cfg.Silent = 0
		got, err := RunStorm(t.Context(), cfg)
		if err != nil || got.Failed() != nil || got.Silent != 60 || got.Expired != 60 || got.LiveBeats != 0 {
			t.Errorf("result %+v, %v", got, err)
		}
	})
}

// TestStormReportsBrokenPromises lets the registry mistreat the 11th silent lease, and
// the 51st or the 60th, which live on.
func TestStormReportsBrokenPromises(t *testing.T) {
	for name, test := range map[string]struct {
		decide func(f *fakeRegistry, l *fakeLease, age time.Duration) string
		want   func(*StormResult) bool
		fails  bool
	}{
		"a live one dies": {func(f *fakeRegistry, l *fakeLease, age time.Duration) string {
			if l.hasNumber(50) && f.watched && age > 150*time.Millisecond {
				return "expired"
			}
			return expireAfterTTL(l, age)
		}, func(r *StormResult) bool { return r.LiveDied == 1 && r.Expired == 40 }, true},
		"a live one of a batch dies": {func(f *fakeRegistry, l *fakeLease, age time.Duration) string {
			if l.hasNumber(59) && f.watched && age > 150*time.Millisecond {
				return "expired"
			}
			return expireAfterTTL(l, age/2) // the storm lasts for more than another TTL
		}, func(r *StormResult) bool { return r.LiveDied == 1 && r.LiveLate == 0 && r.Expired == 40 }, true},
		"one dies early": {func(f *fakeRegistry, l *fakeLease, age time.Duration) string {
			if l.hasNumber(10) && l.Seq > 0 && f.watched && age > 250*time.Millisecond {
				return "expired"
			}
			return expireAfterTTL(l, age)
		}, func(r *StormResult) bool { return r.Early == 1 && r.Expired == 40 }, true},
		"one does not expire": {func(_ *fakeRegistry, l *fakeLease, age time.Duration) string {
			if l.hasNumber(10) {
				return ""
			}
			return expireAfterTTL(l, age)
		}, func(r *StormResult) bool { return r.Unexpired == 1 && r.Expired == 39 }, true},
		"all are held": {func(_ *fakeRegistry, l *fakeLease, age time.Duration) string {
			if expireAfterTTL(l, age) != "" {
				return "held"
			}
			return ""
		}, func(r *StormResult) bool { return r.Held == 40 && r.Expired == 0 && r.Unexpired == 0 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				registry := newFakeRegistry()
				registry.decide = func(l *fakeLease, age time.Duration) string { return test.decide(registry, l, age) }
				cfg := stormConfig(serve(t, registry))
				cfg.WaitTimeout = 3 * time.Second
				got, err := RunStorm(t.Context(), cfg)
				if err != nil || !test.want(got) || (got.Failed() != nil) != test.fails {
					t.Errorf("result %+v, %v, %v", got, err, got.Failed())
				}
			})
		})
	}
}

// withoutHeartbeats lets single heartbeats hang, so that only the watch says that their leases have ended.
func withoutHeartbeats(registry *fakeRegistry) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/heartbeat") {
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
			return
		}
		registry.ServeHTTP(w, r)
	})
}

func TestStormExcusesLeasesThatWereNotRenewedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := RunStorm(t.Context(), stormConfig(serve(t, withoutHeartbeats(newFakeRegistry()))))
		if err != nil || got.Failed() != nil || got.LiveLate != 16 || got.Expired != 40 {
			t.Errorf("result %+v, %v, %v", got, err, got.Failed())
		}
	})
}

func TestStormExcusesNoEarlyEndOfALeaseWhoseHeartbeatsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		registry.decide = func(l *fakeLease, age time.Duration) string {
			if l.hasNumber(55) && registry.watched && age > 500*time.Millisecond {
				return "expired"
			}
			return expireAfterTTL(l, age)
		}

		got, err := RunStorm(t.Context(), stormConfig(serve(t, withoutHeartbeats(registry))))
		if err != nil || got.Failed() == nil || got.LiveDied != 1 || got.LiveLate != 15 {
			t.Errorf("result %+v, %v, %v", got, err, got.Failed())
		}
	})
}

func TestStormRenewsWhileItGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := stormConfig(serve(t, slowToGrant(newFakeRegistry())))
		started := time.Now()
		got, err := RunStorm(t.Context(), cfg)
		if err != nil || got.Failed() != nil || got.Expired != 40 || got.ErrorCodes["lease_ended"] != 0 || time.Since(started) < 5*cfg.TTL/2 {
			t.Errorf("result %+v, %v, %v", got, err, got.Failed())
		}
	})
}

// slowToGrant makes the registry refuse every second lease for longer than a TTL.
func slowToGrant(registry *fakeRegistry) *fakeRegistry {
	until := time.Now().Add(1500 * time.Millisecond)
	registry.refuse = func(r *http.Request) *wire.Problem {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "1") && time.Now().Before(until) {
			return wire.NewProblem(wire.CodeOverloaded, "")
		}
		return nil
	}
	return registry
}

func TestStormFailsIfLeasesEndWhileItGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := slowToGrant(newFakeRegistry())
		registry.decide = func(l *fakeLease, _ time.Duration) string {
			if l.hasNumber(10) && l.Seq == 1 {
				return "expired"
			}
			return ""
		}
		if _, err := RunStorm(t.Context(), stormConfig(serve(t, registry))); !errors.Is(err, errTooShort) {
			t.Errorf("got %v", err)
		}
	})
}

func TestStormFailsWithoutAWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		registry.refuse = func(*http.Request) *wire.Problem { return wire.NewProblem(wire.CodeForbidden, "no") }
		if _, err := RunStorm(t.Context(), stormConfig(serve(t, registry))); err == nil || !strings.Contains(err.Error(), "forbidden: no") {
			t.Errorf("got %v", err)
		}
	})
}

func TestStormCanBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, phase := range []string{PhaseGrant, PhaseStorm} {
			ctx, cancel := context.WithCancel(t.Context())
			cfg := stormConfig(serve(t, newFakeRegistry()))
			cfg.TTL = time.Hour
			cfg.Watch = func(p Progress) {
				if p.Phase == phase {
					cancel()
				}
			}
			got, err := RunStorm(ctx, cfg)
			if err != nil || !got.Interrupted || got.Failed() != nil || got.Expired != 0 {
				t.Errorf("%s: result %+v, %v, %v", phase, got, err, got.Failed())
			}
			cancel()
		}
	})
}

func TestStormConfigIsChecked(t *testing.T) {
	for want, change := range map[string]func(*StormConfig){
		"leases -1":    func(c *StormConfig) { c.Leases = -1 },
		"silent 61":    func(c *StormConfig) { c.Silent = 61 },
		"ttl 1ms":      func(c *StormConfig) { c.TTL = time.Millisecond },
		"live rate -1": func(c *StormConfig) { c.LiveRate = -1 },
		"patience -1s": func(c *StormConfig) { c.WaitTimeout = -time.Second },
		"no endpoint":  func(c *StormConfig) { c.Endpoints = nil },
	} {
		cfg := stormConfig("http://x")
		change(&cfg)
		if _, err := RunStorm(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}
