package node

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// deviceRequests are the routes and operations that admit a device, for its own id. They are written
// from docs/operating/security.md. Every other one must refuse a device, so a new route is closed.
var deviceRequests = []string{
	"PUT /v1/leases/{id}", "GET /v1/leases/{id}", "PATCH /v1/leases/{id}", "DELETE /v1/leases/{id}",
	"POST /v1/leases/{id}/heartbeat", "POST /v1/registrations", "GET /v1/leases/{id}/history", "GET /v1/jobs/{id}",
	"GET /v1/mailboxes/{id}", "GET /v1/mailboxes/{id}/messages", "GET /v1/mailboxes/{id}/messages/{msg}",
	"POST /v1/mailboxes/{id}/ack", "POST /v1/mailboxes/{id}/nack",
	"GET /v1/mailboxes/{id}/waiting", "GET /v1/mailboxes/{id}/dead", "POST /v1/mailboxes/{id}/dead/{msg}/requeue", "POST /v1/mailboxes/{id}/discard",
	"GET /v1/owners/{id}/messages", "GET /v1/owners/{id}/messages/{msg}",
	"register", "registrations", "join", "heartbeat", "update", "leave", "ack", "nack", "rewind",
}

// openToDevices are the routes and operations that tell a device nothing about others.
var openToDevices = []string{"GET /v1/access", "GET /v1/session", "missed", "unwatch"}

// deviceAdmitted reports whether the device of an id may send the request of a row, which concerns web-1.
func deviceAdmitted(id, name string, row accessRow) bool {
	switch {
	case row.scope == withoutToken, slices.Contains(openToDevices, name):
		return true
	case row.scope == everyID, row.roles == operatorRoles:
		return false
	}
	return id == "web-1" && slices.Contains(deviceRequests, name)
}

func TestDeviceReachesOnlyItsOwnLeaseAndMail(t *testing.T) {
	rows := routeRows(t)
	runInBubble(t, func(c *cluster) {
		f := &accessFixture{securedCluster: c.startSecuredNodes(1)}
		f.mustAdmin("PUT /v1/leases/bystander", `{"ttl_ms":3600000}`, &f.bystander)

		for _, id := range []string{"web-1", "web-9"} {
			asked := wire.NewToken{Role: wire.RoleDevice, Namespaces: []string{"shop"}, IDs: []string{id}, Services: []string{"web"}}
			token := f.createToken(asked).Token

			check := func(name string, row accessRow, send func() answer) {
				want := http.StatusForbidden
				if deviceAdmitted(id, name, row) {
					want = row.status
				}

				f.prepare(row)
				if a := send(); a.status != want {
					c.t.Errorf("%s %s as the device %s: got %d, want %d: %.300s", row.request, row.body, id, a.status, want, a.body)
				}
			}

			for _, way := range []string{viaLoop, viaNetHTTP} {
				client := f.newClient(testHost(1), way)
				for _, route := range api.Routes() {
					if way == viaLoop && route.Loop == 0 {
						continue
					}

					name := route.Method + " " + route.Path
					for _, row := range rowsOf(rows, name) {
						check(name, row, func() answer { return client.send(token, f.fill(row.request), f.fill(row.body)) })
					}
				}
			}

			for _, row := range frameRows {
				conn, _ := f.openSession(testHost(1), viaHandshake, token)
				check(row.request, row, func() answer {
					return f.sendFrame(conn, fmt.Sprintf(`{"op":%q,"rid":1,"ns":"shop",%s}`, row.request, f.fill(row.body)))
				})
				conn.Close()
			}
		}
	})
}

func (s *securedCluster) createValveToken() string {
	asked := wire.NewToken{Role: wire.RoleDevice, Namespaces: []string{wire.DefaultNS}, IDs: []string{"valve-7"}, Services: []string{"valves"}}
	return s.createToken(asked).Token
}

func TestDeviceChecksANodeWithoutSeeingItsList(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		token := s.createValveToken()

		before := s.admin.expect(token, "HEAD /v1/alive?limit=1", "", 200, "")
		if got := before.header.Get(wire.HeaderLeader); got == "" {
			c.t.Errorf("got the headers %v, want the leader among them", before.header)
		}

		s.grantAsAdmin("valve-8", `{"service":"valves"}`)
		after := s.admin.expect(token, "HEAD /v1/alive?limit=1", "", 200, "")
		for _, name := range []string{"Content-Length", "ETag"} {
			if got, want := after.header.Get(name), before.header.Get(name); got != want {
				c.t.Errorf("%s with another valve: got %q, want %q as without one", name, got, want)
			}
		}

		s.admin.expect(token, "GET /v1/alive?limit=1", "", 403, "has the role device")
		s.admin.expect(token, "HEAD /v1/alive?ns=chat", "", 403, "")
	})
}

func TestConsulAPIRefusesADevice(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		valve := c.startConsul(c.awaitLeader())
		valve.token = s.createValveToken()

		valve.want(`PUT agent/service/register {"ID":"valve-7","Name":"valves"}`, 403, "has the role device")
		valve.want("GET catalog/services", 403, "has the role device")
	})
}
