package access

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// newTicketGuard returns a guard, and a valid ticket that follows so many UUIDs.
func newTicketGuard(t testing.TB, follows int) (*Guard, string) {
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	node := backendtest.New(0)
	node.Apply(&registry.SetRules{Level: registry.TicketRules}, &registry.AddTicketKey{Key: registry.TicketKey{ID: "k", NS: "chat", Algorithm: "EdDSA", Public: string(der)}})
	m, err := metrics.New(prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	follow := make([]string, follows)
	for i := range follow {
		follow[i] = fmt.Sprintf("%036d", i)
	}
	text, _ := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
		"aud": "rollcall:chat", "sub": "ann", "exp": time.Now().Add(time.Hour).Unix(), "join": []string{"a", "b", "c"}, "follow": follow,
	}).SignedString(private)
	return NewGuard(Config{Mode: Required}, ratelimit.Rates{}, node, m, slog.Default()), text
}

// holdTickets authenticates n times, and tracks each caller like a session.
func holdTickets(t testing.TB, g *Guard, text string, n int) {
	for range n {
		who, err := g.AuthenticateTicket(t.Context(), Caller{}, string([]byte(text))) // a copy, so that keeping it shows
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(g.TrackStream(who, func(error) {}))
	}
}

func TestTicketIsSmallInMemory(t *testing.T) {
	const n = 100
	g, text := newTicketGuard(t, 300)
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	holdTickets(t, g, text, 1)
	before := heap()
	holdTickets(t, g, text, n)
	each := (heap() - before) / n
	t.Logf("a ticket of %d bytes takes %d", len(text), each)
	if each > 6<<10 {
		t.Errorf("a ticket takes %d bytes, want at most 6 KiB", each)
	}
}

func TestFloodOfInvalidTicketsIsNotChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, valid := newTicketGuard(t, 0)
		proxy, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		send := func(from netip.Addr, text string, times int, want wire.Code) {
			t.Helper()
			for i := range times {
				var got wire.Code
				if _, err := g.AuthenticateTicket(t.Context(), Caller{Address: from}, text); err != nil {
					got = problem.Of(nil, err, problem.Request{}).Code
				}
				if got != want {
					t.Fatalf("ticket %d: got %q, want %q", i, got, want)
				}
			}
		}
		send(proxy, "nonsense", 299, wire.CodeUnauthenticated)
		send(proxy, valid, 2, "") // the address is beyond its own budget
		send(proxy, "nonsense", 1, wire.CodeUnauthenticated)
		send(proxy, "nonsense", 1, wire.CodeRateLimited)
		send(other, valid, 1, "")
		time.Sleep(10 * time.Millisecond)
		send(proxy, valid, 1, "")
	})
}

func BenchmarkAuthenticateTicket(b *testing.B) {
	g, text := newTicketGuard(b, 300)
	for b.Loop() {
		if _, err := g.AuthenticateTicket(b.Context(), Caller{}, text); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkSweep20000Tickets(b *testing.B) {
	g, text := newTicketGuard(b, 0)
	holdTickets(b, g, text, 20_000)
	for b.Loop() {
		g.sweepTokens()
	}
}

func TestSweepChecksTicketsInGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, text := newTicketGuard(t, 1)
		holdTickets(t, g, text, 10)
		if n := len(g.tokenUses.byGroup); n != 1 {
			t.Errorf("tickets that end together make %d groups", n)
		}
		time.Sleep(time.Hour + tokenSweepEvery)
		if synctest.Wait(); len(g.tokenUses.byGroup) != 0 {
			t.Error("expired tickets are still in use")
		}
	})
}
