package api_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
		"", "*", "null", "app.example.com", "ws://a.example", "https://", "https://:1", "https://u@a.example",
		appOrigin + "/x", appOrigin + "?", appOrigin + "#", appOrigin + ":0", appOrigin + ":70000", "https://bücher.example",
		"https://*", "https://*.com", "https://*.com.", "https://*..com", "https://*.0.0.1", "https://*example.com", "https://a.*.example.com", "https://*.*.example.com",
		"*.example.com", "*://example.com", "capacitor://", "tauri://*", "file://", "file://localhost", "//localhost",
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

	if err := openSessionFrom(c.base, appOrigin); err != nil {
		t.Error(err)
	}
	for _, origin := range []string{
		"null", "http://app.example.com", appOrigin + ":8443", appOrigin + ".example", appOrigin + "/x", "https://x.app.example.com", "http://sapp.example.com:443",
	} {
		r := c.do("OPTIONS", "/v1/leases/a", "", header("Origin", origin), header("Access-Control-Request-Method", "PUT"))
		if p := r.refuses(wire.CodeForbidden); r.Header.Get(allowOrigin) != "" || !strings.Contains(p.Detail, "allowed-origins") {
			t.Errorf("%s: %v %s", origin, r.Header, p.Detail)
		}
		if openSessionFrom(c.base, origin) == nil {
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

func TestAppShellsAndSubdomainsAreAnswered(t *testing.T) {
	c := serve(t, api.Config{Node: newNode(), AllowedOrigins: []string{
		"capacitor://localhost", "tauri://localhost/", "app://.", "http://*.localhost", "https://*.Example.com", "https://*.example.org:8443",
	}})
	for origin, want := range map[string]bool{
		"capacitor://localhost": true, "tauri://localhost": true, "app://.": true, "http://tauri.localhost": true,
		appOrigin: true, "https://a.b.example.com": true, "https://a.example.org:8443": true,
		"ionic://localhost": false, "tauri://localhost:1": false, "tauri://a.localhost": false, "http://localhost": false, "null": false,
		"https://example.com": false, "https://myexample.com": false, appOrigin + ".example": false, appOrigin + ":8443": false,
		"http://a.example.com:443": false, "https://a.example.org": false, "https://*.example.com": false, "https://a.example/.example.com": false,
		"app" + strings.TrimPrefix(c.base, "http"): false,
	} {
		r := c.do("OPTIONS", "/v1/leases/a", "", header("Origin", origin), header("Sec-Fetch-Site", "cross-site"), header("Access-Control-Request-Method", "PUT"))
		if err := openSessionFrom(c.base, origin); (err == nil) != want || (r.Header.Get(allowOrigin) == origin) != want {
			t.Errorf("%s: session %v, preflight %v, want admitted: %t", origin, err, r.Header, want)
		}
	}
}

func openSessionFrom(base, origin string) error {
	dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}}
	ws, _, err := dialer.Dial("ws"+strings.TrimPrefix(base, "http")+wire.PathSession, http.Header{"Origin": {origin}})
	if err == nil {
		ws.Close()
	}
	return err
}

func TestRefusedOriginsAreLoggedAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		_, c := servePipes(t, api.Config{Node: newNode(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		for range 2 {
			c.do("GET", "/v1/alive", "", header("Origin", appOrigin)).is(403)
			c.do("GET", "/v1/alive", "", header("Origin", "null")).is(403)
			for i := range 100 {
				c.do("GET", "/v1/alive", "", header("Origin", fmt.Sprintf("https://%d.example", i))).is(403)
			}
			time.Sleep(5 * time.Second)
		}
		synctest.Wait()
		if got := log.String(); strings.Count(got, "origin=") != 2 || !strings.Contains(got, appOrigin) || !strings.Contains(got, `origin=null cure="allowed-origins cannot`) {
			t.Errorf("want one line each for the first two origins, got\n%s", got)
		}
	})
}
