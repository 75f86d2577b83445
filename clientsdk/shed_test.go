package clientsdk

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A TCP load balancer has passed all open connections to a node that then fails, and passes new ones to another node.
func TestOneRefusalClosesAllIdleConnectionsToAFailedNode(t *testing.T) {
	const conns = 4
	var (
		toFailedNode sync.Map // by the client's address
		opening      sync.WaitGroup
		refusals     atomic.Int32
	)
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/open" {
			toFailedNode.Store(r.RemoteAddr, true)
			opening.Done()
			opening.Wait()
		} else if _, failed := toFailedNode.Load(r.RemoteAddr); failed {
			refusals.Add(1)
			w.Header().Set("Connection", "close")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer balancer.Close()

	client, err := New(Config{Endpoints: []string{balancer.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	var requests sync.WaitGroup
	opening.Add(conns)
	for range conns {
		requests.Go(func() { _, _, _ = client.Do(t.Context(), http.MethodGet, "/open", nil, nil, nil) })
	}
	requests.Wait()

	if _, _, err := client.Do(t.Context(), http.MethodGet, "/read", nil, nil, nil); err != nil || refusals.Load() != 1 {
		t.Errorf("the call got %d refusals and ended with %v, want 1 and no error", refusals.Load(), err)
	}
}

// The same balancer removes a frozen node, which cannot close its connections.
func TestSilenceClosesAllIdleConnectionsToAFrozenNode(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		const conns = 15
		var frozen atomic.Bool
		way := make(chan net.Conn)
		type openedBefore struct{}
		balancer := &http.Server{
			ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
				return context.WithValue(ctx, openedBefore{}, !frozen.Load())
			},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if frozen.Load() && r.Context().Value(openedBefore{}) == true {
					<-t.Context().Done()
					return
				}
				time.Sleep(time.Millisecond) // so that each request of a burst opens a connection

				r.URL.Host = "n1"
				if res, err := b.cluster.RoundTrip(r); err == nil {
					defer res.Body.Close()
					w.WriteHeader(res.StatusCode)
					_, _ = io.Copy(w, res.Body)
				}
			}),
		}
		go func() { _ = balancer.Serve(&listener{t.Context(), way}) }()
		t.Cleanup(func() { _ = balancer.Close() })

		b.client = dialReal(t, Config{Endpoints: []string{"localhost"}})
		b.client.transport.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			way <- far
			return near, nil
		}
		var burst sync.WaitGroup
		for range conns {
			burst.Go(func() { _, _ = b.client.Lease(t.Context(), "other") })
		}
		burst.Wait()

		l := b.register(t, nil)
		frozen.Store(true)
		pass(testTTL)
		if !l.Valid() {
			t.Errorf("got %+v, want the lease renewed over a new connection", l.currentStatus())
		}
	})
}
