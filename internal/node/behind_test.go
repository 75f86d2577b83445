package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/pulse"
)

// awaitClose reads a session until the node closes it, and returns the close code.
func awaitClose(conn *websocket.Conn, within time.Duration) int {
	conn.SetReadDeadline(time.Now().Add(within))
	for {
		if _, _, err := conn.ReadMessage(); err != nil {
			if closed, ok := errors.AsType[*websocket.CloseError](err); ok {
				return closed.Code
			}
			return 0
		}
	}
}

// startSecuredEdge adds an edge to three secured voters.
func (c *cluster) startSecuredEdge() (*securedCluster, *runningNode) {
	s := c.startSecuredNodes(3)
	cfg := config.Config{Edge: true, Security: c.awaitLeader().cfg.Security, Mail: config.Mail{MaxAttempts: 1}}
	edge := c.startNodeAt("n4", testHost(4), cfg)
	c.awaitReady()
	sleep(time.Second)
	return s, edge
}

// expectRenewals sends a heartbeat on each transport, and checks the statuses. conn may be nil.
func (s *securedCluster) expectRenewals(r *runningNode, token string, conn *websocket.Conn, g *wire.Grant, want int) {
	s.t.Helper()
	check := func(way string, got answer) {
		s.t.Helper()
		if g.Seq++; got.status != want {
			s.t.Errorf("a renewal by %s gets %d, want %d: %s", way, got.status, want, got.body)
		}
	}

	for _, way := range []string{viaLoop, viaNetHTTP} {
		check(way, s.newClient(r.host, way).send(token, "POST /v1/leases/a/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":%d}`, g.Epoch, g.Seq+1)))
	}
	check("a batch", s.newClient(r.host, viaNetHTTP).send(token, "POST "+wire.PathHeartbeats, fmt.Sprintf(`{"beats":[[%d,%d]]}`, g.Epoch, g.Seq+1)))
	if conn != nil {
		check("a session", s.sendFrame(conn, fmt.Sprintf(`{"op":"heartbeat","rid":1,"id":"a","epoch":%d,"seq":%d}`, g.Epoch, g.Seq+1)))
	}
}

// expectSentAway checks that a node closes a session in time, and then refuses sessions and renewals at once.
func (s *securedCluster) expectSentAway(r *runningNode, conn *websocket.Conn, within time.Duration, token string, g *wire.Grant) {
	s.t.Helper()
	if code := awaitClose(conn, within); code != websocket.CloseTryAgainLater {
		s.t.Errorf("the session ends with code %d", code)
	}

	sleep(300 * time.Millisecond)
	began := time.Now()
	if s.expectRenewals(r, token, nil, g, 503); time.Since(began) > 100*time.Millisecond {
		s.t.Errorf("the refusals took %v", time.Since(began))
	}
	if _, refusal := s.openSession(r.host, viaHandshake, s.adminToken); refusal.status != 503 {
		s.t.Errorf("a new session gets %d", refusal.status)
	}
}

func TestAnEdgeWithAFullDiskSendsItsClientsAway(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s, edge := c.startSecuredEdge()
		token := s.createToken(wire.NewToken{Role: wire.RoleGateway})
		g := &wire.Grant{ID: "a", Epoch: s.grantAsAdmin("a", `{"ttl_ms":600000}`)}
		conn, _ := s.openSession(edge.host, viaHandshake, token.Token)
		defer conn.Close()
		s.expectRenewals(edge, token.Token, conn, g, 200)

		edge.diskSize.Store(1)
		s.mustAdmin("DELETE "+wire.PathTokens+"/"+token.ID, "", nil)
		s.expectSentAway(edge, conn, 1100*time.Millisecond, token.Token, g)

		edge.diskSize.Store(0)
		c.awaitReady()
		s.expectRenewals(edge, token.Token, nil, g, 401)
		again, _ := s.openSession(edge.host, viaHandshake, s.adminToken)
		defer again.Close()
		sleep(3 * time.Second)
		s.expectRenewals(edge, s.adminToken, again, g, 200)
	})
}

func TestAnEdgeWithAFullDiskRefusesTheRenewalsOfTickets(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		edge := c.startNodeAt("n4", testHost(4), config.Config{Edge: true})
		c.awaitReady()
		sleep(15 * time.Second) // the leader raises the rules level to that of tickets
		_, sign := c.addTicketSigner()
		send := func(r *runningNode, path string, body any, want int) answer {
			got, err := c.sendRequestTo(r.host, "POST", path, body, "Authorization", "Bearer "+sign("ann"))
			if c.must(err); got.status != want {
				t.Errorf("%s on %s gets %d, want %d: %s", path, r.name, got.status, want, got.body)
			}
			return got
		}

		var g wire.Grant
		send(edge, wire.PathLeases, map[string]any{"ttl_ms": 30_000}, 201).decodeInto(t, &g)
		edge.diskSize.Store(1)
		c.grantLease(c.awaitLeader(), "unapplied", time.Hour)
		sleep(time.Second)

		path, beat := wire.PathLeases+"/"+g.ID+"/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: 1}
		var p wire.Problem
		if send(edge, path, beat, 503).decodeInto(t, &p); p.Code != wire.CodeTooStale || !p.Retryable {
			t.Errorf("the refusal is %+v", p)
		}
		send(c.awaitLeader(), path, beat, 200)
	})
}

func TestANodeThatLacksAnnouncedEntriesSendsItsClientsAway(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s, edge := c.startSecuredEdge()
		g := &wire.Grant{ID: "a", Epoch: s.grantAsAdmin("a", `{"ttl_ms":600000}`)}
		conn, _ := s.openSession(edge.host, viaHandshake, s.adminToken)
		defer conn.Close()

		const lacking = 20
		_, err := edge.pulses.Handle(pulse.Message{Term: edge.store.Term(), Committed: edge.store.Applied() + lacking}.Pack(), time.Now())
		c.must(err)
		sleep(9 * time.Second)
		s.expectRenewals(edge, s.adminToken, conn, g, 200)
		s.expectSentAway(edge, conn, 2500*time.Millisecond, s.adminToken, g)

		for range lacking {
			s.grantAsAdmin("b", "")
		}
		c.awaitReady()
		s.expectRenewals(edge, s.adminToken, nil, g, 200)
	})
}

func TestAStaleNodeCatchesUpBeforeItForwardsARenewal(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		for _, way := range []string{viaLoop, viaHandshake} {
			runInBubble(t, func(c *cluster) {
				s, edge := c.startSecuredEdge()
				token := s.createToken(wire.NewToken{Role: wire.RoleGateway})
				epoch := s.grantAsAdmin("a", `{"ttl_ms":600000}`)
				conn, _ := s.openSession(edge.host, viaHandshake, token.Token)
				defer conn.Close()

				c.isolateNode(edge)
				want := 200
				if revoked {
					s.mustAdmin("DELETE "+wire.PathTokens+"/"+token.ID, "", nil)
					want = 401
				}
				sleep(20 * time.Second)
				edge.writeDelay.Store(int64(100 * time.Millisecond)) // the link to the leader is back before the entries
				c.reconnectNode(edge)

				got := 503
				for seq := 1; got == 503 && seq < 30; seq++ {
					beat := fmt.Sprintf(`"epoch":%d,"seq":%d}`, epoch, seq)
					if way == viaLoop {
						got = s.newClient(edge.host, way).send(token.Token, "POST /v1/leases/a/heartbeat", "{"+beat).status
					} else {
						got = s.sendFrame(conn, `{"op":"heartbeat","rid":1,"id":"a",`+beat).status
					}
				}

				var l wire.Lease
				sleep(2 * time.Second)
				if s.mustAdmin("GET /v1/leases/a", "", &l); got != want || revoked && l.Seq > 0 {
					t.Errorf("by %s, a renewal gets %d, want %d; the lease has seq %d", way, got, want, l.Seq)
				}
			})
		}
	}
}

func TestSessionsOutlastSlowCommitsAndTheLossOfTheLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s, edge := c.startSecuredEdge()
		epoch := s.grantAsAdmin("a", `{"ttl_ms":600000}`)
		conn, _ := s.openSession(edge.host, viaHandshake, s.adminToken)
		defer conn.Close()
		seq := 0
		renewFor := func(d time.Duration) (got answer) {
			for began := time.Now(); time.Since(began) < d; sleep(500 * time.Millisecond) {
				seq++
				got = s.sendFrame(conn, fmt.Sprintf(`{"op":"heartbeat","rid":1,"id":"a","epoch":%d,"seq":%d}`, epoch, seq))
			}
			return got
		}

		c.delayWrites(800 * time.Millisecond)
		renewFor(30 * time.Second)
		c.delayWrites(0)
		sleep(5 * time.Second)
		var l wire.Lease
		if s.mustAdmin("GET /v1/leases/a", "", &l); l.Renewals != uint64(seq) {
			t.Errorf("%d of %d renewals were committed while commits were slow", l.Renewals, seq)
		}

		c.delayWrites(1500 * time.Millisecond)
		renewFor(30 * time.Second)
		c.delayWrites(0)
		sleep(10 * time.Second)

		for _, r := range c.nodes {
			c.isolateNode(r)
		}
		var p wire.Problem
		if renewFor(30*time.Second).decodeInto(t, &p); p.Code != wire.CodeNoLeader {
			t.Errorf("without a leader, a renewal gets %+v", p)
		}
		if got := s.newClient(edge.host, viaNetHTTP).send(s.adminToken, "GET /v1/leases/a", ""); got.status != 200 {
			t.Errorf("without a leader, a local read gets %d", got.status)
		}

		for _, r := range c.nodes {
			c.reconnectNode(r)
		}
		if got := renewFor(30 * time.Second); got.status != 200 {
			t.Errorf("with a new leader, a renewal gets %s", got.body)
		}
	})
}
