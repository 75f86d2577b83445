package node

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func (s *securedCluster) createValveToken() string {
	return s.createToken(wire.NewToken{Role: wire.RoleDevice, IDs: []string{"valve-7"}, Services: []string{"valves"}}).Token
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

func TestDeviceReadsOnlyItsOwnHistory(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		token := s.createValveToken()
		s.grantAsAdmin("valve-7", `{"service":"valves"}`)
		s.grantAsAdmin("valve-8", `{"service":"valves"}`)

		s.admin.expect(token, "GET /v1/leases/valve-7/history", "", 200, "valve-7")
		s.admin.expect(token, "GET /v1/leases/valve-8/history", "", 403, "is bound to the ids")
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
