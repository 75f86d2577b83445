package access

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"sync"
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
	"github.com/rollcall/rollcall/registry/policy"
)

// newTicketGuard returns a guard, and a valid ticket that follows so many UUIDs.
func newTicketGuard(t testing.TB, follows int) (*Guard, string) {
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	node := backendtest.New(0)
	node.Apply(&registry.AddTicketKey{Key: policy.TicketKey{ID: "k", NS: "chat", Algorithm: "EdDSA", Public: string(der)}})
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
	return NewGuard(Config{Mode: Required}, ratelimit.Rates{}, node, m, slog.New(slog.DiscardHandler)), text
}

// holdTickets authenticates n times, and tracks each caller like a session.
func holdTickets(t testing.TB, g *Guard, text string, n int) {
	for range n {
		who, err := g.AuthenticateTicket(t.Context(), Caller{}, string([]byte(text))) // a copy, so that keeping it shows
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(g.TrackStream(who, func(error) {}, nil))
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
		session, _ := g.AuthenticateTicket(t.Context(), Caller{Address: proxy}, valid)
		var flood sync.WaitGroup
		for range 1000 {
			flood.Go(func() { _ = codeOf(t, g, proxy, "nonsense") })
		}
		synctest.Wait()
		if got := codeOf(t, g, proxy, valid); got != wire.CodeRateLimited {
			t.Errorf("a ticket from the flood's address got %q", got)
		}
		if got := codeOf(t, g, proxy.Next(), valid); got != "" {
			t.Errorf("a ticket from another address got %q", got)
		}
		if err := g.RefreshTicket(t.Context(), session, valid); err != nil {
			t.Errorf("a session at the flood's address cannot refresh its ticket: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
		if got := codeOf(t, g, proxy, valid); got != "" {
			t.Errorf("after the flood a ticket got %q", got)
		}
		flood.Wait()
	})
}

func TestLoopingClientsDoNotShutOutTheirAddress(t *testing.T) {
	_, stranger, _ := ed25519.GenerateKey(nil)
	sign := func(life time.Duration) string {
		text, _ := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"aud": "rollcall:chat", "sub": "eve", "exp": time.Now().Add(life).Unix()}).SignedString(stranger)
		return text
	}
	for name, c := range map[string]struct {
		clients int
		ticket  func() string
	}{
		"expired":     {2000, func() string { return sign(-time.Second) }},
		"another key": {400, func() string { return sign(time.Hour) }},
		"nonsense":    {400, func() string { return "nonsense" }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, valid := newTicketGuard(t, 0)
				bad := c.ticket()
				var clients sync.WaitGroup
				for range c.clients {
					clients.Go(func() {
						for range 4 {
							if got := codeOf(t, g, proxy, bad); got != wire.CodeUnauthenticated {
								t.Errorf("the bad ticket got %q", got)
							}
							time.Sleep(time.Millisecond)
						}
					})
				}
				for range 100 {
					began := time.Now()
					if got := codeOf(t, g, proxy, valid); got != "" || time.Since(began) > 0 {
						t.Errorf("the valid ticket got %q after %v", got, time.Since(began))
					}
					time.Sleep(50 * time.Millisecond)
				}
				clients.Wait()
			})
		})
	}
}

var proxy = netip.MustParseAddr("192.0.2.1")

// codeOf returns the code with which a ticket is refused, or "".
func codeOf(t *testing.T, g *Guard, from netip.Addr, text string) wire.Code {
	if _, err := g.AuthenticateTicket(t.Context(), Caller{Address: from}, text); err != nil {
		return problem.Of(nil, err, problem.Request{}).Code
	}
	return ""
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
