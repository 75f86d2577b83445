package api_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	appOrigin   = "https://app.example.com"
	allowOrigin = "Access-Control-Allow-Origin"
)

func checkListed(t *testing.T, h http.Header, name string, want ...string) {
	t.Helper()
	listed := strings.Split(strings.ToLower(strings.Join(h.Values(name), ", ")), ", ")
	for _, item := range want {
		if !slices.Contains(listed, strings.ToLower(item)) {
			t.Errorf("%s: %q lacks %s", name, listed, item)
		}
	}
}

func TestCheckOrigin(t *testing.T) {
	for _, text := range []string{appOrigin, appOrigin + "/", "http://localhost:3000", "HTTPS://App.example.com:443", "http://[::1]:8080"} {
		if err := api.CheckOrigin(text); err != nil {
			t.Error(err)
		}
	}
	for _, text := range []string{
		"", "*", "null", "app.example.com", "https://*.example.com", "ws://a.example", "https://", "https://:1", "https://u@a.example",
		appOrigin + "/x", appOrigin + "?", appOrigin + "#", appOrigin + ":0", appOrigin + ":70000", "https://bücher.example",
	} {
		if api.CheckOrigin(text) == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestPreflightNeedsNoToken(t *testing.T) {
	c := serve(t, api.Config{Node: newNode(), AllowedOrigins: []string{appOrigin}, Access: api.AccessConfig{Mode: api.AccessRequired}})
	page := header("Origin", appOrigin)
	h := c.do("OPTIONS", "/v1/leases/a", "", page, header("Access-Control-Request-Method", "PUT")).is(204).Header
	checkListed(t, h, allowOrigin, appOrigin)
	checkListed(t, h, "Access-Control-Allow-Headers", "Authorization", "Content-Type", "Idempotency-Key", "If-None-Match", "Last-Event-ID", "Rollcall-Keepalive",
		"Traceparent", "Tracestate", "Baggage")
	for _, route := range api.Routes() {
		checkListed(t, h, "Access-Control-Allow-Methods", route.Method)
	}
	checkListed(t, c.do("PUT", "/v1/leases/a", "{}", page).is(401).Header, allowOrigin, appOrigin)
}

func TestOnlyAllowedOriginsAreAnswered(t *testing.T) {
	c := serve(t, api.Config{Node: newNode(), AllowedOrigins: []string{"https://App.example.com:443"}})
	page := header("Origin", appOrigin)
	for _, h := range []http.Header{
		c.do("PUT", "/v1/leases/a", "{}", page).is(201).Header, c.do("GET", "/v1/alive", "", page).is(200).Header,
		c.do("GET", "/nothing", "", page).is(404).Header, c.watch("", page).resp.Header,
	} {
		checkListed(t, h, allowOrigin, appOrigin)
		checkListed(t, h, "Vary", "Accept", "Origin")
		checkListed(t, h, "Access-Control-Expose-Headers", "ETag", "Retry-After", wire.HeaderRevision)
	}
	checkListed(t, c.do("GET", "/v1/alive", "").Header, "Vary", "Origin")

	openSession := func(origin string) error {
		dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}}
		ws, _, err := dialer.Dial("ws"+strings.TrimPrefix(c.base, "http")+wire.PathSession, http.Header{"Origin": {origin}})
		if err == nil {
			ws.Close()
		}
		return err
	}
	if err := openSession(appOrigin); err != nil {
		t.Error(err)
	}
	for _, origin := range []string{
		"null", "http://app.example.com", appOrigin + ":8443", appOrigin + ".example", appOrigin + "/x", "https://x.app.example.com", "http://sapp.example.com:443",
	} {
		r := c.do("OPTIONS", "/v1/leases/a", "", header("Origin", origin), header("Access-Control-Request-Method", "PUT"))
		if p := r.refuses(wire.CodeForbidden); r.Header.Get(allowOrigin) != "" || !strings.Contains(p.Detail, "allowed-origins") {
			t.Errorf("%s: %v %s", origin, r.Header, p.Detail)
		}
		if openSession(origin) == nil {
			t.Errorf("%s opened a session", origin)
		}
	}
	c.do("GET", "/v1/alive", "", page, host("app.example.com")).refuses(wire.CodeForbidden) // an origin is no name of the node
}

func TestProxiedOriginCountsByAllowedHosts(t *testing.T) {
	c := serve(t, api.Config{Node: newNode(), AllowedHosts: []string{"rc.example", "other.example:8443"}})
	for origin, status := range map[string]int{
		"https://rc.example": 200, "https://other.example:8443": 200, "https://rc.example:8443": 403, "http://localhost": 403, appOrigin: 403,
	} {
		_, name, _ := strings.Cut(origin, "://")
		if r := c.do("GET", "/v1/alive", "", header("Origin", origin), header("X-Forwarded-Host", name)).is(status); r.Header.Get(allowOrigin) != "" {
			t.Errorf("%s got an answer of CORS", origin)
		}
		c.do("GET", "/v1/alive", "", header("Origin", origin)).is(403)
	}
}
