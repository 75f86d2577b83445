package node

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const foreignService = "is bound to the services"

// expect sends a request, and checks the status and a part of the response.
func (h *httpsClient) expect(token, request, body string, status int, text string) answer {
	h.cluster.t.Helper()
	a := h.send(token, request, body)
	if a.status != status || !strings.Contains(string(a.body), text) {
		h.cluster.t.Errorf("%s %s by %s: %d %s\nwant %d %s", request, body, h.way, a.status, a.body, status, text)
	}
	return a
}

// grantAsAdmin registers a lease at the leader, so that followers may not know it yet.
func (s *securedCluster) grantAsAdmin(id, body string) uint64 {
	var g wire.Grant
	s.newClient(s.awaitLeader().host, viaNetHTTP).send(s.adminToken, "PUT /v1/leases/"+id, body).decodeInto(s.t, &g)
	return g.Epoch
}

func TestTokenStaysWithinItsServices(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(3)
		token := s.createToken(wire.NewToken{Role: wire.RoleAdmin, Services: []string{"cron", "web-*"}}).Token
		for _, way := range []string{viaLoop, viaNetHTTP} {
			h := s.newClient(c.anyFollower().host, way)
			pay := s.grantAsAdmin("pay-1", `{"service":"pay","ttl_ms":60000}`)
			h.expect(token, "PUT /v1/leases/pay-1", `{"service":"cron"}`, 403, foreignService)
			own := s.grantAsAdmin("own", `{"service":"web-a","ttl_ms":60000}`)
			s.mustAdmin("POST /v1/leases/job/ping?service=pay", "", nil)
			s.mustAdmin("POST /v1/leases/dead/ping?service=pay&exit=1", "", nil)
			for _, r := range []struct {
				request, body string
				status        int
			}{
				{"PUT /v1/leases/a", `{"service":"pay"}`, 403},
				{"PUT /v1/leases/a", `{"service":"web"}`, 403},
				{"PUT /v1/leases/own", `{"service":"pay"}`, 403},
				{"PUT /v1/leases/pay-1", `{}`, 403},
				{"PUT /v1/leases/agent:a", `{"service":"rollcall-agent"}`, 403},
				{"PUT /v1/leases/a", fmt.Sprintf(`{"service":"pay","parent":{"id":"own","epoch":%d}}`, own), 403},
				{"POST /v1/leases", `{"service":"pay"}`, 403},
				{"POST /v1/leases", `{"service":"cron"}`, 201},
				{"POST /v1/leases", `{"lock":"nightly"}`, 201},
				{"POST " + wire.PathRegistrations, `{"leases":[{"id":"b","service":"cron"},{"id":"c","service":"pay"}]}`, 403},
				{"POST " + wire.PathRegistrations, `{"leases":[{"id":"pay-1","service":"cron"}]}`, 403},
				{"POST " + wire.PathRegistrations, `{"leases":[{"id":"b","service":"cron"}]}`, 200},
				{"PATCH /v1/leases/pay-1", fmt.Sprintf(`{"epoch":%d,"address":"10.6.6.6"}`, pay), 403},
				{"PATCH /v1/leases/own", fmt.Sprintf(`{"epoch":%d,"address":"10.0.0.9"}`, own), 200},
				{"PATCH /v1/leases/own", fmt.Sprintf(`{"epoch":%d,"address":"10.0.0.9"}`, own+1000), 404},
				{"POST /v1/leases/own/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, own), 200},
				{"POST /v1/leases/pay-1/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, pay), 403},
				{"POST /v1/heartbeats", fmt.Sprintf(`{"beats":[[%d,2],[%d,1]]}`, own, pay), 403},
				{"POST /v1/heartbeats", fmt.Sprintf(`{"beats":[[%d,2]]}`, own), 200},
				{fmt.Sprint("DELETE /v1/leases/pay-1?epoch=", pay), "", 403},
				{"DELETE /v1/leases/pay-1?evict=true", "", 403},
				{"DELETE /v1/leases/own?evict=true", "", 200},
				{"POST /v1/leases/backup/ping?service=pay", "", 403},
				{"POST /v1/leases/job/ping", "", 403},
				{"POST /v1/leases/job/ping?service=cron", "", 403},
				{"POST /v1/leases/dead/ping", "", 403},
				{"POST /v1/leases/dead/ping?service=cron", "", 403},
				{"POST /v1/leases/new/ping?service=cron&exit=1", "", 200},
				{"POST /v1/leases/new/ping", "", 201},
				{"POST " + wire.PathRelease, `{}`, 403},
				{"GET " + wire.PathTicketKeys, "", 403},
			} {
				h.expect(token, r.request, r.body, r.status, map[int]string{403: foreignService}[r.status])
			}
			h.expect(token, "GET /v1/leases/new", "", 200, `"service":"cron"`)
			h.expect(token, "POST "+wire.PathTokens, `{"role":"admin"}`, 403, "without bindings")
			h.expect(token, "GET "+wire.PathAccess, "", 200, `"services":["cron","web-*"]`)

			// A proxy's connection carries another token after one that may renew the lease.
			h.expect(s.adminToken, "POST /v1/leases/pay-1/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, pay), 200, "")
			h.expect(s.createToken(wire.NewToken{Role: wire.RoleService, Services: []string{"pay"}}).Token,
				"POST /v1/leases/pay-1/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":2}`, pay), 200, "")
			h.expect(token, "POST /v1/leases/pay-1/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":3}`, pay), 403, foreignService)
		}
		s.admin.expect(s.adminToken, "DELETE "+wire.PathTokens+"/first", "", 400, "the only one")
	})
}

func TestSessionStaysWithinItsServices(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		pay := s.grantAsAdmin("pay-1", `{"service":"pay"}`)
		conn, _ := s.openSession(testHost(1), viaFirstFrame, s.createToken(wire.NewToken{Role: wire.RoleGateway, Services: []string{"web"}}).Token)
		defer conn.Close()
		for members, status := range map[string]int{
			`"op":"register","id":"a","service":"web"`:                            200,
			`"op":"register","id":"b","service":"pay"`:                            403,
			`"op":"register","id":"pay-1","service":"web"`:                        403,
			fmt.Sprintf(`"op":"heartbeat","id":"pay-1","epoch":%d,"seq":1`, pay):  403,
			fmt.Sprintf(`"op":"heartbeats","beats":[[%d,1]]`, pay):                403,
			fmt.Sprintf(`"op":"update","id":"pay-1","epoch":%d,"port":6666`, pay): 403,
			fmt.Sprintf(`"op":"leave","id":"pay-1","epoch":%d`, pay):              403,
		} {
			if a := s.sendFrame(conn, `{"rid":1,`+members+`}`); a.status != status {
				c.t.Errorf("%s: %d %s", members, a.status, a.body)
			}
		}
	})
}

func TestGatewayRenewsItsLeasesBesideOneOfAForeignService(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		token := s.createToken(wire.NewToken{Role: wire.RoleGateway, Services: []string{"web"}}).Token
		client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{testHost(1)}, Token: token, Transport: s.admin.transport})
		if err != nil {
			c.t.Fatal(err)
		}
		defer client.Close()
		gateway, err := clientsdk.NewGateway(client, clientsdk.GatewayConfig{})
		if err != nil {
			c.t.Fatal(err)
		}
		epochs := map[string]uint64{"web": s.grantAsAdmin("web", `{"service":"web"}`), "pay": s.grantAsAdmin("pay", `{"service":"pay"}`)}
		for id, epoch := range epochs {
			if err := errors.Join(gateway.Track(id, epoch, 0), gateway.Beat(id)); err != nil {
				c.t.Fatal(err)
			}
		}
		sleep(time.Second)
		s.admin.expect(token, "GET /v1/leases/web", "", 200, `"seq":1`)
		s.admin.expect(token, "GET /v1/leases/pay", "", 200, `"seq":0`)
	})
}

func TestChildInheritsNoForeignOwner(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(3)
		token := s.createToken(wire.NewToken{Role: wire.RoleService, IDs: []string{"web-*"}}).Token
		h := s.newClient(c.anyFollower().host, viaLoop)
		parent := func(id, body string) string {
			return fmt.Sprintf(`"parent":{"id":%q,"epoch":%d}`, id, s.grantAsAdmin(id, body))
		}
		ann := parent("web-1", `{"owner":"ann"}`)
		h.expect(token, "PUT /v1/leases/web-c", `{`+ann+`}`, 403, "inherits")
		h.expect(token, "POST "+wire.PathRegistrations, `{`+ann+`,"leases":[{"id":"web-c"}]}`, 403, "inherits")
		h.expect(token, "PUT /v1/leases/web-c", `{"owner":"web-user",`+ann+`}`, 201, "")
		h.expect(token, "PUT /v1/leases/web-d", `{`+parent("web-2", `{"owner":"web-user"}`)+`}`, 201, "")
		h.expect(token, "PUT /v1/leases/web-e", `{`+parent("web-3", `{}`)+`}`, 201, "")
		h.expect(token, "PUT /v1/leases/web-f", fmt.Sprintf(`{"parent":{"id":"web-4","epoch":%d}}`, s.grantAsAdmin("x", `{}`)+1), 404, "parent")
	})
}

func TestConsulAPIKeepsATokenWithinItsServices(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		admin := c.startConsul(c.awaitLeader())
		bound := admin
		admin.token, bound.token = s.adminToken, s.createToken(wire.NewToken{Role: wire.RoleService, Services: []string{"web"}}).Token
		s.grantAsAdmin("native", `{"service":"pay"}`)
		admin.want(`PUT agent/service/register {"Name":"pay","Check":{"TTL":"1m"}}`, 200, "")
		admin.want(`PUT catalog/register {"Node":"db","Address":"10.0.0.7","Service":{"Service":"pay"}}`, 200, "")
		for _, request := range []string{
			`agent/service/register {"ID":"a","Name":"pay"}`,
			`agent/service/register {"ID":"pay","Name":"web"}`,
			`agent/service/register {"ID":"native","Name":"web"}`,
			`agent/service/deregister/pay`,
			`agent/service/maintenance/pay?enable=true`,
			`agent/check/pass/service:pay`,
			`agent/check/register {"Name":"c","ServiceID":"pay","TTL":"1m"}`,
			`catalog/register {"Node":"new","Address":"10.6.6.6","Service":{"Service":"pay"}}`,
			`catalog/register {"Node":"db","Address":"10.6.6.6","Service":{"Service":"web"}}`,
			`catalog/register {"Node":"rollcall","Address":"10.6.6.6"}`,
			`catalog/deregister {"Node":"db"}`,
			`catalog/deregister {"Node":"db","ServiceID":"pay"}`,
		} {
			bound.want("PUT "+request, 403, foreignService)
		}
		for _, request := range []string{
			`agent/service/register {"Name":"web","Check":{"TTL":"1m"}}`,
			`agent/check/pass/service:web`,
			`agent/service/deregister/web`,
			`catalog/register {"Node":"db","Address":"10.0.0.7","Service":{"Service":"web"}}`,
			`catalog/register {"Node":"new","Address":"10.0.0.8","Service":{"Service":"web"}}`,
			`catalog/deregister {"Node":"new"}`,
			`session/create {}`,
		} {
			bound.want("PUT "+request, 200, "")
		}
	})
}

func TestAgentRouteKeepsATokenWithinItsServices(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		token := s.createToken(wire.NewToken{Role: wire.RoleService, IDs: []string{"agent:m1"}, Services: []string{"web"}}).Token
		var machine wire.Grant
		s.admin.expect(token, "PUT /v1/leases/agent:m1", `{"service":"rollcall-agent"}`, 201, "").decodeInto(c.t, &machine)
		update := func(service string) string {
			return fmt.Sprintf(`{"epoch":%d,"records":{"node/m1":{"Node":{"Address":"10.0.1.1"}},`+
				`"service/%[2]s@m1":{"Service":{"ID":%[2]q,"Service":%[2]q}}}}`, machine.Epoch, service)
		}
		const route = "PUT " + wire.PathCatalogNodes + "/m1"
		s.admin.expect(token, route, update("pay"), 400, foreignService)

		// The token that counts is the one that was admitted.
		req, _ := http.NewRequestWithContext(c.t.Context(), http.MethodPut, "https://"+testHost(1)+":7700"+wire.PathCatalogNodes+"/m1", strings.NewReader(update("pay")))
		req.Header = http.Header{"Authorization": {"Bearer " + token}, "X-Consul-Token": {"other"}, "Content-Type": {wire.TypeJSON}}
		resp, err := s.admin.transport.RoundTrip(req)
		if err != nil {
			c.t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusBadRequest {
			c.t.Errorf("with a second token: %s", resp.Status)
		}

		// What a wider token has left behind goes.
		s.admin.expect(s.adminToken, route, update("pay"), 200, "pay@m1")
		s.admin.expect(token, route, update("web"), 200, `"keys":["node/m1","service/web@m1"]`)
	})
}

func TestRelayedRefusalHasSubcode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(3)
		token := s.createToken(wire.NewToken{Role: wire.RoleService, Services: []string{"web"}})
		follower := s.newClient(c.anyFollower().host, viaNetHTTP)
		detail := "token " + token.ID + ` is bound to the services web: use another token for the service "pay" of "pay@x", created with --service "pay"`

		var relayed wire.RelayResult
		relay := fmt.Sprintf(`{"method":"PUT","path":"/v1/catalog/register","body":%q}`, `{"Node":"x","Address":"h","Service":{"Service":"pay"}}`)
		follower.expect(token.Token, "POST "+wire.PathCatalogRelay, relay, 200, "").decodeInto(c.t, &relayed)

		want := wire.RelayResult{
			Status: http.StatusForbidden, Body: "Permission denied: " + detail, Subcode: wire.SubcodeBoundToServices,
			ContentType: relayed.ContentType, Revision: relayed.Revision,
		}
		if relayed != want {
			c.t.Errorf("got %+v, want %+v", relayed, want)
		}

		var refused wire.Problem
		update := `{"epoch":1,"records":{"service/pay@x":{"Service":{"ID":"pay","Service":"pay"}}}}`
		follower.expect(token.Token, "PUT "+wire.PathCatalogNodes+"/x", update, 400, "").decodeInto(c.t, &refused)

		if want := "records: " + detail; refused.Detail != want || refused.Code != wire.CodeInvalidRequest {
			c.t.Errorf("got %+v, want an invalid request with the detail %q", refused, want)
		}
	})
}
