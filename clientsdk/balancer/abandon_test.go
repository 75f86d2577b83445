package balancer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// sendToHanging sends req to the only instance, a, which hangs. It calls change 10 s later, and
// returns the result and the time that the request took.
func (b *bench) sendToHanging(req *http.Request, change func()) (string, time.Duration) {
	b.fail("a", hangs)
	began := time.Now()
	result := make(chan string)
	go func() { result <- b.do(req) }()

	time.Sleep(10*time.Second + checkInterval/2)
	change()
	return <-result, time.Since(began).Truncate(time.Second)
}

func (b *bench) replaceAWithB() {
	b.update(lease("b", "alive"))
	b.remove("a")
}

func TestOnlyRepeatableRequestsLeaveADeadInstance(t *testing.T) {
	for _, c := range []struct {
		name, method, key string
		body              io.Reader
		want              string
		wantTime          time.Duration
	}{
		{"GET", http.MethodGet, "", nil, "b web", 10 * time.Second},
		{"POST with a key", http.MethodPost, "7", strings.NewReader("order"), "b web order", 10 * time.Second},
		{"POST", http.MethodPost, "", strings.NewReader("order"), "error", 30 * time.Second},
		{"stream with a key", http.MethodPost, "7", &trackedBody{Reader: strings.NewReader("order")}, "error", 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			withBench(t, Config{}, "a", func(t *testing.T, b *bench) {
				req := b.request(c.method, "http://web/", c.body)
				if c.key != "" {
					req.Header.Set("Idempotency-Key", c.key)
				}

				got, took := b.sendToHanging(req, b.replaceAWithB)
				if got != c.want || took != c.wantTime {
					t.Errorf("got %q after %v, want %q after %v", got, took, c.want, c.wantTime)
				}
			})
		})
	}
}

func TestRequestMovesOnlyFromAnEndedLeaseToAReadyInstance(t *testing.T) {
	for _, c := range []struct {
		name     string
		tries    int
		change   func(*bench)
		wantTime time.Duration
	}{
		{"the instance drains", 3, func(b *bench) { b.list(lease("a", "draining"), lease("b", "alive")) }, 30 * time.Second},
		{"the instance is held", 3, func(b *bench) { b.list(lease("a", "held"), lease("b", "alive")) }, 30 * time.Second},
		{"no other instance", 3, func(b *bench) { b.remove("a") }, 30 * time.Second},
		{"the other one drains", 3, func(b *bench) { b.update(lease("b", "draining")); b.remove("a") }, 30 * time.Second},
		{"no try is left", 1, (*bench).replaceAWithB, 30 * time.Second},
		{"the view is closed", 3, func(b *bench) { b.update(lease("b", "alive")); b.view.Close() }, 30 * time.Second},
		{"only its address is back", 3, func(b *bench) { b.update(wire.Lease{ID: "a", Address: "a", Port: 80, Epoch: 2}) }, 30 * time.Second},
		{"another one comes later", 3, func(b *bench) {
			b.remove("a")
			time.Sleep(5 * time.Second)
			b.update(lease("b", "alive"))
		}, 15 * time.Second},
		{"the machine has restarted", 3, func(b *bench) {
			b.list(wire.Lease{ID: "a", Address: "a", Port: 80, Epoch: 2, State: "alive"}, lease("b", "alive"))
		}, 10 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			withBench(t, Config{Tries: c.tries}, "a", func(t *testing.T, b *bench) {
				req := b.request(http.MethodGet, "http://web/", nil)

				if _, took := b.sendToHanging(req, func() { c.change(b) }); took != c.wantTime {
					t.Errorf("the request took %v, want %v", took, c.wantTime)
				}
			})
		})
	}
}

func TestAbandonedRequestPassesAnOpenBreaker(t *testing.T) {
	withBench(t, Config{BreakAfter: 1, BreakFor: time.Hour}, "b", func(t *testing.T, b *bench) {
		b.fail("b", http.StatusInternalServerError)
		b.get(1)
		b.fail("b", 0)
		b.update(lease("a", "alive"))

		got, _ := b.sendToHanging(b.request(http.MethodGet, "http://web/", nil), func() { b.remove("a") })
		if got != "b web" {
			t.Errorf("got %q, want the response of b", got)
		}
	})
}

func TestResponseOutlivesTheLeaseOfItsInstance(t *testing.T) {
	withBench(t, Config{}, "a", func(t *testing.T, b *bench) {
		long := strings.Repeat("x", 1<<20) // more than the connection's buffers
		res, err := b.client.Do(b.request(http.MethodGet, "http://web/", strings.NewReader(long)))
		must(t, err)
		defer res.Body.Close()

		b.replaceAWithB()
		time.Sleep(time.Second)

		body, err := io.ReadAll(res.Body)
		if want := "a web " + long; err != nil || string(body) != want {
			t.Errorf("got %d bytes and the error %v, want %d bytes", len(body), err, len(want))
		}
	})
}

// countingContext counts the contexts that are derived from it and not canceled yet.
type countingContext struct {
	context.Context
	done     chan struct{}
	children int
}

func (c *countingContext) Done() <-chan struct{} { return c.done }

func (c *countingContext) AfterFunc(func()) func() bool {
	c.children++
	return func() bool {
		c.children--
		return true
	}
}

func TestRequestsLeaveNothingInALongLivedContext(t *testing.T) {
	withBench(t, Config{}, "a b", func(t *testing.T, b *bench) {
		b.fail("a", disconnect)
		ctx := &countingContext{Context: context.Background(), done: make(chan struct{})}

		for _, method := range []string{http.MethodGet, http.MethodGet, http.MethodHead} {
			b.do(b.request(method, "http://web/", nil).WithContext(ctx))
		}

		synctest.Wait()
		if ctx.children != 0 {
			t.Errorf("got %d contexts that are not canceled, want 0", ctx.children)
		}
	})
}

func TestUpgradedConnectionStaysWritable(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, rw, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
		_, _ = io.CopyN(conn, rw, 4)
	}))
	defer server.Close()
	r := startRegistry(t)
	r.list(leaseOf(server))
	transport, err := New(r.view, Config{})
	must(t, err)

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://web/", nil)
	must(t, err)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
	res, err := transport.RoundTrip(req)
	must(t, err)
	defer res.Body.Close()

	_, err = io.WriteString(res.Body.(io.Writer), "ping")
	must(t, err)
	if got, err := io.ReadAll(res.Body); string(got) != "ping" {
		t.Errorf("got %q and the error %v, want ping", got, err)
	}
}

func TestRequestLeavesAFrozenInstanceWhenItsLeaseExpires(t *testing.T) {
	node := rollcalltest.New(t)
	register := func(id string, handler http.HandlerFunc) {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		reg := clientsdk.Registration{ID: id, Service: "web", Address: server.Listener.Addr().String(), TTL: time.Hour, SingleEpoch: true}
		_, err := node.Client().Register(t.Context(), reg)
		must(t, err)
	}
	arrived := make(chan struct{})
	register("frozen", func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
	})

	view, err := node.Client().View(t.Context(), clientsdk.Query{Service: "web"})
	must(t, err)
	transport, err := New(view, Config{ResponseTimeout: -1})
	must(t, err)
	defer transport.CloseIdleConnections()
	b := &bench{t: t, client: &http.Client{Transport: transport, Timeout: time.Minute}}
	result := make(chan string)
	go func() { result <- b.do(b.request(http.MethodGet, "http://web/", nil)) }()

	<-arrived
	register("well", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "well") })
	node.Expire("frozen")

	if got := <-result; got != "well" {
		t.Errorf("got %q, want the response of the other instance", got)
	}
}

func TestFailingInstanceIsLoggedOnceByDefault(t *testing.T) {
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))

	withBench(t, Config{}, "a b", func(_ *testing.T, b *bench) {
		b.fail("a", http.StatusServiceUnavailable)
		for range 3 {
			b.get(20)
			time.Sleep(6 * time.Second)
		}
	})

	if got := strings.Count(log.String(), "instance=a:80"); got != 1 {
		t.Errorf("got %d lines about the instance, want 1:\n%s", got, &log)
	}
}

// BenchmarkRequest compares a GET through the balancer with one straight to the instance.
func BenchmarkRequest(b *testing.B) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }))
	defer server.Close()
	r := startRegistry(b)
	r.list(leaseOf(server))
	transport, err := New(r.view, Config{})
	must(b, err)
	defer transport.CloseIdleConnections()

	for name, url := range map[string]string{"direct": server.URL, "balanced": "http://web/"} {
		b.Run(name, func(b *testing.B) {
			req, err := http.NewRequestWithContext(b.Context(), http.MethodGet, url, nil)
			must(b, err)

			for b.Loop() {
				res, err := transport.RoundTrip(req)
				must(b, err)
				_, _ = io.Copy(io.Discard, res.Body)
				res.Body.Close()
			}
		})
	}
}
