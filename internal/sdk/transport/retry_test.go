package transport

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/sdk/bootclock"
)

// newSilentClient returns a client whose node accepts connections, and never sends a byte.
func newSilentClient(t *testing.T, scheme string) *Client {
	t.Helper()
	credentials := &Credentials{Endpoints: []*url.URL{{Scheme: scheme, Host: "n1"}}}
	credentials.token.Store(new(BearerToken))

	var background sync.WaitGroup
	t.Cleanup(background.Wait)
	c, err := New(Config{
		MaxConns: 256, DialTimeout: 3 * time.Second, RequestTimeout: 6 * time.Second,
		Credentials: credentials, Clock: bootclock.New(), Meter: noMeter{}, Base: t.Context(),
		Proxy: func(*http.Request) (*url.URL, error) { return nil, nil },
		Spawn: func(f func()) bool {
			background.Go(f)
			return true
		},
		Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			background.Go(func() { _, _ = io.Copy(io.Discard, far) })
			return near, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestHurryYieldsToAHandshakeAndToADownload(t *testing.T) {
	const patience, hurry = 1500 * time.Millisecond, 100 * time.Millisecond
	for name, tt := range map[string]struct {
		scheme    string
		congested bool
		want      time.Duration
	}{
		"silent node":       {scheme: "http", want: hurry},
		"pending handshake": {scheme: "https", want: patience},
		"download":          {scheme: "http", congested: true, want: patience},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, began := newSilentClient(t, tt.scheme), time.Now()
				if tt.congested {
					c.nodes[0].noteArriving(began.Add(-slowAfter))
				}

				call := Call{Method: http.MethodPost, Priority: ForRenewal, Patience: patience, Hurry: hurry}
				accept := func(_ Reply, err error) error { return err }
				_, err := c.NewRetrier(c.Endpoints).TryOnce(t.Context(), t.Context(), new(Operation), call, nil, accept, func() {})
				if got := time.Since(began); got != tt.want || !IsUnreachable(err) {
					t.Errorf("got %v after %v, want no response after %v", err, got, tt.want)
				}
			})
		})
	}
}
