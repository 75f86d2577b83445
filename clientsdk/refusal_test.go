package clientsdk

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// guard stands in front of the model cluster and refuses requests.
type guard struct {
	cluster *cluster
	code    wire.Code
	left    atomic.Int64 // how many more requests it refuses; the token "new" always passes
	refused atomic.Int64
	log     journal[string]
}

// newGuard replaces the client of b by one whose requests pass a guard.
func newGuard(t *testing.T, b *bench, code wire.Code, tokenFile string) *guard {
	g := &guard{cluster: b.cluster, code: code}
	c := openClient(t, Config{Endpoints: endpoints, Transport: g, TokenFile: tokenFile, Logger: slog.New(slog.NewTextHandler(g, nil))})
	c.clock, c.transport.Clock, b.client = b.client.clock, b.client.clock, c
	return g
}

func (g *guard) Write(line []byte) (int, error) {
	g.log.add(string(line))
	return len(line), nil
}

func (g *guard) RoundTrip(req *http.Request) (*http.Response, error) {
	res := problem(g.code.Status(), g.code).response(req, "n1")
	switch {
	case req.Method != http.MethodHead && req.Header.Get("Authorization") != "Bearer new" && g.left.Add(-1) >= 0:
		g.refused.Add(1)
		if g.code.Retryable() {
			res.Header.Set("Retry-After", "30")
		}
	case req.URL.Path == wire.PathWatch: // a stream that ends at once
		res.StatusCode, res.Body = http.StatusOK, io.NopCloser(strings.NewReader(""))
		res.Header.Set("Content-Type", wire.TypeEvents)
	default:
		return g.cluster.RoundTrip(req)
	}
	return res, nil
}

var refusalCodes = []wire.Code{wire.CodeUnauthenticated, wire.CodeForbidden, wire.CodeRateLimited}

func TestTwoRefusalsCostNoLease(t *testing.T) {
	for _, code := range refusalCodes {
		bubble(t, func(t *testing.T, b *bench) {
			g := newGuard(t, b, code, "")
			l := b.register(t, nil)
			g.left.Store(2)
			for range 60 {
				if pass(time.Second); !l.Valid() {
					t.Fatalf("%s: %v", code, l.currentStatus())
				}
			}
			if log := g.log.all(); len(log) != 1 || !strings.Contains(log[0], string(code)) {
				t.Errorf("%s: log %q", code, log)
			}
		})
		bubble(t, func(t *testing.T, b *bench) {
			g := newGuard(t, b, code, "")
			gateway := crew(t, b, 1, GatewayConfig{})
			g.left.Store(2)
			err := gateway.Beat("d0")
			if pass(testTTL / 2); err != nil || b.lease("d0").seq != 1 || len(g.log.all()) != 1 {
				t.Errorf("gateway, %s: %+v, %v, log %q", code, b.lease("d0"), err, g.log.all())
			}
		})
	}
}

// startReaders starts a lease with an inbox, and a watch. The channels get their errors.
func startReaders(t *testing.T, b *bench) (l *Lease, inbox, watch <-chan error) {
	l = b.register(t, nil)
	_, inbox = b.open(t, l, InboxConfig{Wait: time.Second}, func(context.Context, Received) error { return nil })
	ended := make(chan error, 1)
	go func() {
		_, err := hear(t.Context(), b.client, WatchQuery{}, 1)
		ended <- err
	}()
	pass(5 * time.Second)
	return l, inbox, ended
}

func TestReadersEndOnlyIfTheyAreDeniedAgainAndAgain(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		g := newGuard(t, b, wire.CodeUnauthenticated, "")
		l, inbox, watch := startReaders(t, b)
		for range 50 {
			g.left.Store(maxDenials - 1)
			pass(10 * time.Second)
		}
		if len(inbox)+len(watch) > 0 {
			t.Fatal("a reader ended early")
		}
		g.left.Store(1e6)
		if a, b := <-inbox, <-watch; !IsDenied(a) || !IsDenied(b) || done(l) {
			t.Errorf("inbox: %v, watch: %v, lease: %v", a, b, l.currentStatus())
		}
	})
}

func TestLoopsWaitQuietlyForANewToken(t *testing.T) {
	for code, most := range map[wire.Code]int64{wire.CodeUnauthenticated: 1500, wire.CodeRateLimited: 120} {
		bubble(t, func(t *testing.T, b *bench) {
			file := newFile(t, "old")
			g := newGuard(t, b, code, file)
			l, inbox, watch := startReaders(t, b)
			g.left.Store(1e6)
			pass(10 * time.Minute)
			if n, lines := g.refused.Load(), len(g.log.all()); n > most || lines == 0 || lines > 12 {
				t.Errorf("%s: %d requests and %d lines in ten minutes", code, n, lines)
			}
			rewriteFile(t, file, "new")
			pass(time.Minute)
			if !l.Valid() || len(inbox)+len(watch) > 0 {
				t.Errorf("%s: %v, %d readers ended", code, l.currentStatus(), len(inbox)+len(watch))
			}
		})
	}
}

func TestARefusedCallTakesTheNewTokenAtOnce(t *testing.T) {
	for _, use := range []func(*testing.T, *bench){
		func(t *testing.T, b *bench) { b.post(t, 1) },
		func(t *testing.T, b *bench) { b.register(t, nil) },
	} {
		bubble(t, func(t *testing.T, b *bench) {
			file := newFile(t, "old")
			g := newGuard(t, b, wire.CodeUnauthenticated, file)
			g.left.Store(1e6)
			rewriteFile(t, file, "new")
			if use(t, b); g.refused.Load() != 1 {
				t.Errorf("%d refusals", g.refused.Load())
			}
		})
	}
}

func TestASessionMovesToTheNewToken(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, _ *sessions) {
		file := newFile(t, "old")
		b.client.transport.Credentials = orPanic(loadCredentials(Config{TokenFile: file}))
		l := b.register(t, nil)
		epoch, first := l.Epoch(), b.client.transport.CurrentLink()
		rewriteFile(t, file, "new")
		pass(2 * testTTL)
		if link := b.client.transport.CurrentLink(); link == nil || link == first || !l.Valid() || l.Epoch() != epoch {
			t.Errorf("the session did not move with its lease: %v", l.currentStatus())
		}
	})
}

func TestAForeignIDFailsAloneInItsBatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, endpoints[0])
		var results journal[[]BeatResult]
		g := crew(t, b, 3, GatewayConfig{OnResults: results.add})
		no := problem(403, wire.CodeForbidden)
		b.node("n1", func(n *modelNode) {
			n.script = []answer{no, no, no, {200, wire.Access{Token: &wire.Token{IDs: []string{"d0", "d2*"}}}}}
		})
		for _, id := range []string{"d0", "d1", "d2"} {
			if err := g.Beat(id); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Second)
		if r := results.all()[0]; !r[0].Acknowledged() || !IsDenied(r[1].Err) || !r[2].Acknowledged() || g.Tracked() != 3 {
			t.Errorf("%+v", r)
		}
	})
}
