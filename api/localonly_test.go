package api_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// A loop that has served a direct heartbeat must still check the next request of its connection.
func TestLocalNodeRefusesProxiesOnEveryTransport(t *testing.T) {
	signs := map[string]option{"Host": host("192.0.2.1:8080")}
	for _, name := range []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "CF-Connecting-IP"} {
		signs[name] = header(name, "192.0.2.7")
	}

	for name, sign := range signs {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := serveHTTPS(t, listenOnPipes(), api.Config{Access: api.AccessConfig{LocalOnly: true}}, false)
				client := p.clientOn(p.dialTLS())
				grant := into[wire.Grant](client.do("PUT", "/v1/leases/a", "{}").is(201))
				beat := fmt.Sprintf(`{"epoch":%d,"seq":1}`, grant.Epoch)
				client.do("POST", "/v1/leases/a/heartbeat", beat).is(200)
				if got := p.node.beats.Load(); got != 1 {
					t.Fatalf("got %d heartbeats from the loop, want 1", got)
				}

				for _, request := range []struct{ method, path, body string }{
					{"POST", "/v1/leases/a/heartbeat", beat},
					{"GET", wire.PathSession, ""},
					{"GET", wire.PathPing + "/key/job", ""},
				} {
					got := client.do(request.method, request.path, request.body, sign).refuses(wire.CodeForbidden)
					if got.Reason != wire.ReasonLocalOnly {
						t.Errorf("%s: got the reason %q, want %q", request.path, got.Reason, wire.ReasonLocalOnly)
					}
				}
			})
		})
	}
}
