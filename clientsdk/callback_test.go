package clientsdk

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// A callback can call runtime.Goexit, as t.Fatal does. That ends only this call and is
// logged.

func TestCallbacksMayEndTheirGoroutine(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		log := new(syncBuffer)
		b.logTo(slog.New(slog.NewTextHandler(log, nil)))
		var states, losses, qualities, health atomic.Int64
		exit := func(n *atomic.Int64) { n.Add(1); runtime.Goexit() }
		l := b.register(t, func(r *Registration) {
			r.OnState = func(Status) { exit(&states) }
			r.OnLost = func(*LostError) { exit(&losses) }
			r.OnQuality = func(Quality) { exit(&qualities) }
			r.Health = func(context.Context) error {
				if health.Load() < 2 {
					exit(&health)
				}
				return nil
			}
		})
		for range 3 {
			b.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseExpired) })
			pass(testTTL)
		}
		b.all(func(n *modelNode) { n.down = true })
		pass(time.Minute)
		b.all(func(n *modelNode) { n.down = false })
		pass(testTTL)
		if !l.Valid() || states.Load() < 8 || losses.Load() != 4 || qualities.Load() == 0 {
			t.Errorf("valid %v, %d states, %d losses, %d qualities", l.Valid(), states.Load(), losses.Load(), qualities.Load())
		}
		for _, name := range []string{"OnState", "OnLost", "OnQuality", "Health"} {
			if !strings.Contains(log.String(), "ended its goroutine with runtime.Goexit, as t.Fatal does\" callback="+name) {
				t.Errorf("%s: not logged", name)
			}
		}
	})
}

func TestAnInboxOutlivesItsHandlersGoroutine(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		b.post(t, 3)
		b.with(func(c *cluster) { c.mail["web-1"].gap = &wire.Gap{From: 1, To: 1, Cause: "expired"} })
		reasons := new(journal[string])
		config := InboxConfig{OnGap: func(wire.Gap) { runtime.Goexit() }}
		stop, ended := b.open(t, l, config, func(_ context.Context, m Received) error {
			if m.Offset == 1 && m.Attempts == 0 {
				runtime.Goexit()
			}
			reasons.add(m.Reason)
			return nil
		})
		pass(time.Minute)
		b.wantStates(t, map[string]int{"acked": 3})
		if got := reasons.all(); len(got) != 3 || !strings.Contains(got[2], "runtime.Goexit") {
			t.Errorf("given back for %q", got)
		}
		stop()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestAGatewayOutlivesOnResults(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var calls atomic.Int64
		g := crew(t, b, 1, GatewayConfig{Workers: 1, OnResults: func([]BeatResult) { calls.Add(1); runtime.Goexit() }})
		for range 3 {
			_ = g.Beat("d0")
			pass(time.Second)
		}
		if calls.Load() != 3 {
			t.Errorf("%d calls for 3 beats", calls.Load())
		}
	})
}

func TestALeaseOutlivesItsTransportsGoroutine(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		var exits atomic.Int64
		b.seen = func(*http.Request) {
			if exits.Add(1) <= 3*maxTries {
				runtime.Goexit()
			}
		}
		if l := b.register(t, nil); !l.Valid() {
			t.Errorf("%+v", l.currentStatus())
		}
	})
}

// When t.Fatal or a panic ends the loop over a watch, the connection of the watch is
// closed.
func TestAWatchIsClosedWithItsCallersGoroutine(t *testing.T) {
	for _, leave := range []func(){runtime.Goexit, func() { panic("in the loop") }} {
		synctest.Test(t, func(t *testing.T) {
			closed := make(chan struct{})
			c, err := New(Config{Endpoints: endpoints, Transport: streams(func(w http.ResponseWriter, r *http.Request) {
				emitSnapshot(w, 7, false, "a")
				<-r.Context().Done()
				close(closed)
			})})
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				defer func() { _ = recover() }()
				for _, err := range c.Watch(t.Context(), WatchQuery{}) {
					if err != nil {
						t.Error(err)
					}
					leave()
				}
			}()
			<-closed
			_ = c.Close()
		})
	}
}
