package clientsdk

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// callerKey is the context key of a value that a wrapper turns into a header, as a tracer does.
type callerKey struct{}

type labelingTransport struct{ next http.RoundTripper }

func (l labelingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	caller, _ := r.Context().Value(callerKey{}).(string)
	r = r.Clone(r.Context())
	r.Header.Set("X-Caller", caller)
	return l.next.RoundTrip(r)
}

func labelRequests(next http.RoundTripper) http.RoundTripper { return labelingTransport{next} }

func TestWrappedTransportKeepsThePinAndGetsTheCallersContext(t *testing.T) {
	own, other := newAuthority("own"), newAuthority("other")
	token, callers := own.token(), make(chan string, 100)
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			t.Errorf("%s lacks the token", r.URL)
		}
		callers <- r.Header.Get("X-Caller")
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, `{"status":400,"code":"invalid_request"}`)
	}, own.issue("127.0.0.1", 0, own.cert.Raw))

	c := openClient(t, Config{Endpoints: []string{node.String()}, Token: token, WrapTransport: labelRequests})
	for name, send := range map[string]func(context.Context) error{
		"Alive":    func(ctx context.Context) error { _, err := c.Alive(ctx, Query{}); return err },
		"Register": func(ctx context.Context) error { _, err := c.Register(ctx, Registration{ID: "a"}); return err },
		"Watch": func(ctx context.Context) (err error) {
			for _, err = range c.Watch(ctx, WatchQuery{}) {
				break
			}
			return err
		},
	} {
		if err := send(context.WithValue(t.Context(), callerKey{}, name)); !errors.Is(err, wire.CodeInvalidRequest) {
			t.Fatalf("%s: %v, want the node's refusal", name, err)
		}
		if got := <-callers; got != name {
			t.Errorf("the request of %s has the context of %q", name, got)
		}
	}

	c = openClient(t, Config{Endpoints: []string{node.String()}, Token: other.token(), WrapTransport: labelRequests, Retry: Retry{Tries: 1}})
	if _, err := c.Alive(t.Context(), Query{}); !errors.Is(err, transport.ErrForeignCA) {
		t.Errorf("with another pin: %v, want ErrForeignCA", err)
	}
}

func TestWrapperThatReturnsNilIsRefused(t *testing.T) {
	_, err := New(Config{WrapTransport: func(http.RoundTripper) http.RoundTripper { return nil }})
	if err == nil || !strings.Contains(err.Error(), "WrapTransport") {
		t.Errorf("New returned %v", err)
	}
}
