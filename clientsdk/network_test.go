package clientsdk

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// These tests use real connections on loopback, and no virtual time, but for one.

// nobody listens there: a port that was free a moment ago may be another test's.
const nobody = "127.0.0.1:1"

func serve(t *testing.T, h http.HandlerFunc) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s
}

func dialReal(t *testing.T, config Config) *Client {
	t.Helper()
	c, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestTokenAndTypesAreSent(t *testing.T) {
	s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		for name, want := range map[string]string{
			"Authorization": "Bearer rc_secret", "Content-Type": wire.TypeJSON, "Accept": wire.TypeJSON,
			transport.HeaderKey: "k", transport.HeaderIfNone: "*",
		} {
			if got := r.Header.Get(name); got != want {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
		}
		fmt.Fprint(w, `{"id":"a","epoch":7,"ttl_ms":1000,"something_new":1}`)
	})
	c := dialReal(t, Config{Endpoints: []string{s.URL + "/"}, Token: "rc_secret"})
	grant, err := c.Grant(t.Context(), "a", wire.Registration{}, GrantOptions{Key: "k", Exclusive: true})
	if err != nil || grant.Epoch != 7 {
		t.Errorf("%+v, %v", grant, err)
	}
}

// TestConnectionsAreUsedAgain runs in virtual time, because http.Transport closes a
// connection if its goroutine is 50 ms late.
func TestConnectionsAreUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		way := make(chan net.Conn)
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "y") {
				w.Header().Set("Content-Type", wire.TypeProblem)
				w.WriteHeader(404)
				fmt.Fprint(w, `{"code":"lease_not_found"}`+strings.Repeat(" ", 20_000))
				return
			}
			fmt.Fprint(w, `{}`+strings.Repeat(" ", 20_000))
		})}
		go func() { _ = s.Serve(&listener{t.Context(), way}) }()
		t.Cleanup(func() { _ = s.Close() })
		c := dialReal(t, Config{Endpoints: []string{"localhost"}})
		opened := 0
		c.transport.Dial = func(context.Context, string, string) (net.Conn, error) {
			opened++
			near, far := net.Pipe()
			way <- far
			return near, nil
		}
		for range 50 {
			_, _ = c.Lease(t.Context(), "x")
			if _, err := c.Lease(t.Context(), "y"); !transport.IsNotFound(err) {
				t.Fatal(err)
			}
		}
		if opened != 1 {
			t.Errorf("%d connections for 100 requests, one after the other", opened)
		}
	})
}

func TestAnswersAreBounded(t *testing.T) {
	s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		chunk := []byte(strings.Repeat("x", 1<<16))
		for r.Context().Err() == nil {
			if _, err := w.Write(chunk); err != nil {
				return
			}
		}
	})
	c := dialReal(t, Config{Endpoints: []string{s.URL}, MaxAnswer: 1 << 20, Retry: Retry{Tries: 1}})
	if raw, _, err := c.Do(t.Context(), "GET", "/v1/alive", nil, nil, nil); !errors.Is(err, transport.ErrTooLarge) || len(raw) > 1<<20+1 {
		t.Errorf("%d bytes, %v", len(raw), err)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	var elsewhere atomic.Int64
	other := serve(t, func(http.ResponseWriter, *http.Request) { elsewhere.Add(1) })
	s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
	})
	c := dialReal(t, Config{Endpoints: []string{s.URL}, Token: "rc_secret"})
	_, err := c.readCluster(t.Context())
	if status, ok := errors.AsType[*transport.StatusError](err); !ok || status.Status != 307 || elsewhere.Load() != 0 {
		t.Errorf("%v, %d requests elsewhere", err, elsewhere.Load())
	}
}

func TestTryHasItsTime(t *testing.T) {
	s := serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	c := dialReal(t, Config{Endpoints: []string{s.URL}, RequestTimeout: 20 * time.Millisecond, Retry: Retry{Base: time.Millisecond}})
	_, err := c.readCluster(t.Context())
	if !transport.IsUnreachable(err) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if q := c.meter.quality(); q.Samples != 3 || q.Consecutive != 3 || q.Level != Warning {
		t.Errorf("after three silent tries: %+v", q)
	}
}

func TestCertificatesOfTheNodes(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, `{}`) }))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	path := filepath.Join(t.TempDir(), "ca.pem")
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := os.WriteFile(path, block, 0o600); err != nil {
		t.Fatal(err)
	}
	trusting := dialReal(t, Config{Endpoints: []string{strings.TrimPrefix(s.URL, "https://")}, CACert: path})
	if _, err := trusting.readCluster(t.Context()); err != nil {
		t.Errorf("with the authority, and no scheme: %v", err)
	}
	wary := dialReal(t, Config{Endpoints: []string{s.URL}})
	if _, err := wary.Register(t.Context(), Registration{ID: "a"}); !transport.IsUntrusted(err) {
		t.Errorf("without it, register must not try for ever: %v", err)
	}
}

func TestRefusedConnectionHadNoEffect(t *testing.T) {
	c := dialReal(t, Config{Endpoints: []string{nobody}, Retry: Retry{Tries: 1}})
	// CreateToken warns if its request may have taken effect.
	if _, err := c.CreateToken(t.Context(), wire.NewToken{}); !transport.IsUnreachable(err) || strings.Contains(err.Error(), "may have been created") || !IsRetryable(err) {
		t.Errorf("got %v", err)
	}
}

func TestSessionOverTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/base/v1/session" || r.Header.Get("Authorization") != "Bearer rc_secret" {
			t.Errorf("asked %s with %v", r.URL, r.Header)
		}
		up := websocket.Upgrader{Subprotocols: []string{wire.SessionJSON}}
		ws, err := up.Upgrade(w, r, nil)
		if err != nil {
			return
		}
		defer ws.Close()
		for {
			var h frameHead
			if err := ws.ReadJSON(&h); err != nil {
				return
			}
			_ = ws.WriteJSON(map[string]any{"op": wire.OpOK, "rid": h.RID, "id": h.To, "offset": 1})
		}
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	path := filepath.Join(t.TempDir(), "ca.pem")
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := os.WriteFile(path, block, 0o600); err != nil {
		t.Fatal(err)
	}
	c := dialReal(t, Config{
		Endpoints: []string{s.URL + "/base"}, Token: "rc_secret", CACert: path, Session: true,
		DialTimeout: time.Minute, RequestTimeout: 2 * time.Minute, // else a slow handshake makes the requests go over HTTP
	})
	for range 100 {
		if sent, err := c.Send(t.Context(), "a", Message{Body: strings.Repeat("x", 10_000)}); err != nil || sent.ID != "a" {
			t.Fatalf("%+v, %v", sent, err)
		}
	}
	if c.transport.CurrentLink() == nil {
		t.Error("there is no session")
	}
	if _, err := New(Config{CACert: "nowhere", Transport: http.DefaultTransport, Session: true}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without its authorities: %v", err)
	}
}

// Watches and inboxes wait on their own connections, so that a heartbeat always gets one.
func TestRequestsThatWaitTakeNoConnectionFromOthers(t *testing.T) {
	const most = 2
	waiting := make(chan struct{})
	s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != wire.PathWatch && !r.URL.Query().Has(transport.ParamWait) && !r.URL.Query().Has(transport.ParamMinRevision) {
			fmt.Fprint(w, `{"id":"a","epoch":7,"ttl_ms":1000}`)
			return
		}
		waiting <- struct{}{}
		<-r.Context().Done()
	})
	c := dialReal(t, Config{Endpoints: []string{s.URL}, MaxConns: most, RequestTimeout: time.Minute})
	for range most + 1 {
		c.spawn(func() { _, _ = hear(c.base, c, WatchQuery{}, 1) })
		c.spawn(func() { _, _ = c.messages(c.base, "a", call.MessagesQuery{Wait: time.Minute}) })
		c.spawn(func() { _, _ = c.Alive(c.base, Query{}, AtLeast(1<<40)) })
	}
	for range 3 * (most + 1) {
		<-waiting
	}
	if renewed, err := c.heartbeat(t.Context(), "a", wire.Heartbeat{Epoch: 7, Seq: 1}); err != nil || renewed.Epoch != 7 {
		t.Errorf("%+v, %v", renewed, err)
	}
}

// Several holders come and go, and compete for a lock over a network that fails at random.
// At most one of them takes its lease for valid, and when all have left, the lock is free.
func TestHoldersContendOverABadNetwork(t *testing.T) {
	for seed := range seeds(16) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			chance := rand.New(rand.NewPCG(seed, 0))
			if seed%2 == 0 {
				bubble(t, func(t *testing.T, b *bench) { contend(t, b, nil, chance) })
				return
			}
			inSession(t, func(t *testing.T, b *bench, s *sessions) { contend(t, b, s, chance) })
		})
	}
}

// contend uses sessions if s is not nil.
func contend(t *testing.T, b *bench, s *sessions, chance *rand.Rand) {
	ttl := []time.Duration{time.Second, 3 * time.Second, testTTL, 24 * time.Hour}[chance.IntN(4)]
	part := min(ttl, testTTL)
	some := func(d time.Duration) time.Duration { return time.Duration(chance.Int64N(int64(d))) }
	faults := []func() modelNode{
		func() modelNode { return modelNode{} },
		func() modelNode { return modelNode{} },
		func() modelNode { return modelNode{down: true} },
		func() modelNode { return modelNode{silent: true} },
		func() modelNode { return modelNode{noLeader: true} },
		func() modelNode { return modelNode{lose: 1 + chance.IntN(3)} },
		func() modelNode { return modelNode{delay: some(part / 2), lag: some(part / 2)} },
		func() modelNode { return modelNode{delay: some(2 * part)} },
	}
	type holder struct {
		client *Client
		lease  *Lease
		stop   context.CancelFunc
	}
	holders := make([]*holder, 3)
	held := 0
	for range 200 {
		name := []string{"n1", "n2", "n3"}[chance.IntN(3)]
		b.node(name, func(n *modelNode) { *n = faults[chance.IntN(len(faults))]() })
		if s != nil {
			s.with(func() { s.deaf, s.lag = chance.IntN(8) == 0, time.Duration(chance.Int64N(2))*some(part/2) })
			if l := s.last(); l != nil && chance.IntN(4) == 0 {
				_ = l.ws.NetConn().Close()
			}
		}
		i := chance.IntN(len(holders))
		switch h := holders[i]; {
		case h == nil:
			c := b.dial(t, endpoints...)
			if s != nil {
				s.join(t, c)
			}
			reg := Registration{ID: "lock", TTL: ttl, Exclusive: true, Reclaim: chance.IntN(2) == 0}
			l := c.Start(t.Context(), reg)
			holders[i] = &holder{c, l, func() { l.cancel(context.Canceled) }}
		case chance.IntN(8) == 0:
			ctx, cancel := context.WithTimeout(t.Context(), some(part))
			_, _ = h.lease.Leave(ctx)
			cancel()
			holders[i] = nil
		case ttl < time.Hour && chance.IntN(16) == 0:
			h.stop()
			holders[i] = nil
		}
		for range 8 {
			pass(some(part / 4))
			valid := 0
			for _, h := range holders {
				if h == nil {
					continue
				}
				if epoch, ok := h.lease.Fence(); ok {
					valid++
					if lease := b.lease("lock"); !lease.live || lease.epoch != epoch {
						t.Fatalf("a holder believes in epoch %d, the cluster in %d (live %v)", epoch, lease.epoch, lease.live)
					}
				}
			}
			if valid > 1 {
				t.Fatalf("%d hold the lock", valid)
			}
			held += valid
		}
	}
	if held == 0 {
		t.Error("nobody ever held the lock")
	}
	b.all(func(n *modelNode) { *n = modelNode{} })
	if s != nil {
		s.with(func() { s.deaf, s.lag = false, 0 })
	}
	for _, h := range holders {
		if h != nil {
			_, _ = h.lease.Leave(t.Context())
		}
	}
	pass(time.Minute)
	if lease := b.lease("lock"); lease.live {
		t.Errorf("epoch %d lives on after everybody has left, %v before its end", lease.epoch, time.Until(lease.deadline))
	}
}

// seeds returns n, or a quarter of it unless tests run at full length.
func seeds(n uint64) uint64 {
	if !testenv.Full() {
		return n / 4
	}
	return n
}
