package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestEveryNodeListsTheLastUseOnAnyNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(3)
		token := s.createToken(wire.NewToken{Role: wire.RoleReader}).Token

		expectUse := func(want time.Time, complete bool) {
			for _, r := range c.nodes {
				var list wire.Tokens
				asked := time.Now()
				s.newClient(r.host, viaNetHTTP).send(s.adminToken, "GET "+wire.PathTokens, "").decodeInto(c.t, &list)
				if got := list.Tokens[1].UsedAt.Time(); got.Sub(want).Abs() > time.Second || list.UsesComplete != complete {
					c.t.Errorf("%s says %v, complete: %v; want %v, %v", r.name, got, list.UsesComplete, want, complete)
				}
				if waited := time.Since(asked); waited >= askLeaderFor/2 {
					c.t.Errorf("%s has waited for %v", r.name, waited)
				}
			}
		}

		leader, follower := c.awaitLeader(), c.anyFollower()
		var used time.Time
		for _, r := range []*runningNode{follower, leader} {
			used = time.Now()
			s.newClient(r.host, viaNetHTTP).send(token, "GET "+wire.PathAccess, "")
			sleep(time.Minute)
			expectUse(used, true)
		}

		c.isolateNode(follower)
		c.killNode(follower)
		sleep(time.Minute)
		expectUse(used, false)
	})
}
