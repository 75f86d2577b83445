package api_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestFetchSiteReplacesOnlyTheOriginComparison(t *testing.T) {
	const proxy, listed = "https://proxy.example", "https://listed.example"
	config := api.Config{AllowedOrigins: []string{appOrigin}, AllowedHosts: []string{listed}, Access: api.AccessConfig{Mode: api.AccessOptional}}
	testGuarded(t, config, func(t *testing.T, g *guardedServer) {
		beat := fmt.Sprintf(`{"epoch":%d,"seq":1}`, g.addLease("a"))
		dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}, NetDialContext: g.http.Transport.(*http.Transport).DialContext}
		for _, c := range []struct {
			site, origin, host string
			admitted           bool
		}{
			{"same-origin", proxy, "localhost", true},
			{"none", proxy, "localhost", true},
			{"same-origin", proxy, "proxy.example", false},
			{"", proxy, "localhost", false},
			{"", "http://localhost", "localhost", true},
			{"same-site", proxy, "localhost", false},
			{"cross-site", "http://localhost", "localhost", false},
			{"cross-site", appOrigin, "localhost", true},
			{"same-site", listed, "localhost", true},
		} {
			page := func(r *http.Request) {
				r.Host = c.host
				r.Header.Set("Origin", c.origin)
				if c.site != "" {
					r.Header.Set("Sec-Fetch-Site", c.site)
				}
			}
			g.http.CloseIdleConnections() // the loop reads the first request of a connection
			admitted := map[string]bool{
				"loop":     g.do("POST", "/v1/leases/a/heartbeat", beat, page).StatusCode == 200,
				"net/http": g.do("POST", wire.PathLeases, "{}", page).StatusCode == 201,
			}
			r, w := httptest.NewRequest("PUT", "/", nil), httptest.NewRecorder()
			page(r)
			g.api.IntegrationServer(http.NotFoundHandler()).Handler.ServeHTTP(w, r)
			admitted["integration"] = w.Code == 404
			r.Header.Set("Host", c.host)
			ws, _, err := dialer.Dial("ws"+strings.TrimPrefix(g.base, "http")+wire.PathSession, r.Header)
			if admitted["WebSocket"] = err == nil; err == nil {
				ws.Close()
			}
			for reader, got := range admitted {
				if got != c.admitted {
					t.Errorf("%+v: %s admitted it: %v", c, reader, got)
				}
			}
		}
	})
}
