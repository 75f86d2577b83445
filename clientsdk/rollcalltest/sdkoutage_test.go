package rollcalltest_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// switchedLink counts the requests that it drops while it is down.
type switchedLink struct {
	next    http.RoundTripper
	down    *atomic.Bool
	dropped *atomic.Int64
}

func (l switchedLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.down.Load() {
		l.dropped.Add(1)
		return nil, syscall.ECONNRESET
	}
	return l.next.RoundTrip(r)
}

func TestClientsShareTheRetriesOfTheirReleases(t *testing.T) {
	t.Parallel()
	const clients = 100
	var (
		s       = rollcalltest.New(t)
		down    atomic.Bool
		dropped atomic.Int64
		leases  []*clientsdk.Lease
	)
	wrap := func(next http.RoundTripper) http.RoundTripper { return switchedLink{next, &down, &dropped} }
	for range clients {
		c := must(clientsdk.New(clientsdk.Config{Endpoints: []string{s.URL}, WrapTransport: wrap}))(t)
		t.Cleanup(func() { c.Close() })
		leases = append(leases, keep(t, c, clientsdk.Registration{TTL: time.Hour}))
	}

	down.Store(true)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, l := range leases {
		_, _ = l.Leave(ended)
	}

	// On its own, each client sends a request per second or more.
	testenv.Eventually(t, time.Minute, "the retries slow down", func() bool {
		before := dropped.Load()
		time.Sleep(2 * time.Second)
		return dropped.Load()-before < clients/5
	})

	down.Store(false)
	admin := s.Client()
	for _, l := range leases {
		testenv.Eventually(t, time.Minute, "the release arrives", func() bool {
			return must(admin.Lease(t.Context(), l.ID()))(t).Certificate != nil
		})
	}
}
