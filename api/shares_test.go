package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

func (g *guardedServer) addTenant(namespaces ...string) wire.Credential {
	return g.addToken(policy.Token{Role: wire.RoleGateway, Namespaces: namespaces})
}

// holdRequest sends the head of a request on a connection of its own, and half of its body.
func (g *guardedServer) holdRequest(token wire.Credential, line string, length int) (hangUp func()) {
	conn, err := g.http.Transport.(*http.Transport).DialContext(context.Background(), "tcp", "")
	if err != nil {
		g.t.Fatal(err)
	}
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		line, token.Text(), length, strings.Repeat(" ", length/2))
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	synctest.Wait()
	g.t.Cleanup(func() { conn.Close() })
	return func() {
		conn.Close()
		synctest.Wait()
	}
}

func TestTenantCannotTakeAllSessions(t *testing.T) {
	for _, mode := range []api.AccessMode{api.AccessRequired, api.AccessOptional} {
		c := api.Config{Limits: api.Limits{Sessions: 4, TenantShare: 50}, Access: api.AccessConfig{Mode: mode}}
		testGuarded(t, c, func(t *testing.T, g *guardedServer) {
			token, sibling := g.addTenant("a", "x"), g.addTenant("x", "a")
			for range 2 { // closed and refused sessions hold nothing
				byHeader, byFrame, refused := g.dialSession(showing(token)), g.dialSession(), g.dialSession()
				byFrame.showToken(token).ok(t)
				refused.showToken(sibling).refused(t, wire.CodeQuotaExceeded, "")
				other := g.dialSession(showing(g.addTenant("b", "x")))
				for _, s := range []*testSession{byHeader, byFrame, refused, other} {
					s.ws.Close()
				}
				synctest.Wait()
			}
		})
	}
}

func TestTenantCannotTakeAllWatches(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{Watches: 4, TenantShare: 50}}, func(_ *testing.T, g *guardedServer) {
		token := g.addTenant()
		const poll = "/v1/mailboxes/m/messages?wait_ms=1000&ns="
		hangUp := g.holdRequest(token, "GET "+poll+"n1", 0)
		g.watch("?ns=n2", showing(token)).snapshot()
		g.do("GET", poll+"n3", "", showing(token)).refuses(wire.CodeQuotaExceeded)
		g.do("GET", "/v1/watch?ns=n4", "", showing(token)).refuses(wire.CodeQuotaExceeded)
		g.do("GET", "/v1/watch", "", showing(g.addTenant())).is(200)
		hangUp()
		g.do("GET", poll+"n3", "", showing(token)).is(200)
	})
}

func TestTenantCannotTakeAllSessionWatches(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{TenantShare: 1, Sessions: 8192}}, func(t *testing.T, g *guardedServer) {
		token := showing(g.addTenant())
		var s *testSession
		for i := range 655 {
			if i%wire.MaxSessionWatches == 0 {
				s = g.dialSession(token)
			}
			s.request(wire.OpWatch, object{"after": 0}).ok(t)
		}
		s.request(wire.OpWatch, nil).refused(t, wire.CodeQuotaExceeded, "")
		s.request(wire.OpUnwatch, object{"watch": 1}).ok(t)
		s.request(wire.OpWatch, nil).ok(t)
		s.ws.Close()
		synctest.Wait()
		g.dialSession(token).request(wire.OpWatch, nil).ok(t)
	})
}

func TestDefaultShareAppliesOnlyToSeveralTenantsWithQuotas(t *testing.T) {
	for name, tt := range map[string]struct {
		limits     api.Limits
		own, other []string
		status     int
	}{
		"two tenants":                {api.Limits{NamespaceWatches: 3}, []string{"a"}, []string{"b"}, 429},
		"switched off":               {api.Limits{NamespaceWatches: 3, TenantShare: 100}, []string{"a"}, []string{"b"}, 200},
		"no quota":                   {api.Limits{}, []string{"a"}, []string{"b"}, 200},
		"unbound tokens":             {api.Limits{NamespaceWatches: 3}, nil, nil, 200},
		"one namespace":              {api.Limits{NamespaceWatches: 3}, nil, []string{"a"}, 200},
		"one tenant, two namespaces": {api.Limits{NamespaceWatches: 3}, []string{"a", "b"}, []string{"b"}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			tt.limits.Watches = 10
			testGuarded(t, api.Config{Limits: tt.limits}, func(_ *testing.T, g *guardedServer) {
				const poll = "/v1/mailboxes/m/messages?wait_ms=1000&ns=a"
				token := g.addTenant(tt.own...)
				g.addTenant(tt.other...)
				for range 9 {
					g.holdRequest(token, "GET "+poll, 0)
				}
				g.do("GET", poll, "", showing(token)).is(tt.status)
			})
		})
	}
}

func TestSlowUploadsFillOnlyTheirTenantsShare(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{TenantShare: 1}}, func(_ *testing.T, g *guardedServer) {
		token, other := g.addTenant(), g.addTenant()
		for path, body := range map[string]string{"/v1/heartbeats": `{"beats":[]}`, "/v1/mailboxes/m/ack": `{"up_to":0}`} {
			hangUp := g.holdRequest(token, "POST "+path, wire.MaxBody) // more than the share, but the only one
			g.do("POST", path, body, showing(token)).refuses(wire.CodeQuotaExceeded)
			g.do("POST", path, body, showing(other)).is(200)
			hangUp()
			g.do("POST", path, body, showing(token)).is(200)
		}
		time.Sleep(time.Second) // package http lingers on connections with an unread body
	})
}

// stalledNode never commits a command or reaches a revision.
type stalledNode struct{ *node }

func (n stalledNode) Do(ctx context.Context, _ registry.Command, _ api.CommitOptions) (registry.Result, error) {
	return registry.Result{}, n.AwaitRevision(ctx, 0)
}

func (stalledNode) AwaitRevision(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestWaitingRequestsFillOnlyTheirTenantsShare(t *testing.T) {
	for line, share := range map[string]int{"PUT /v1/leases/a": 40, "POST /v1/leases": 40, "GET /v1/alive?min_revision=99": 655} {
		synctest.Test(t, func(t *testing.T) {
			g := &guardedServer{node: newNode()}
			_, g.client = servePipes(t, api.Config{
				Node: stalledNode{g.node}, Limits: api.Limits{TenantShare: 1}, Access: api.AccessConfig{Mode: api.AccessRequired},
			})
			token := g.addTenant()
			for range share {
				g.holdRequest(token, line, 0)
			}
			method, path, _ := strings.Cut(line, " ")
			g.do(method, path, "", showing(token)).refuses(wire.CodeQuotaExceeded)
			if method != "GET" {
				g.dialSession(showing(token)).request(wire.OpRegister, nil).refused(t, wire.CodeQuotaExceeded, "")
			}
			g.do(method, path, "", showing(g.addTenant())).is(503) // admitted, and timed out
			synctest.Wait()
			g.do(method, path, "", showing(token)).is(503)
		})
	}
}

// countingNode is a stalledNode that counts the commands in flight.
type countingNode struct {
	stalledNode
	waiting *atomic.Int32
}

func (n countingNode) Do(ctx context.Context, c registry.Command, opts api.CommitOptions) (registry.Result, error) {
	n.waiting.Add(1)
	defer n.waiting.Add(-1)
	return n.stalledNode.Do(ctx, c, opts)
}

func TestRedeliveriesFillOnlyTheirTenantsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, waiting := &guardedServer{node: newNode()}, new(atomic.Int32)
		_, g.client = servePipes(t, api.Config{
			Node: countingNode{stalledNode{g.node}, waiting}, Limits: api.Limits{TenantShare: 1}, Access: api.AccessConfig{Mode: api.AccessRequired},
		})
		id := mail.MessageID{1}
		g.node.do(&registry.Send{NS: wire.DefaultNS, ID: "a", Message: id, TTL: 60_000, Body: mail.Body{Data: []byte("1")}})
		g.node.do(&registry.Nack{NS: wire.DefaultNS, ID: "a", Messages: []mail.MessageID{id}})
		g.node.pass(time.Second)
		token := g.addTenant()
		for range 100 {
			g.holdRequest(token, "GET /v1/mailboxes/a/messages", 0)
		}
		if n := waiting.Load(); n != 40 {
			t.Errorf("%d commands are in flight, want the share of 40", n)
		}
		time.Sleep(2 * time.Second)
		g.do("PUT", "/v1/leases/a", "", showing(token)).is(503) // admitted, and timed out
	})
}

func TestClosedStreamReleasesItsQuotaAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := servePipes(t, api.Config{Node: newNode(), Limits: api.Limits{Watches: 1, NamespaceWatches: 1}})
		f := c.watch("")
		f.snapshot()
		f.resp.Body.Close()
		synctest.Wait()
		c.do("GET", "/v1/watch", "").is(200)
	})
}

func TestRefusedHeartbeatKeepsTheRTTOfAnotherLease(t *testing.T) {
	_, c := newServer(t)
	beat := fmt.Sprintf(`{"epoch":%d,"seq":1,"rtt_ms":7}`, c.register("a", "").Epoch)
	c.do("POST", "/v1/leases/a/heartbeat", beat).is(200)
	for _, path := range []string{"/v1/leases/a/heartbeat?ns=other", "/v1/leases/b/heartbeat"} {
		c.do("POST", path, beat).is(404)
		if body := string(c.do("GET", "/v1/leases/a", "").is(200).body); !strings.Contains(body, `"mean":7`) {
			t.Errorf("after %s: %s", path, body)
		}
	}
}

func TestUnreadTargetListsFillOnlyTheirTenantsShare(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{TenantShare: 1}}, func(t *testing.T, g *guardedServer) {
		spec := lease.Spec{Service: "web", Address: "192.0.2.1", Port: 80, Meta: []lease.Pair{{Key: "k", Value: strings.Repeat("v", 1000)}}}
		for i := range 700 { // over half of the share
			g.node.do(&registry.Grant{NS: wire.DefaultNS, ID: fmt.Sprint("web-", i), TTL: 60_000, Spec: spec})
		}
		token := g.addTenant()
		unread, err := g.http.Transport.(*http.Transport).DialContext(t.Context(), "tcp", "")
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(unread, "GET %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", wire.PathPrometheus, token.Text())
		synctest.Wait()
		for range 11 { // more than the share of waiting requests, which a refusal must release
			g.do("GET", wire.PathPrometheus, "", showing(token)).refuses(wire.CodeQuotaExceeded)
		}
		g.do("GET", wire.PathPrometheus, "", showing(g.addTenant())).is(200)
		unread.Close()
		synctest.Wait()
		g.do("GET", wire.PathPrometheus, "", showing(token)).is(200)
	})
}
