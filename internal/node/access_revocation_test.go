package node

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// TestEndOfATokenEndsItsWatchesAndSessions revokes a token at the leader, or lets it
// expire, while a follower serves its streams. Those of another token go on.
func TestEndOfATokenEndsItsWatchesAndSessions(t *testing.T) {
	const lifetime = 10 * time.Second
	for _, reason := range []string{wire.ReasonRevokedToken, wire.ReasonExpiredToken} {
		t.Run(reason, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				s := c.startSecuredNodes(3)
				s.admin = s.newClient(c.awaitLeader().host, viaNetHTTP)
				follower := c.anyFollower().host
				lasting := s.createToken(wire.NewToken{Role: wire.RoleService})
				ending := s.createToken(wire.NewToken{Role: wire.RoleService, ExpiresInMS: lifetime.Milliseconds()})
				expired := time.After(lifetime)

				// A new token works at once on every node.
				loop := s.newClient(follower, viaLoop)
				if a := loop.send(ending.Token, "PUT /v1/leases/web-1", `{"ttl_ms":600000}`); a.status != http.StatusCreated {
					c.t.Fatalf("register: %s", a.body)
				}
				toEnd, toLast := s.openStreams(follower, ending.Token), s.openStreams(follower, lasting.Token)
				sleep(time.Second)
				if reason == wire.ReasonRevokedToken {
					s.mustAdmin("DELETE "+wire.PathTokens+"/"+ending.ID, "", nil)
				} else {
					<-expired
				}

				sleep(time.Second)
				if a := loop.send(ending.Token, "PUT /v1/leases/web-1", "{}"); a.status != http.StatusUnauthorized {
					c.t.Errorf("a second later, on a kept connection: %d %s", a.status, a.body)
				}
				sleep(4 * time.Second)
				for name, ended := range toEnd {
					if len(ended) == 0 {
						c.t.Errorf("%s is still open after five seconds", name)
					} else if text := <-ended; !strings.Contains(text, strings.TrimSuffix(reason, "_token")) {
						c.t.Errorf("%s ended without the reason %s: %s", name, reason, text)
					}
					if len(toLast[name]) > 0 {
						c.t.Errorf("%s of another token ended: %s", name, <-toLast[name])
					}
				}
			})
		})
	}
}

// openStreams opens every kind of request that stays open. When one ends, its channel gets
// all that the node has sent.
func (s *securedCluster) openStreams(host, token string) map[string]chan string {
	s.t.Helper()
	streams := make(map[string]chan string)
	follow := func(name string, readAll func() string) {
		ended := make(chan string, 1)
		streams[name] = ended
		go func() { ended <- readAll() }()
	}
	for _, way := range []string{viaNetHTTP, viaHTTP2} {
		for request, accept := range map[string]string{
			"GET /v1/watch": wire.TypeEvents,
			"GET /v1/watch?service=quiet&after=0&wait_ms=60000": wire.TypeJSON,
			"GET /v1/mailboxes/web-1/messages?wait_ms=60000":    wire.TypeJSON,
		} {
			client := s.newClient(host, way)
			follow(request+" by "+way, func() string {
				resp, err := client.open(token, request, "", accept)
				if err != nil {
					return err.Error()
				}
				defer resp.Body.Close()
				text, _ := io.ReadAll(resp.Body)
				return string(text)
			})
		}
	}
	for _, way := range []string{viaHandshake, viaFirstFrame} {
		conn, a := s.openSession(host, way, token)
		if conn != nil {
			a = s.sendFrame(conn, `{"op":"watch","rid":1}`)
		}
		if a.status != http.StatusOK {
			s.t.Fatalf("watch in a session: %s", a.body)
		}
		follow("a session with the "+way, func() (text string) {
			defer conn.Close()
			for {
				_, frame, err := conn.ReadMessage()
				if text += string(frame); err != nil {
					return text + err.Error()
				}
			}
		})
	}
	return streams
}
