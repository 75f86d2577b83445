package transport

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type noMeter struct{}

func (noMeter) AddTry(time.Duration, bool) {}
func (noMeter) P95() time.Duration         { return 0 }

// fakeNode serves requests in place of the client's own connections.
type fakeNode http.HandlerFunc

func (serve fakeNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	serve(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// newTestClient returns a client with that many endpoints, which all lead to serve.
func newTestClient(t *testing.T, nodes int, serve fakeNode) *Client {
	t.Helper()
	credentials := new(Credentials)
	credentials.token.Store(new(BearerToken))
	for i := range nodes {
		credentials.Endpoints = append(credentials.Endpoints, &url.URL{Scheme: "http", Host: fmt.Sprint("n", i)})
	}

	var background sync.WaitGroup
	t.Cleanup(background.Wait)
	c, err := New(Config{
		WrapTransport: func(http.RoundTripper) http.RoundTripper { return serve },
		MaxConns:      256, RequestTimeout: 6 * time.Second, Retry: Retry{Tries: 1}, MaxAnswer: 1 << 20,

		Credentials: credentials, Clock: bootclock.New(), Meter: noMeter{},
		Base: t.Context(), Spawn: func(f func()) bool { background.Go(f); return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRotationMovesOncePerFailure(t *testing.T) {
	r := newTestClient(t, 3, nil).NewRotation()
	first, position := r.Current()
	r.Skip(position)
	r.Skip(position) // another request that failed at the same time
	if second, _ := r.Current(); second == first {
		t.Error("the rotation did not move on")
	}
	_, position = r.Current()
	r.Skip(position)
	_, position = r.Current()
	r.Skip(position)
	if again, _ := r.Current(); again != first {
		t.Error("the third failure does not come back to the first")
	}
}

func TestAClosedStreamIsNoLongerOpenAtItsNode(t *testing.T) {
	c := newTestClient(t, 3, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Type", wire.TypeEvents) })
	stream, _, err := c.nodes[0].OpenEventStream(t.Context(), Call{Method: http.MethodGet})
	if err != nil || len(c.nodes[0].open) != 1 {
		t.Fatalf("%d requests are open: %v", len(c.nodes[0].open), err)
	}

	if stream.Close(); len(c.nodes[0].open) != 0 {
		t.Error("the stream is still noted as open")
	}
}

func TestWaitingHeartbeatsLeaveMostConnectionsFree(t *testing.T) {
	for conns, want := range map[int]int{1: 0, 16: 4, 256: 64, 10_000: 64} {
		if got := (&Config{MaxConns: conns}).backgroundConns(); got != want {
			t.Errorf("with MaxConns %d, %d heartbeats may wait, want %d", conns, got, want)
		}
	}
	for conns, want := range map[int]int{0: 1, 1: 0, 3: 0, 4: 1, 1000: 1} {
		if got := (&Config{Transport: &http.Transport{MaxConnsPerHost: conns}}).backgroundConns(); got != want {
			t.Errorf("with MaxConnsPerHost %d, %d heartbeats may wait, want %d", conns, got, want)
		}
	}
}
