package api_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestChecksAndDrainsDoNotUndoEachOther(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		const fail, pass = `"check":{"status":"critical","output":"503"}`, `"check":{"status":"passing"}`
		const drain, undo = `"state":"draining"`, `"state":"alive"`
		epoch := g.register("web-1", `{"continues":1}`).Epoch
		patch := func(member string) *reply {
			return g.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,%s}`, epoch, member))
		}
		wantState := func(after, want string) {
			t.Helper()
			l := g.alive("").Alive[0]
			if l.Check != nil {
				l.State += " " + l.Check.Output
			}
			if l.State != want {
				t.Errorf("after %s the lease is %q, want %q", after, l.State, want)
			}
		}
		for _, step := range [][2]string{
			{fail, "draining 503"},
			{undo, "draining 503"},
			{pass, "alive"},
			{fail, "draining 503"},
			{drain, "draining"},
			{pass, "draining"},
			{undo, "alive"},
		} {
			patch(step[0]).is(200)
			wantState(step[0], step[1])
		}
		patch(fail + "," + drain).invalid("check")
		patch(`"check":{"status":"warning"}`).invalid("check.status")

		epoch = g.register("web-1", "{"+fail+"}").Epoch
		wantState("a critical registration", "draining 503")
		g.do("PUT", "/v1/drains/web-1", `{"reason":"bad disk"}`).is(200)
		patch(undo).invalid("state")
		wantState("a kept drain", "draining")
		g.do("GET", "/v1/drains", "").is(200)
		g.do("DELETE", "/v1/drains/web-1", "").is(200)
		wantState("its end", "alive")
		g.do("DELETE", "/v1/drains/web-1", "").refuses(wire.CodeNotFound)
	})
}

func TestAKeptDrainHoldsEveryInstanceWithAnAddress(t *testing.T) {
	const instance = `"service":"web","address":"192.0.2.1","port":80`
	ping := func(g *guardedServer, query string) *reply {
		return g.do("POST", "/v1/leases/web-1/ping?ttl=1m&"+query, "")
	}
	viaConsul := func(path, body string) func(*guardedServer) {
		return func(g *guardedServer) { g.putConsul(g.first, path, body) }
	}
	for name, register := range map[string]func(*guardedServer){
		"PUT": func(g *guardedServer) { g.register("web-1", "{"+instance+"}") },
		"takeover": func(g *guardedServer) {
			g.register("web-1", "{}")
			g.do("PUT", "/v1/leases/web-1", "{"+instance+"}").is(200)
		},
		"session": func(g *guardedServer) {
			g.dialSession(showing(g.first)).request(wire.OpRegister, object{"id": "web-1", "service": "web", "port": 80}).ok(g.t)
		},
		"batch": func(g *guardedServer) {
			g.dialSession(showing(g.first)).request(wire.OpRegistrations, object{"leases": []object{{"id": "web-1", "service": "web", "port": 80}}}).ok(g.t)
		},
		"child": func(g *guardedServer) {
			g.register("web-1", fmt.Sprintf(`{%s,"parent":{"id":"host","epoch":%d}}`, instance, g.register("host", "{}").Epoch))
		},
		"ping":             func(g *guardedServer) { ping(g, "service=web&address=192.0.2.1") },
		"ping with a port": func(g *guardedServer) { ping(g, "service=web&port=80") },
		"later address":    func(g *guardedServer) { ping(g, "service=web"); ping(g, "address=192.0.2.1") },
		"later service":    func(g *guardedServer) { ping(g, "service=old"); ping(g, "service=web&port=80") },
		"ping after an end": func(g *guardedServer) {
			ping(g, "service=web&port=80")
			g.node.do(&registry.Evict{NS: wire.DefaultNS, ID: "web-1"})
			ping(g, "")
		},
		"Consul agent": viaConsul("agent/service/register", `{"ID":"web-1","Name":"web","Port":80}`),
	} {
		t.Run(name, func(t *testing.T) {
			testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
				wantState := func(want string) {
					t.Helper()
					if got := g.alive("?service=web").Alive; len(got) != 1 || got[0].State != want {
						t.Fatalf("got %+v, want one that is %s", got, want)
					}
				}

				g.do("PUT", "/v1/drains/web-1", "").is(200)
				register(g)
				wantState("draining")

				g.do("DELETE", "/v1/drains/web-1", "").is(200)
				wantState("alive")
				g.do("PUT", "/v1/drains/web-1", "").is(200)
				wantState("draining")
			})
		})
	}
}

func TestAKeptDrainOfAPingedIDNeedsAnAddress(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		g.do("POST", "/v1/leases/web-1/ping?ttl=1m&port=80", "").is(201)
		g.do("PUT", "/v1/drains/web-1", "").is(200)

		g.do("POST", "/v1/leases/backup/ping?ttl=1m", "").is(201)
		g.do("PUT", "/v1/drains/backup", "").invalid("id")
	})
}
