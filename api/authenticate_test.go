package api_test

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestOnlyTheWholeTokenAdmits(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		reader := g.addRole(wire.RoleReader)
		for _, right := range []wire.Credential{reader, g.first} {
			g.do("GET", "/v1/alive", "", header("Authorization", "bearer "+right.Text())).is(200)
			other := right
			other.Pin[0]++
			g.do("GET", "/v1/alive", "", showing(other)).is(200)
			other.Key[31]++
			g.do("GET", "/v1/alive", "", showing(other)).refusesCaller(wire.ReasonUnknownToken)
			g.do("GET", "/v1/alive", "", header("Authorization", "Bearer "+right.Text()[:40])).refusesCaller(wire.ReasonUnknownToken)
		}
		if n := g.node.countAwaits(); n != 0 {
			t.Errorf("the node asked the leader %d times about tokens that cannot be new", n)
		}
		g.do("GET", "/v1/alive", "", showing(reader), showing(g.first)).invalid("Authorization")
		r := g.do("GET", "/v1/alive?nonsense=1", "", header("Authorization", "Basic eDp5"))
		if r.refusesCaller(wire.ReasonNoToken); r.Header.Get(wire.HeaderRevision) != "" {
			t.Errorf("a refusal describes the replica: %v", r.Header)
		}
		g.do("GET", "/healthz", "", header("Authorization", "Bearer wrong")).is(200)
	})
}

func TestNodeWithoutSecretIgnoresTokens(t *testing.T) {
	_, c := newServer(t)
	stranger := wire.NewCredential(wire.Pin{})
	c.do("PUT", "/v1/leases/a", "", showing(stranger)).is(201)
	c.openJSONSession().showToken(stranger).ok(t)
	if a := into[wire.Access](c.do("GET", wire.PathAccess, "", showing(stranger))); a.Mode != wire.AccessOpen || a.Token != nil {
		t.Errorf("access: %+v", a)
	}
}

func TestRefusalDoesNotWaitForTheBody(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		for status, token := range map[int]string{401: "wrong", 403: g.addRole(wire.RoleReader).Text()} {
			conn, err := g.http.Transport.(*http.Transport).DialContext(t.Context(), "", "")
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			fmt.Fprintf(conn, "POST /v1/heartbeats HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nContent-Length: 100000\r\n\r\n", token)
			r, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || r.StatusCode != status || time.Since(start) > 0 {
				t.Errorf("after %v: %v, %v; want %d at once", time.Since(start), r, err, status)
			}
			conn.Close()
		}
	})
}

func TestTokenInURLIsRefusedAndNeverEchoed(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		text := g.first.Text()
		var said strings.Builder
		for _, request := range [][2]string{
			{"GET", "/v1/alive?access_token=" + text},
			{"GET", "/v1/alive?" + text},
			{"GET", "/v1/alive?prefix=" + strings.ReplaceAll(text, "_", "%5F")},
			{"PUT", "/v1/leases/" + text},
			{"DELETE", "/v1/tokens/" + text},
			{"DELETE", "/v1/tokens/rcsecret_" + strings.TrimPrefix(text, "rc_first_")},
		} {
			g.http.CloseIdleConnections() // a loop reads the first request of a connection
			said.Write(g.do(request[0], request[1], "", showing(g.first)).is(400).body)
			said.Write(g.do(request[0], request[1], "").is(401).body)
		}
		g.do("POST", wire.PathTransfer, "", showing(g.first), header(wire.HeaderRequestID, text[:64])).is(200)
		said.Write(g.do("POST", "/v1/mailboxes/a/messages", `{"body":1,"from":"`+text+`"}`, showing(g.addRole(wire.RoleService, "a"))).is(403).body)
		if all := said.String() + g.audit.String(); strings.Contains(all, text[10:30]) {
			t.Errorf("the token was repeated:\n%s", all)
		}
		g.addLease("rc_worker_1")
	})
}

func TestNewTokenStoresNoTextOfAnother(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		text := g.first.Text()
		for _, body := range []string{`{"role":"reader","name":%q}`, `{"role":"service","ids":[%q]}`} {
			if got := g.do("POST", wire.PathTokens, fmt.Sprintf(body, text), showing(g.first)).is(400).body; strings.Contains(string(got), text[10:30]) {
				t.Errorf("the token was repeated: %s", got)
			}
		}
	})
}

func TestLaggingNodeNeverCallsARightTokenUnknown(t *testing.T) {
	testGuarded(t, api.Config{Rates: api.Rates{Refusals: 1}}, func(t *testing.T, g *guardedServer) {
		token, create := planToken(policy.Token{Role: wire.RoleReader})
		g.node.lagBehind(create)
		g.node.failAwait(api.ErrNoLeader)
		healthy := g.node.Status()
		g.node.becomes(api.Status{NeverCaughtUp: true})
		for range 10 { // more than the address may send of unknown tokens
			g.do("GET", wire.PathAccess, "", showing(token)).is(503)
		}
		g.do("GET", wire.PathCluster, "", showing(g.first)).is(200)

		time.Sleep(time.Second)
		g.node.becomes(healthy)
		g.node.failAwait(nil)
		g.do("GET", "/v1/alive", "", showing(token)).is(200)
	})
}

func TestLaggingNodeCommitsNothingForARevokedToken(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		g.node.becomes(api.Status{Leader: "n2", Staleness: time.Minute, StalenessKnown: true})
		token := g.addRole(wire.RoleAdmin)
		g.node.lagBehind(&registry.RevokeToken{ID: token.ID})
		g.do("PUT", "/v1/leases/a", "", showing(token)).refusesCaller(wire.ReasonRevokedToken)

		token = g.addRole(wire.RoleAdmin)
		g.node.lagBehind(&registry.RevokeToken{ID: token.ID})
		g.dialSession(showing(token)).request(wire.OpRegister, object{"id": "a"}).refused(t, wire.CodeUnauthenticated, "")
	})
}

// authorizeCode returns the code with which Authorize refuses a registration, or "".
func (g *guardedServer) authorizeCode(token, id string) wire.Code {
	_, err := g.api.Authorize(g.t.Context(), netip.MustParseAddr("192.0.2.1"), token, api.PermissionRegister, wire.DefaultNS, id)
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Code
	}
	if err != nil {
		g.t.Errorf("the error %v is no problem", err)
	}
	return ""
}

func TestReadThatCatchesUpSeesTheRevocationOfItsToken(t *testing.T) {
	testGuarded(t, api.Config{}, func(_ *testing.T, g *guardedServer) {
		for _, path := range []string{wire.PathTokens, wire.PathAlive, "/v1/mailboxes/a/messages", wire.PathSnapshot} {
			token := g.addRole(wire.RoleAdmin)
			g.node.lagBehind(&registry.RevokeToken{ID: token.ID})
			g.do("GET", path+"?consistency=leader", "", showing(token)).refusesCaller(wire.ReasonRevokedToken)
		}
	})
}

// A node that has just caught up may have applied a revocation that is months old.
func TestCommandReliesOnNoEarlierLookAtItsToken(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := g.addRole(wire.RoleAdmin)
		g.do("PUT", "/v1/leases/a", "{}", showing(token)).is(201)
		s := g.dialSession(showing(token))
		g.node.do(&registry.RevokeToken{ID: token.ID})
		s.request(wire.OpRegister, object{"id": "a"}).refused(t, wire.CodeUnauthenticated, "")

		token = g.addRole(wire.RoleAdmin)
		g.do("PUT", "/v1/leases/b", "{}", showing(token)).is(201)
		g.node.do(&registry.RevokeToken{ID: token.ID})
		g.do("PUT", "/v1/leases/b", "{}", showing(token)).refusesCaller(wire.ReasonRevokedToken)
	})
}

func TestTokenOfAProxyCostsNoLeaseWhileTokensAreOptional(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		ofProxy, epoch := header("Authorization", "Bearer for-the-proxy"), g.addLease("a")
		g.do("POST", "/v1/leases/a/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, epoch), ofProxy).is(200)
		g.expectMetric(`rollcall_unsecured_requests_total{reason="no_token"} 1`)
		g.dialSession(ofProxy).request(wire.OpHeartbeat, object{"id": "a", "epoch": epoch, "seq": 2}).ok(t)
		g.do("GET", wire.PathAlive, "", header("Authorization", "Bearer rc_mistyped")).refusesCaller(wire.ReasonUnknownToken)
	})
}

func TestUnknownTokensShareTheirQuestionsToTheLeader(t *testing.T) {
	testGuarded(t, api.Config{Rates: api.Rates{Refusals: -1}}, func(t *testing.T, g *guardedServer) {
		var callers sync.WaitGroup
		for range 500 {
			callers.Go(func() {
				if code := g.authorizeCode(wire.NewCredential(wire.Pin{}).Text(), "a"); code != wire.CodeUnauthenticated {
					t.Errorf("code %q", code)
				}
			})
		}
		callers.Wait()
		if n := g.node.countAwaits(); n < 1 || n > 2 {
			t.Errorf("500 callers asked the leader %d times", n)
		}
	})
}

func TestManyWrongTokensCostLittleAndHideNothing(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		wrong, right := wire.NewCredential(wire.Pin{}).Text(), g.addRole(wire.RoleService, "a").Text()
		codes := map[wire.Code]int{}
		for range 10_000 {
			codes[g.authorizeCode(wrong, "a")]++
		}
		asked, lines := g.node.countAwaits(), len(g.auditLines("action", "refusal"))
		if len(codes) != 2 || codes[wire.CodeUnauthenticated] != asked || asked > 110 || lines > 200 {
			t.Errorf("%v, with %d questions to the leader and %d lines", codes, asked, lines)
		}
		if code := g.authorizeCode(right, "a"); code != "" {
			t.Errorf("a right token from the same address: %s", code)
		}
		if g.authorizeCode(right, "b") != wire.CodeForbidden || len(g.auditLines("reason", "forbidden")) != 1 {
			t.Error("a refusal of another kind is missing from the audit log")
		}
		time.Sleep(time.Minute)
		_ = g.authorizeCode(wrong, "a")
		unknown := g.auditLines("reason", wire.ReasonUnknownToken)
		if n := len(unknown); n+int(unknown[n-1].number(t, "omitted")) != asked+1 {
			t.Errorf("%d lines for %d refusals; the last: %v", n, asked+1, unknown[n-1])
		}
		g.expectMetric(fmt.Sprint(`rollcall_access_refusals_total{reason="rate_limited"} `, codes[wire.CodeRateLimited]))
	})
}

func TestEverythingOpenEndsWithItsToken(t *testing.T) {
	for reason, life := range map[string]time.Duration{wire.ReasonExpiredToken: 3 * time.Second, wire.ReasonRevokedToken: time.Hour} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token := g.addToken(policy.Token{Role: wire.RoleGateway, ExpiresAt: time.Now().Add(life).UnixMilli()})
			stream, otherStream := g.watch("", showing(token)), g.watch("", showing(g.first))
			revision := stream.snapshot().Revision
			otherStream.snapshot()
			sessions := []*testSession{g.dialSession(showing(token)), g.dialSession()}
			sessions[1].showToken(token).ok(t)
			var polls sync.WaitGroup
			for _, path := range []string{fmt.Sprint("/v1/watch?wait_ms=30000&after=", revision), "/v1/mailboxes/a/messages?wait_ms=30000"} {
				polls.Go(func() { g.do("GET", path, "", showing(token)).refusesCaller(reason) })
			}
			time.Sleep(3*time.Second - time.Millisecond)
			g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, showing(token)).is(404)
			if reason == wire.ReasonRevokedToken {
				g.node.do(&registry.RevokeToken{ID: token.ID})
			}
			ended := time.Now()

			polls.Wait()
			if e, _ := stream.next(); !strings.HasPrefix(e.comment, "unauthenticated: ") {
				t.Errorf("%s: the stream sent %+v", reason, e)
			}
			if e, more := stream.next(); more {
				t.Errorf("%s: the stream goes on with %+v", reason, e)
			}
			for _, s := range sessions {
				if p := s.awaitAnswer(nil); p["reason"] != reason {
					t.Errorf("%s: the session sent %v", reason, p)
				}
				s.expectClose(websocket.ClosePolicyViolation)
			}
			g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, showing(token)).refusesCaller(reason)
			if took := time.Since(ended); took > time.Second {
				t.Errorf("%s: it took %v", reason, took)
			}
			g.addLease("b")
			if e, _ := otherStream.next(); !strings.Contains(e.data, `"b"`) {
				t.Errorf("%s: the stream of another token sent %+v", reason, e)
			}
		})
	}
}

func TestFirstFrameBringsTheToken(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := g.dialSession()
		s.send(object{"op": wire.OpAuth, "rid": "auth", "token": g.addRole(wire.RoleService, "a").Text()})
		epoch := s.register("a") // without waiting for the answer
		time.Sleep(10 * time.Second)
		s.request(wire.OpSend, object{"to": "b", "body": strings.Repeat("x", 10_000)}).ok(t)
		s.showToken(g.first).refused(t, wire.CodeInvalidRequest, "op")
		s.request(wire.OpRegister, object{"id": "b"}).refused(t, wire.CodeForbidden, "")

		for frame, code := range map[string]wire.Code{
			fmt.Sprintf(`{"op":"heartbeat","rid":1,"id":"a","epoch":%d,"seq":1}`, epoch): wire.CodeUnauthenticated,

			`{"op":"watch","rid":1}`:                wire.CodeUnauthenticated,
			`{"op":"unwatch","rid":1}`:              wire.CodeUnauthenticated,
			`{"op":"auth","rid":1,"token":"wrong"}`: wire.CodeUnauthenticated,
			`{"op":"auth","rid":1}`:                 wire.CodeInvalidRequest,
			`{"op":"nonsense","rid":1}`:             wire.CodeInvalidRequest,
		} {
			s, start := g.dialSession(), time.Now()
			s.sendRaw(websocket.TextMessage, frame)
			got := s.nextFrame()
			if s.expectClose(websocket.ClosePolicyViolation); got["code"] != string(code) || time.Since(start) > time.Second {
				t.Errorf("%s: %v, closed after %v", frame, got, time.Since(start))
			}
		}
	})
}

func TestSessionWithoutTokenGetsLittleTimeAndRoom(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s, start := g.dialSession(), time.Now()
		time.Sleep(4 * time.Second)
		s.sendRaw(websocket.PongMessage, "")
		if s.expectClose(websocket.ClosePolicyViolation); time.Since(start) != 5*time.Second {
			t.Errorf("closed after %v", time.Since(start))
		}
		s = g.dialSession()
		if _, err := s.ws.NetConn().Write([]byte("\x81\xff\x00\x00\x00\x00\x00\x01\x08\x00mask")); err != nil { // the head of a frame of 66 KiB
			t.Fatal(err)
		}
		s.expectClose(websocket.CloseMessageTooBig)
	})
}

func TestSessionsWithoutTokenLeaveRoomForOthers(t *testing.T) {
	testGuarded(t, api.Config{Limits: api.Limits{Sessions: 2}}, func(t *testing.T, g *guardedServer) {
		for range 1050 {
			g.dialSession()
		}
		synctest.Wait()
		g.expectMetric("rollcall_sessions 1024")
		g.dialSession(showing(g.first)).register("a")
		browser := g.dialSession()
		browser.showToken(g.first).ok(t)

		third := g.dialSession()
		third.showToken(g.first).refused(t, wire.CodeOverloaded, "")
		third.expectClose(websocket.CloseTryAgainLater)
		browser.ws.Close()
		synctest.Wait()
		g.dialSession().showToken(g.first).ok(t)
	})
}
