package clientsdk

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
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
