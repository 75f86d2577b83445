package api_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// serveIntegration serves a port with TLS whose handler names the caller's token. It returns a
// function that sends a registration, and checks the status and a part of the plain text.
func serveIntegration(t *testing.T, s *api.Server, allowPlain bool) func(scheme string, status int, text string, options ...option) {
	own, trust := api.SelfSigned(t)
	l := listenOnPipes().(*pipes)
	server := s.IntegrationServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := s.AuthorizeRequest(r.Context(), r, r.Header.Get("X-Token"), api.PermissionFind, wire.DefaultNS, "")
		if err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, "caller (%s)", id)
	}))
	go func() {
		_ = server.Serve(s.IntegrationListener(l, api.ListenerConfig{TLS: own, AllowPlain: allowPlain}))
	}()
	transport := &http.Transport{DialContext: l.dial, TLSClientConfig: trust}
	t.Cleanup(func() { server.Close() })
	return func(scheme string, status int, text string, options ...option) {
		t.Helper()
		r, _ := http.NewRequest(http.MethodPut, scheme+"://"+l.Addr().String()+"/v1/leases/a", nil)
		for _, option := range options {
			option(r)
		}
		got, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer got.Body.Close()
		body, _ := io.ReadAll(got.Body)
		if got.StatusCode != status || !strings.Contains(string(body), text) || !strings.HasPrefix(got.Header.Get("Content-Type"), "text/plain") {
			t.Errorf("got %s %v %q, want %d and %q", got.Status, got.Header, body, status, text)
		}
	}
}

func TestIntegrationPortHasTheGuardsOfTheHTTPPort(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		expect, token := serveIntegration(t, g.api, false), header("X-Token", g.first.Text())
		expect("https", 200, "caller (first)", token, showing(g.first)) // no loop takes it for a registration
		expect("https", 401, "token")
		expect("https", 401, "must not be in a URL", token, func(r *http.Request) { r.URL.RawQuery = "token=" + g.first.Text() })
		expect("https", 403, "Host", token, host("other.example"))
		expect("https", 403, "Origin", token, header("Origin", "https://other.example"))
		expect("http", 400, "only HTTPS", token)
	})
}

func TestIntegrationPortListsUnsecuredClients(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		expect, token := serveIntegration(t, g.api, true), header("X-Token", g.first.Text())
		expect("https", 200, "caller (first)", token)
		expect("http", 200, "caller (first)", token)
		expect("https", 200, "caller ()", header("X-Token", "of-another-registry"))
		got := into[wire.UnsecuredClients](g.do("GET", wire.PathUnsecured, "", showing(g.first)).is(200)).Clients
		if len(got) != 1 || got[0].Requests != 3 { // the last two, and this one
			t.Errorf("unsecured clients: %+v", got)
		}
	})
}
