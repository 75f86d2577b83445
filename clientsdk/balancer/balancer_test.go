package balancer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// visitor is the lease of a ticket in a room that is named like the service.
var visitor = wire.Lease{ID: wire.TicketPrefix("eve") + "tab", Owner: "eve", Address: "eve", Port: 80, State: "alive"}

func TestReadyInstancesTakeTurns(t *testing.T) {
	withBench(t, Config{}, "a b fd00::1", func(_ *testing.T, b *bench) {
		b.update(wire.Lease{ID: "no port", Address: "x"})
		b.update(wire.Lease{ID: "no address", Port: 80})
		b.update(wire.Lease{ID: "socket", Address: "/run/web.sock", Port: 80})
		b.update(wire.Lease{ID: "twin", Address: "a", Port: 80})
		b.update(visitor)
		b.update(lease("held", "held"))
		b.get(3)
		b.wantHits("a:1 b:1 fd00::1:1")
		var clients sync.WaitGroup
		for range 3 {
			clients.Go(func() { b.get(10) })
		}
		clients.Wait()
		b.wantHits("a:10 b:10 fd00::1:10")
		b.update(lease("b", "draining"))
		b.remove("fd00::1")
		b.get(4)
		b.wantHits("a:4")
		b.remove("a")
		b.remove("twin")
		b.get(4)
		b.wantHits("held:4")
	})
}

func TestTheServiceOfAnAgentTakesTurns(t *testing.T) {
	withBench(t, Config{}, "a", func(_ *testing.T, b *bench) {
		child := lease("b", "alive")
		child.Parent = &wire.Parent{ID: "agent:b", Epoch: 1}
		b.update(child)
		b.get(2)
		b.wantHits("a:1 b:1")
	})
}

func TestNoInstanceIsExplained(t *testing.T) {
	withBench(t, Config{}, "", func(t *testing.T, b *bench) {
		check := func(want string) {
			t.Helper()
			body := &trackedBody{Reader: strings.NewReader("x")}
			res, err := b.transport.RoundTrip(b.request(http.MethodPost, "http://web/", body))
			if err == nil {
				res.Body.Close()
			}
			if !errors.Is(err, ErrNoInstance) || !strings.Contains(err.Error(), want) || body.closes.Load() != 1 {
				t.Errorf("error %v, want %q; the body was closed %d times", err, want, body.closes.Load())
			}
		}
		check("no list yet")
		b.list()
		check("the registry cannot be read")
		b.update(lease("a", "alive"))
		b.update(lease("a", "draining"))
		check("(1) drain")
		b.remove("a")
		check("none is registered")
		b.update(visitor)
		check("none is registered")
		b.update(lease("a", "alive"))
		b.view.Close()
		check("the view is closed")
	})
}

func TestRetriesOnlyWhereSafe(t *testing.T) {
	const retried = "good web data"
	for _, c := range []struct {
		fault       int
		method, key string
		stream      bool
		want        string
	}{
		{fault: refuses, method: "POST", want: retried},
		{fault: refuses, method: "POST", stream: true, want: retried},
		{fault: blackHole, method: "POST", stream: true, want: retried},
		{fault: disconnect, method: "GET", want: retried},
		{fault: disconnect, method: "POST", want: "error"},
		{fault: disconnect, method: "PUT", want: "error"},
		{fault: disconnect, method: "POST", key: "Idempotency-Key", want: retried},
		{fault: disconnect, method: "POST", key: "Idempotency-Key", stream: true, want: "error"},
		{fault: hangs, method: "GET", want: retried},
		{fault: hangs, method: "POST", want: "error"},
		{fault: 503, method: "PUT", key: "X-Idempotency-Key", want: retried},
		{fault: 503, method: "POST", want: "503"},
		{fault: 503, method: "GET", stream: true, want: "503"},
		{fault: 500, method: "GET", want: "500"},
		{fault: 429, method: "GET", want: "429"},
	} {
		withBench(t, Config{}, "bad", func(t *testing.T, b *bench) {
			b.update(lease("good", "held")) // so that it comes second
			b.fail("bad", c.fault)
			var bodies []*trackedBody
			getBody := func() (io.ReadCloser, error) {
				bodies = append(bodies, &trackedBody{Reader: strings.NewReader("data")})
				return bodies[len(bodies)-1], nil
			}
			body, _ := getBody()
			req := b.request(c.method, "http://web/", body)
			req.Header.Set(cmp.Or(c.key, "Other"), "1")
			if !c.stream {
				req.GetBody = getBody
			}
			if got := b.do(req); got != c.want || req.URL.Host != "web" || req.Body != body {
				t.Errorf("%+v: got %q; the request has the URL %s", c, got, req.URL)
			}
			synctest.Wait()
			for _, body := range bodies {
				if n := body.closes.Load(); n != 1 {
					t.Errorf("%+v: a body was closed %d times", c, n)
				}
			}
		})
	}
}

func TestTriesAreBoundedAndDistinct(t *testing.T) {
	for hosts, want := range map[string]int{"a b": 2, "a b c d e": 3} {
		withBench(t, Config{BreakAfter: 100}, hosts, func(t *testing.T, b *bench) {
			for host := range strings.FieldsSeq(hosts) {
				b.fail(host, 503)
			}
			for range 20 {
				got := b.do(b.request(http.MethodGet, "http://web/", nil))
				if hits := b.takeHits(); got != "503" || len(hits) != want {
					t.Fatalf("%s after %v", got, hits)
				}
			}
		})
	}
}

func TestBodyThatCannotBeHadAgainEndsTheTries(t *testing.T) {
	withBench(t, Config{}, "a b", func(t *testing.T, b *bench) {
		b.fail("a", 503)
		b.fail("b", 503)
		req := b.request(http.MethodGet, "http://web/", strings.NewReader("data"))
		req.GetBody = func() (io.ReadCloser, error) { return nil, os.ErrNotExist }
		if got := b.do(req); got != "503" || len(b.takeHits()) != 1 {
			t.Errorf("got %s", got)
		}
	})
}

func TestBreakerOpensAndRecovers(t *testing.T) {
	withBench(t, Config{}, "a b c", func(t *testing.T, b *bench) {
		b.fail("a", 503)
		if failed, hits := b.get(30), b.takeHits(); failed > 0 || hits["a"] != 5 {
			t.Fatalf("%d failed; hits %v", failed, hits)
		}
		b.update(lease("b", "alive")) // a new list keeps the breakers
		b.get(10)
		b.wantHits("b:5 c:5")
		time.Sleep(6 * time.Second)
		if failed, hits := b.get(30), b.takeHits(); failed > 0 || hits["a"] != 1 {
			t.Fatalf("%d failed; hits %v", failed, hits)
		}
		b.fail("a", 0)
		time.Sleep(6 * time.Second)
		b.get(30)
		b.wantHits("a:10 b:10 c:10")
	})
}

func TestBreakerEndsWithItsLease(t *testing.T) {
	withBench(t, Config{BreakAfter: 1}, "a b", func(t *testing.T, b *bench) {
		b.fail("a", 500)
		b.get(2)
		b.takeHits()
		b.fail("a", 0)
		b.update(wire.Lease{ID: "a", Address: "a", Port: 80, Epoch: 2})
		b.get(2)
		b.wantHits("a:1 b:1")
		b.remove("a")
		if b.get(1); len(b.transport.pool.members.Load().byAddress) != 1 {
			t.Error("the breaker has outlived its instance")
		}
	})
}

func TestRequestGetsOneTryIfAllBreakersAreOpen(t *testing.T) {
	withBench(t, Config{BreakAfter: 1}, "a b", func(t *testing.T, b *bench) {
		b.fail("a", 503)
		b.fail("b", 503)
		b.get(1)
		b.wantHits("a:1 b:1")
		b.get(4)
		b.wantHits("a:2 b:2")
		b.client.CloseIdleConnections()
		b.fail("a", refuses)
		b.fail("b", 0)
		if failed := b.get(4); failed > 0 {
			t.Errorf("%d failed", failed)
		}
	})
}

func TestCallersFaultsOpenNoBreaker(t *testing.T) {
	withBench(t, Config{BreakAfter: 1}, "a", func(_ *testing.T, b *bench) {
		b.update(lease("spare", "held"))
		b.fail("a", hangs)
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(time.Second, cancel)
		b.do(b.request(http.MethodGet, "http://web/", nil).WithContext(ctx))
		b.wantHits("a:1")
		b.fail("a", 0)

		ctx, cancel = context.WithTimeout(context.Background(), 0)
		defer cancel()
		b.do(b.request(http.MethodGet, "http://web/", nil).WithContext(ctx))
		b.do(b.request(http.MethodPost, "http://web/", iotest.ErrReader(os.ErrClosed)))
		b.do(b.request(http.MethodGet, "ftp://web/", nil))
		synctest.Wait()
		b.takeHits()
		b.get(1)
		b.wantHits("a:1")
	})
}

func TestHangingInstanceIsFoundByCallersTimeout(t *testing.T) {
	withBench(t, Config{BreakAfter: 1}, "a", func(t *testing.T, b *bench) {
		b.update(lease("spare", "held"))
		b.fail("a", hangs)
		b.client.Timeout = time.Second
		if failed := b.get(3); failed != 1 {
			t.Errorf("%d failed", failed)
		}
		b.wantHits("a:1 spare:2")
	})
}

func TestTimeoutIsRecognizable(t *testing.T) {
	withBench(t, Config{}, "a", func(t *testing.T, b *bench) {
		b.fail("a", hangs)
		res, err := b.client.Do(b.request(http.MethodGet, "http://web/", nil))
		if err == nil {
			res.Body.Close()
		}
		if !os.IsTimeout(err) || !strings.Contains(err.Error(), "instance a:80") {
			t.Error(err)
		}
	})
}

func TestOtherHostsAreNotBalanced(t *testing.T) {
	withBench(t, Config{}, "a", func(t *testing.T, b *bench) {
		for url, want := range map[string]string{
			"http://WEB:8080/":             "a WEB:8080",
			"http://web/?to=/next":         "a web",
			"http://web/?to=http://other/": "other other",
			"http://web.example/":          "web.example web.example",
		} {
			if got := b.do(b.request(http.MethodGet, url, nil)); got != want {
				t.Errorf("%s: got %q, want %q", url, got, want)
			}
		}
	})
}

// leaseOf returns a lease for a server on the loopback interface.
func leaseOf(s *httptest.Server) wire.Lease {
	address := s.Listener.Addr().(*net.TCPAddr)
	return wire.Lease{ID: address.String(), Address: address.IP.String(), Port: address.Port}
}

func TestHTTPSVerifiesTheNameOfTheService(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Proto, " ", r.TLS.ServerName)
	}))
	server.EnableHTTP2 = true
	server.StartTLS() // with a certificate for example.com and 127.0.0.1
	defer server.Close()
	r := startRegistry(t)
	r.list(leaseOf(server))
	for _, c := range []struct{ host, serverName, url, want string }{
		{"example.com", "", "https://example.com/", "HTTP/2.0 example.com"},
		{"web", "example.com", "https://web/", "HTTP/2.0 example.com"},
		{"web", "", "https://web/", "error"},
		{"web", "", server.URL, "HTTP/2.0"},
	} {
		base := &http.Transport{Proxy: func(r *http.Request) (*url.URL, error) {
			if r.Host != r.URL.Host {
				t.Error("a request to an instance asked for a proxy")
			}
			return nil, nil
		}}
		base.CloseIdleConnections() // sets up HTTP/2 and the TLS settings, as a first request does
		base.TLSClientConfig = &tls.Config{
			RootCAs:    server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs,
			NextProtos: base.TLSClientConfig.NextProtos, ServerName: c.serverName,
		}
		transport, err := New(r.view, Config{Host: c.host, Transport: base})
		must(t, err)
		b := &bench{t: t, client: &http.Client{Transport: transport}}
		if got := b.do(b.request(http.MethodGet, c.url, nil)); got != c.want || base.TLSClientConfig.ServerName != c.serverName {
			t.Errorf("%+v: got %q", c, got)
		}
		transport.CloseIdleConnections()
	}
}

func TestPostsSurviveAStoppedServer(t *testing.T) {
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	running := httptest.NewServer(echo)
	defer running.Close()
	r := startRegistry(t)
	r.list(wire.Lease{ID: "stopped", Address: "127.0.0.1", Port: 1}, leaseOf(running))
	transport, err := New(r.view, Config{})
	must(t, err)
	defer transport.CloseIdleConnections()
	b := &bench{t: t, client: &http.Client{Transport: transport}}
	for range 4 {
		if got := b.do(b.request(http.MethodPost, "http://web/", &trackedBody{Reader: strings.NewReader("data")})); got != "data" {
			t.Errorf("got %q", got)
		}
	}
}

func TestFollowsARealRegistry(t *testing.T) {
	node := rollcalltest.New(t)
	client, ctx := node.Client(), t.Context()
	view, err := client.View(ctx, clientsdk.Query{Service: "web", Meta: map[string]string{"zone": "eu"}})
	must(t, err)
	transport, err := New(view, Config{})
	must(t, err)
	defer transport.CloseIdleConnections()
	b := &bench{t: t, client: &http.Client{Transport: transport}}
	check := func(want string) {
		t.Helper()
		for range 4 {
			if got := b.do(b.request(http.MethodGet, "http://web/", nil)); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	start := func(id, zone string) *clientsdk.Lease {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, id) }))
		t.Cleanup(server.Close)
		l, err := node.Client().Register(ctx, clientsdk.Registration{
			ID: id, Service: "web", Address: server.Listener.Addr().String(), Meta: map[string]string{"zone": zone},
		})
		must(t, err)
		return l
	}
	awaitChange := func(cause func()) {
		_, changed := view.List()
		cause()
		<-changed
	}

	check("error")
	start("far", "us")
	var old *clientsdk.Lease
	awaitChange(func() { old = start("old", "eu") })
	check("old")
	awaitChange(func() { start("new", "eu") })
	awaitChange(func() { _, err := old.Drain(ctx); must(t, err) })
	check("new")
	node.Disconnect(client)
	for view.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	check("new")
}

func manyLeases(n int) (leases []wire.Lease) {
	for i := range n {
		leases = append(leases, lease(fmt.Sprint("web-", i), "alive"))
	}
	return leases
}

func TestLongListIsNotReloadedForEachEvent(t *testing.T) {
	withBench(t, Config{}, "", func(t *testing.T, b *bench) {
		b.list(manyLeases(500)...)
		first, _ := b.transport.pool.current()
		b.remove("web-0")
		if m, _ := b.transport.pool.current(); m != first {
			t.Error("reloaded at once")
		}
		time.Sleep(5 * reloadPause)
		if m, _ := b.transport.pool.current(); len(m.alive) != 499 {
			t.Errorf("%d instances", len(m.alive))
		}
	})
}

func TestWrongConfigIsRefused(t *testing.T) {
	view := startRegistry(t).view
	for _, config := range []Config{{Host: "web:80"}, {Host: "http://web"}, {Host: "a b"}, {Tries: -1}, {BreakFor: -1}} {
		if _, err := New(view, config); err == nil {
			t.Errorf("%+v was accepted", config)
		}
	}
	for _, view := range []*clientsdk.View{nil, {}} {
		if _, err := New(view, Config{}); err == nil {
			t.Error("a view without a service was accepted")
		}
	}
}

func BenchmarkPool(b *testing.B) {
	r := startRegistry(b)
	r.list(manyLeases(10_000)...)
	p := newPool(r.view, Config{}.withDefaults("web"))
	b.Run("pick", func(b *testing.B) {
		for b.Loop() {
			m, _ := p.current()
			_, report := p.pick(m, nil, true)
			report(nil)
		}
	})
	b.Run("reload", func(b *testing.B) {
		for b.Loop() {
			p.load(p.members.Load().byAddress)
		}
	})
}
