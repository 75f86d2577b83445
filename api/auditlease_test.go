package api_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func (g *guardedServer) auditedActions(token wire.Credential) string {
	var actions strings.Builder
	for _, line := range g.auditLines("token", token.ID) {
		fmt.Fprintf(&actions, "%s %s %s;", line["action"], line["id"], line["outcome"])
	}
	return actions.String()
}

// disturbLeases drains, ends and replaces leases of web-1 over HTTP and then over a session.
// grant registers that id. It returns the actions as auditedActions would.
func (g *guardedServer) disturbLeases(token option, grant func() uint64) string {
	const path = "/v1/leases/web-1"
	epoch := grant()
	g.do("PATCH", path, fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, epoch), token).is(200)
	g.do("DELETE", fmt.Sprint(path, "?epoch=", epoch), "", token).is(200)
	for _, body := range []string{"", "{}"} { // the loop serves the second
		grant()
		g.http.CloseIdleConnections()
		g.do("PUT", path, body, token).is(200)
		g.node.do(&registry.Evict{NS: wire.DefaultNS, ID: "web-1"})
	}
	s, epoch := g.dialSession(token), grant()
	s.request(wire.OpHeartbeat, object{"id": "web-1", "epoch": epoch, "seq": 1}).ok(g.t) // no proof of ownership
	s.request(wire.OpUpdate, object{"id": "web-1", "epoch": epoch, "state": "draining"}).ok(g.t)
	s.request(wire.OpLeave, object{"id": "web-1", "epoch": epoch}).ok(g.t)
	grant()
	s.register("web-1")
	return strings.ReplaceAll("drain;leave;replace;replace;drain;leave;replace;", ";", " web-1 done;")
}

func TestForeignLeaseChangesAreAudited(t *testing.T) {
	for _, c := range []struct {
		role, ids          string
		registers, audited bool
	}{
		{wire.RoleAdmin, "*", false, true},
		{wire.RoleAdmin, "web-1", true, true},
		{wire.RoleGateway, "*", false, true},
		{wire.RoleGateway, "*", true, false},
		{wire.RoleService, "web-*", false, true},
		{wire.RoleService, "web-*", true, false},
		{wire.RoleService, "web-1", false, false},
	} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token, holder := g.addRole(c.role, c.ids), g.addRole(wire.RoleService, "web-*")
			if c.registers {
				holder = token
			}
			want := g.disturbLeases(showing(token), func() uint64 {
				return into[wire.Grant](g.do("PUT", "/v1/leases/web-1", "", showing(holder)).is(201)).Epoch
			})
			if !c.audited {
				want = ""
			}
			if got := g.auditedActions(token); got != want {
				t.Errorf("%+v: got %q, want %q", c, got, want)
			}
		})
	}
}

func TestAuditWithoutSecretNamesTheAddress(t *testing.T) {
	g := &guardedServer{node: newNode()}
	g.client = serve(t, api.Config{Node: g.node, Access: api.AccessConfig{Audit: slog.New(slog.NewJSONHandler(&g.audit, nil))}})
	want := g.disturbLeases(showing(g.first), func() uint64 { return g.addLease("web-1") })
	if len(g.auditLines("address", "127.0.0.1")) != strings.Count(want, ";") || g.node.unbrought.Load() == 0 {
		t.Errorf("want %q in:\n%s", want, &g.audit)
	}
}

func TestIndeterminateLeaseChangesAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token, epoch := g.addRole(wire.RoleGateway), g.addLease("a")
		g.node.Mu.Lock()
		g.node.fail = api.ErrNoLeader
		g.node.Mu.Unlock()
		g.do("PUT", "/v1/leases/new", "", showing(token)).is(503)
		g.do("PUT", "/v1/leases/a", "", showing(token), header("If-None-Match", "*")).is(503)
		g.do("PUT", "/v1/leases/a", "", showing(token)).is(503)
		g.do("DELETE", fmt.Sprint("/v1/leases/a?epoch=", epoch), "", showing(token)).is(503)
		if got := g.auditedActions(token); got != "replace a failed;leave a failed;" {
			t.Error(got)
		}
	})
}

func TestRequestsForNoLiveLeaseCannotFloodTheAuditLog(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token, superseded, ended := g.addRole(wire.RoleGateway), g.addLease("a"), g.addLease("b")
		g.do("PUT", "/v1/leases/a", "", showing(g.first)).is(200)
		g.node.do(&registry.Evict{NS: wire.DefaultNS, ID: "b"})
		g.do("DELETE", "/v1/leases/unknown?epoch=1", "", showing(token)).is(404)
		g.do("DELETE", fmt.Sprint("/v1/leases/a?epoch=", superseded), "", showing(token)).is(409)
		g.do("DELETE", fmt.Sprint("/v1/leases/b?epoch=", ended), "", showing(token)).is(410)
		if got := g.auditedActions(token); got != "" {
			t.Error(got)
		}
	})
}

func TestConsulLeaseChangesAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		server, err := consul.New(consul.Config{Node: g.node, Access: g.api})
		if err != nil {
			t.Fatal(err)
		}
		g.addLease("native")
		for _, step := range []struct{ ids, path, body, want string }{
			{"*", "agent/service/register", `{"Name":"a","Check":{"TTL":"10s","Status":"passing"}}`, ""},
			{"*", "agent/check/pass/service:a", "", ""},
			{"*", "agent/service/maintenance/a?enable=true", "", "drain a done;"},
			{"a", "agent/service/maintenance/a?enable=false", "", ""},
			{"*", "agent/check/fail/service:a", "", "drain a done;"},
			{"*", "agent/check/fail/service:a", "", ""},
			{"*", "agent/service/maintenance/a?enable=true", "", "drain a done;"},
			{"*", "agent/service/deregister/a", "", "leave a done;"},
			{"*", "agent/service/register", `{"Name":"native"}`, "replace native done;"},
			{"*", "catalog/deregister", `{"Node":"rollcall","ServiceID":"native"}`, "leave native done;"},
			{"*", "catalog/register", `{"Node":"db","Address":"192.0.2.1"}`, ""},
			{"*", "catalog/register", `{"Node":"db","Address":"192.0.2.1","Check":{"Name":"up"}}`, "drain  done;"},
			{"*", "catalog/deregister", `{"Node":"db"}`, "leave  done;"},
		} {
			token, w := g.addRole(wire.RoleService, step.ids), httptest.NewRecorder()
			r := httptest.NewRequest("PUT", "/v1/"+step.path, strings.NewReader(step.body))
			r.Header.Set("X-Consul-Token", token.Text())
			server.ServeHTTP(w, r)
			if got := g.auditedActions(token); w.Code != 200 || got != step.want {
				t.Errorf("%+v: %d %s, audited %q", step, w.Code, w.Body, got)
			}
		}
	})
}

func TestDestroyingAForeignConsulSessionIsAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		server, err := consul.New(consul.Config{Node: g.node, Access: g.api})
		if err != nil {
			t.Fatal(err)
		}
		put := func(token wire.Credential, path, body string) []byte {
			w, r := httptest.NewRecorder(), httptest.NewRequest("PUT", "/v1/session/"+path, strings.NewReader(body))
			r.Header.Set("X-Consul-Token", token.Text())
			if server.ServeHTTP(w, r); w.Code != 200 {
				t.Fatalf("%s: %d %s", path, w.Code, w.Body)
			}
			return w.Body.Bytes()
		}
		for ids, want := range map[string]string{"*": "leave job done;", "job": ""} {
			var session struct{ ID string }
			if err := json.Unmarshal(put(g.first, "create", `{"Name":"job","TTL":"10s"}`), &session); err != nil {
				t.Fatal(err)
			}
			token := g.addRole(wire.RoleService, ids)
			for _, action := range []string{"renew/", "destroy/", "destroy/"} {
				put(token, action+session.ID, "")
			}
			if got := g.auditedActions(token); got != want {
				t.Errorf("a token for %s: audited %q, want %q", ids, got, want)
			}
		}
	})
}
