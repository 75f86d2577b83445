//go:build linux

// Package burst_test measures bursts of requests from one Go client to real clusters.
package burst_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// A workload is one kind of request. name differs for each call.
type workload struct {
	name string
	size int // of a burst
	call func(ctx context.Context, c *clientsdk.Client, name string) error
}

var (
	oneLock = workload{"one-lock", 300, func(ctx context.Context, c *clientsdk.Client, _ string) error {
		return lead(ctx, c, "stock")
	}}
	locks = workload{"locks", 1000, lead}
	sends = workload{"sends", 1000, func(ctx context.Context, c *clientsdk.Client, name string) error {
		_, err := c.Send(ctx, name, clientsdk.Message{Body: "hello"})
		return err
	}}
	registrations = workload{"registrations", 1000, func(ctx context.Context, c *clientsdk.Client, name string) error {
		// The lease outlives the call, and does not expire during a later burst.
		_, err := c.Register(context.WithoutCancel(ctx), clientsdk.Registration{ID: name, TTL: 10 * time.Minute})
		return err
	}}
)

func lead(ctx context.Context, c *clientsdk.Client, name string) error {
	return c.Lead(ctx, name, func(context.Context, uint64) error { return nil }, clientsdk.LockPerRequest())
}

// BenchmarkBurst compares the rate of requests that begin at once, each with a timeout of 5 s, with that of the
// same requests in turn. When the burst begins, the client has only the connections that those needed.
func BenchmarkBurst(b *testing.B) {
	binary := build(b)
	clusters := []struct {
		nodes   int
		secured bool
	}{{3, true}, {1, true}, {3, false}, {1, false}}
	if testing.Short() {
		clusters = clusters[:1]
	}

	for _, cluster := range clusters {
		b.Run(fmt.Sprintf("nodes=%d/secured=%v", cluster.nodes, cluster.secured), func(b *testing.B) {
			config := start(b, binary, cluster.nodes, cluster.secured)
			for _, config.Session = range []bool{false, true} {
				for _, w := range []workload{oneLock, locks, sends, registrations} {
					b.Run(fmt.Sprintf("session=%v/%s", config.Session, w.name), func(b *testing.B) { measure(b, config, w) })
				}
			}
		})
	}
}

func build(b *testing.B) string {
	if binary := os.Getenv("ROLLCALL_BINARY"); binary != "" {
		return binary
	}
	return clustertest.Build(b, "../..")
}

func start(b *testing.B, binary string, nodes int, secured bool) clientsdk.Config {
	cluster := clustertest.New(b, localcluster.Config{Binary: binary, Size: nodes})
	if secured {
		cluster.Secure()
	}
	config := clientsdk.Config{Endpoints: cluster.Start().Addrs(), Token: cluster.AdminToken}

	for _, addr := range config.Endpoints {
		c := dial(b, clientsdk.Config{Endpoints: []string{addr}, Token: config.Token})
		clustertest.Await(b, time.Minute, func(ctx context.Context) error { return lead(ctx, c, "ready") })
	}
	return config
}

func dial(b *testing.B, config clientsdk.Config) *clientsdk.Client {
	config.Logger = slog.New(slog.DiscardHandler)
	c, err := clientsdk.New(config)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	return c
}

var names atomic.Int64

func measure(b *testing.B, config clientsdk.Config, w workload) {
	turns := 100
	if testing.Short() {
		turns, w.size = 10, w.size/10
	}

	var inTurn, atOnce tally
	conns := new(connCounter)
	config.WrapTransport = conns.wrap
	for b.Loop() {
		c := dial(b, config)
		inTurn.run(b.Context(), c, w, 1, turns)
		atOnce.run(b.Context(), c, w, w.size, 1)
		c.Close()
	}

	if inTurn.served.Load() == 0 || atOnce.served.Load() == 0 {
		b.Fatal("no request was served")
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(inTurn.rate(), "in-turn/s")
	b.ReportMetric(atOnce.rate(), "burst/s")
	b.ReportMetric(100*float64(atOnce.served.Load())/float64(w.size*b.N), "%-served")
	b.ReportMetric(float64(conns.count.Load())/float64(b.N), "conns/op")
}

// tally sums up the requests that were served, and the time that all requests took.
type tally struct {
	served  atomic.Int64
	elapsed time.Duration
}

func (t *tally) rate() float64 { return float64(t.served.Load()) / t.elapsed.Seconds() }

func (t *tally) run(ctx context.Context, c *clientsdk.Client, w workload, goroutines, turns int) {
	began := time.Now()
	var all sync.WaitGroup
	for range goroutines {
		all.Go(func() {
			for range turns {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				if w.call(ctx, c, fmt.Sprint("burst-", names.Add(1))) == nil {
					t.served.Add(1)
				}
				cancel()
			}
		})
	}

	all.Wait()
	t.elapsed += time.Since(began)
}

// connCounter counts the HTTP connections that a client opens.
type connCounter struct{ count atomic.Int64 }

func (c *connCounter) wrap(next http.RoundTripper) http.RoundTripper {
	trace := &httptrace.ClientTrace{ConnectStart: func(string, string) { c.count.Add(1) }}
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		return next.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
