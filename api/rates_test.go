package api_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestNewRatesApplyToOpenConnectionsAndSessions(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := g.dialSession(showing(g.first))
		epoch, seq := s.register("a"), 0
		byLoop := func() bool {
			seq++
			return g.do("POST", "/v1/leases/a/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":%d}`, epoch, seq), showing(g.first)).StatusCode == 200
		}
		bySession := func() bool {
			seq++
			return s.request(wire.OpHeartbeat, object{"id": "a", "epoch": epoch, "seq": seq})["op"] == wire.OpOK
		}
		byHTTP := func() bool { return g.do("GET", "/v1/alive", "", showing(g.first)).StatusCode == 200 }
		for i, send := range []func() bool{byLoop, bySession, byHTTP} {
			for step, c := range []struct {
				rate float64
				want int // of 10; a full budget lasts for 2 s
			}{{0, 10}, {2, 4}, {2, 0}, {3, 6}, {0, 10}} {
				g.api.SetRates(api.Rates{Requests: c.rate, Renewals: c.rate})
				got := 0
				for range 10 {
					if send() {
						got++
					}
				}
				if got != c.want {
					t.Errorf("transport %d, step %d: %d admitted at the rate %v, want %d", i, step, got, c.rate, c.want)
				}
			}
		}
	})
}

func TestNewLimitOfUnfinishedConnectionsAppliesToAnOpenPort(t *testing.T) {
	for _, c := range []struct{ before, after, closed int }{{-1, 5, 16}, {5, -1, 0}, {5, 0, 0}, {5, 10, 11}} {
		synctest.Test(t, func(t *testing.T) {
			p := serveHTTPS(t, listenOnPipes(), api.Config{Rates: api.Rates{Unfinished: c.before}}, true)
			var flood []*atomic.Bool
			for i := range 21 {
				if i == 20 {
					p.api.SetRates(api.Rates{Unfinished: c.after})
				}
				flood = append(flood, stallConn(t, p.dialPlain(), "\x16"))
			}
			time.Sleep(4 * time.Second)
			checkOldestClosed(t, flood, c.closed)
		})
	}
}
