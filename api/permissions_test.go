package api_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestPatternsBindWhatATokenWrites(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := showing(g.addRole(wire.RoleService, "web-*", "db"))
		for id, status := range map[string]int{"web-1": 201, "web-": 201, "db": 201, "web": 403, "db-1": 403, "WEB-1": 403, "a-web-1": 403} {
			g.do("PUT", "/v1/leases/"+id, "", token).is(status)
			g.do("POST", "/v1/mailboxes/other/messages", `{"body":1,"from":"`+id+`"}`, token).is(status)
		}
		g.do("POST", "/v1/mailboxes/other/messages", `{"body":1}`, token).is(201)
		g.do("POST", "/v1/leases", "", token).is(403)
		g.do("POST", "/v1/leases", "", showing(g.addRole(wire.RoleService, "*"))).is(201)
		g.do("DELETE", "/v1/leases/db?evict=true", "", token).is(403)
		g.do("POST", wire.PathRelease, "", showing(g.addRole(wire.RoleOperator, "web-*"))).is(403)

		s := g.dialSession(token)
		s.request(wire.OpRegister, nil).refused(t, wire.CodeForbidden, "")
		s.request(wire.OpSend, object{"to": "db", "from": "other", "body": 1}).refused(t, wire.CodeForbidden, "")
		beat := object{"id": "db", "epoch": g.addLease("other"), "seq": 1}
		if got := s.request(wire.OpHeartbeat, beat); got["op"] != wire.OpError {
			t.Errorf("a foreign epoch under an own id: %v", got)
		}
	})
}

func TestBatchRenewsOnlyTheIDsOfItsToken(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := showing(g.addRole(wire.RoleGateway, "web-*"))
		own, foreign := g.addLease("web-1"), g.addLease("db")
		renewWith := func(epoch uint64) *reply {
			return g.do("POST", wire.PathHeartbeats, fmt.Sprintf(`{"beats":[[%d,1],[%d,1]]}`, own, epoch), token)
		}
		renewWith(foreign).is(403)
		g.dialSession(token).request(wire.OpHeartbeats, object{"beats": [][]uint64{{foreign, 1}}}).refused(t, wire.CodeForbidden, "")

		g.node.lagBehind(&registry.Grant{NS: wire.DefaultNS, ID: "db-2", TTL: 1000})
		renewWith(g.node.Revision() + 1).is(403)
		g.node.lagBehind(&registry.Grant{NS: wire.DefaultNS, ID: "web-2", TTL: 1000})
		if got := into[wire.HeartbeatsResult](renewWith(g.node.Revision() + 1).is(200)); got.Accepted != 2 {
			t.Errorf("with a lease that the node had yet to apply: %+v", got)
		}
		got := into[wire.HeartbeatsResult](renewWith(999).is(200))
		if want := []wire.RejectedBeat{{Epoch: 999, Seq: 1, Code: wire.CodeLeaseNotFound}}; got.Duplicates != 1 || !slices.Equal(got.Rejected, want) {
			t.Errorf("with an epoch of the future: %+v", got)
		}
	})
}

func TestOperatorChangesNothingButTheState(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token, epoch := showing(g.addRole(wire.RoleOperator)), g.addLease("a")
		for _, more := range []string{`"address":"x"`, `"port":1`, `"tags":[]`, `"meta":{}`} {
			g.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,"state":"draining",%s}`, epoch, more), token).is(403)
		}
		g.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, epoch), token).is(200)
		s := g.dialSession(token)
		s.request(wire.OpUpdate, object{"id": "a", "epoch": epoch, "port": 1}).refused(t, wire.CodeForbidden, "")
		s.request(wire.OpUpdate, object{"id": "a", "epoch": epoch, "state": "alive"}).ok(t)

		g.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, epoch), showing(g.addRole(wire.RoleService, "a"))).is(200)
		if lines := g.auditLines("action", "drain"); len(lines) != 2 || lines[0]["state"] != "draining" || lines[1]["state"] != "alive" {
			t.Errorf("want the two changes of the operator in the audit log: %v", lines)
		}
	})
}

func TestBoundTokenSeesNoOtherNamespace(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		holds := []wire.Held{{NS: "a", Held: 1, Reason: "silent"}, {NS: "b", Held: 2, Reason: "silent"}}
		g.node.members.Protection = wire.Protection{Active: true, Holds: holds}
		for ns, want := range map[string][]wire.Held{"b": holds[1:], "c": nil} {
			token := g.addToken(policy.Token{Role: wire.RoleAdmin, Namespaces: []string{ns}})
			got := into[wire.Cluster](g.do("GET", wire.PathCluster, "", showing(token)).is(200)).Protection
			if got.Active != (want != nil) || !slices.Equal(got.Holds, want) {
				t.Errorf("namespace %s sees %+v", ns, got)
			}
			for _, path := range []string{wire.PathAlive, wire.PathMetrics, wire.PathUnsecured, wire.PathTokens, wire.PathSnapshot} {
				g.do("GET", path, "", showing(token)).is(403)
			}
			a := into[wire.Access](g.do("GET", wire.PathAccess, "", showing(token)).is(200))
			if a.Token.ID != token.ID || !slices.Contains(a.Permissions, api.PermissionEvict) || slices.Contains(a.Permissions, api.PermissionManageTokens) {
				t.Errorf("access: %+v", a)
			}
			s := g.dialSession(showing(token))
			s.request(wire.OpWatch, object{"ns": ns}).ok(t)
			s.request(wire.OpUnwatch, object{"watch": 1}).ok(t)
		}
	})
}

func TestAuthorizeDeniesByDefault(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		for permission, want := range map[string]string{api.PermissionEvict: wire.FirstTokenID, "": "", "nonsense": ""} {
			if id, err := g.api.Authorize(t.Context(), netip.Addr{}, g.first.Text(), permission, "a", "b"); id != want || (err == nil) != (want != "") {
				t.Errorf("permission %q: %q, %v", permission, id, err)
			}
		}
		if code := g.authorizeCode("", "a"); code != wire.CodeUnauthenticated {
			t.Errorf("without a token: %q", code)
		}
	})
}

func TestAuditLogNamesWhoDidIt(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		admin := g.addRole(wire.RoleAdmin)
		token := showing(admin)
		g.addLease("a")
		if c := into[wire.Certificate](g.do("DELETE", "/v1/leases/a?evict=true", "", token).is(200)); c.EvictedBy != admin.ID {
			t.Errorf("certificate: %+v", c)
		}
		g.do("POST", wire.PathRelease, "", token).is(200)
		g.do("DELETE", wire.PathNodes+"/n2", "", token).is(200)
		g.do("POST", wire.PathTransfer, "", token).is(200)
		g.node.backup = "backup"
		g.do("GET", wire.PathSnapshot, "", token).is(200)
		g.send("POST", wire.PathRestore, []byte("backup"), token, header("Content-Type", wire.TypeBackup)).is(200)
		made := into[wire.CreatedToken](g.do("POST", wire.PathTokens, `{"role":"reader"}`, token).is(201))
		g.do("DELETE", wire.PathTokens+"/"+made.ID, "", token).is(200)
		g.do("DELETE", wire.PathNodes+"/n9", "", token).is(404)

		var got []string
		for _, line := range g.auditLines("token", admin.ID) {
			got = append(got, fmt.Sprint(line["action"], " ", line["outcome"]))
		}
		if want := []string{
			"evict done", "release done", "remove_node done", "transfer done", "backup done", "restore done",
			"token_create done", "token_revoke done", "remove_node failed",
		}; !slices.Equal(got, want) {
			t.Errorf("audit log:\n%s", &g.audit)
		}
	})
}

func TestOptionalTokensNameUnsecuredClients(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		g.do("PUT", "/v1/leases/a", "").is(201)
		g.do("DELETE", "/v1/leases/a?evict=true", "").is(200)
		g.dialSession().register("b")
		g.do("GET", "/healthz", "").is(200)
		g.do("PUT", "/v1/leases/c", "", showing(g.addRole(wire.RoleReader))).is(403)
		g.do("PUT", "/v1/leases/c", "", header("Authorization", "Bearer rc_wrong")).is(401)
		g.expectMetric(`rollcall_unsecured_requests_total{reason="no_token"} 3`)
		list := func() wire.UnsecuredClients {
			return into[wire.UnsecuredClients](g.do("GET", wire.PathUnsecured, "", showing(g.first)).is(200))
		}
		if got := list().Clients; len(got) != 1 || got[0].ID != "b" || !got[0].NoToken || !got[0].PlainText {
			t.Errorf("clients: %+v", got)
		}
		address := netip.MustParseAddr("2001:db8::")
		for range 1100 {
			address = address.Next()
			if _, err := g.api.Authorize(t.Context(), address, "", api.PermissionFind, "a", ""); err != nil {
				t.Fatal(err)
			}
		}
		if got := list(); len(got.Clients) != 1000 || !got.Truncated {
			t.Errorf("%d clients, truncated: %v", len(got.Clients), got.Truncated)
		}
		time.Sleep(11 * time.Minute)
		if got := list(); len(got.Clients) != 1 || got.Clients[0].NoToken || got.Truncated {
			t.Errorf("want only this request, which is in plain text: %+v", got)
		}
	})
}

func TestRequestsOfATokenCannotStarveItsRenewals(t *testing.T) {
	testGuarded(t, api.Config{Rates: api.Rates{Requests: 0.1, Renewals: 2}}, func(t *testing.T, g *guardedServer) {
		token := showing(g.addRole(wire.RoleGateway))
		s := g.dialSession(token)
		if wait := g.do("GET", "/v1/alive", "", token).is(429).Header.Get("Retry-After"); wait != "10" {
			t.Errorf("Retry-After: %s", wait)
		}
		s.request(wire.OpWatch, nil).refused(t, wire.CodeRateLimited, "")
		epoch := g.addLease("a") // with another token

		single, batch := fmt.Sprintf(`{"epoch":%d,"seq":1}`, epoch), fmt.Sprintf(`{"beats":[[%d,1],[%[1]d,1]]}`, epoch)
		for _, status := range []int{200, 429} {
			g.do("POST", wire.PathHeartbeats, batch, token).is(status)
			g.do("POST", "/v1/leases/a/heartbeat", single, token).is(status)
			if got := s.request(wire.OpHeartbeat, object{"id": "a", "epoch": epoch, "seq": 1}); (got["op"] == wire.OpOK) != (status == 200) {
				t.Errorf("want %d: %v", status, got)
			}
		}
		time.Sleep(10 * time.Second)
		g.do("GET", "/v1/alive", "", token).is(200)
	})
}

func TestNamespaceAtItsQuotaGets429(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{NamespaceWatches: 2}}, func(t *testing.T, g *guardedServer) {
		token := showing(g.first)
		g.node.do(&registry.SetQuotas{Quotas: policy.Quotas{Leases: 1}})
		g.addLease("a")
		g.do("PUT", "/v1/leases/b", "", token).refuses(wire.CodeQuotaExceeded)

		g.watch("", token).snapshot()
		s := g.dialSession(token)
		s.request(wire.OpWatch, nil).ok(t)
		s.request(wire.OpWatch, nil).refused(t, wire.CodeQuotaExceeded, "")
		g.do("GET", "/v1/watch", "", token).refuses(wire.CodeQuotaExceeded)
		g.do("GET", "/v1/watch?ns=other", "", token).is(200)

		s.request(wire.OpUnwatch, object{"watch": 1}).ok(t)
		g.do("GET", "/v1/watch", "", token).is(200)
		s.request(wire.OpWatch, nil).ok(t)
		s.ws.Close()
		synctest.Wait()
		g.do("GET", "/v1/watch", "", token).is(200)
	})
}
