package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func issuedNow() object { return object{"join": []string{"*"}, "iat": time.Now().Unix()} }

func fromNow(d time.Duration) wire.Time { return wire.Time(time.Now().Add(d).UnixMilli()) }

// sleepPastSweep lets the sweep of tokens finish that is due at the end of the sleep. Otherwise it
// may see a ban of the same instant, and close a session before the test's next request.
func sleepPastSweep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *ticketServer) asBackend() option {
	return showing(s.addToken(policy.Token{Role: wire.RoleGateway, Namespaces: []string{"chat"}}))
}

func (s *ticketServer) ban(b wire.Ban) wire.Ban {
	s.t.Helper()
	body, _ := json.Marshal(b)
	return into[wire.Ban](s.do("POST", "/v1/bans?ns=chat", string(body), s.asBackend()).is(200))
}

func TestKickEndsSessionsAndRefusesEarlierTickets(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		cached, undated := s.sign("ann", issuedNow()), s.sign("ann", nil)
		sessions := []*person{s.arrive("ann", issuedNow(), "lobby"), s.connect("ann", nil)}
		bob, stream := s.arrive("bob", issuedNow(), "lobby"), s.watch("?service=lobby", bearing(cached))
		stream.snapshot()
		sleepPastSweep(2 * time.Second)

		kicked := time.Now()
		s.ban(wire.Ban{Owner: "ann", Reason: "spam"})
		s.wantLeases("ann", "")
		sessions[0].request("send", object{"service": "lobby", "body": 1}).refused(t, wire.CodeUnauthenticated, "")
		for _, p := range sessions {
			if got := p.awaitAnswer(nil).refused(t, wire.CodeUnauthenticated, ""); !strings.Contains(fmt.Sprint(got["ban"]), "spam") {
				t.Errorf("closed with %v", got)
			}
			p.expectClose(websocket.ClosePolicyViolation)
		}
		for open := true; open; {
			_, open = stream.next()
		}
		if late := time.Since(kicked); late > time.Second {
			t.Errorf("closed after %v of virtual time", late)
		}
		sleepPastSweep(time.Second)
		for advice, ticket := range map[string]string{"get a new one": cached, "sign tickets with iat": undated} {
			if got := s.dialSession().request("auth", object{"ticket": ticket}); !strings.Contains(fmt.Sprint(got["detail"]), advice) {
				t.Errorf("%v, want %q", got, advice)
			}
		}
		bob.beat(1).ok(t)
		s.arrive("ann", issuedNow(), "lobby").request("auth", object{"ticket": cached}).refused(t, wire.CodeUnauthenticated, "")
	})
}

func TestBanRefusesAllTicketsUntilItEndsOrIsLifted(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		cached, until := s.sign("ann", issuedNow()), fromNow(time.Minute)
		try := func(owner string, status int) {
			t.Helper()
			sleepPastSweep(time.Second)
			s.do("GET", "/v1/access", "", bearing(s.sign(owner, issuedNow()))).is(status)
		}
		s.ban(wire.Ban{Owner: "ann", Until: until})
		s.ban(wire.Ban{Owner: "bob", Until: until})
		if got := s.ban(wire.Ban{Owner: "ann"}); got.Until != until {
			t.Errorf("a kick has changed the ban to %+v", got)
		}
		try("ann", 401)
		s.do("DELETE", "/v1/bans?ns=chat&owner=ann&room=lobby", "", s.asBackend()).refuses(wire.CodeNotFound)
		s.do("DELETE", "/v1/bans?ns=chat&owner=ann&room=", "", s.asBackend()).refuses(wire.CodeInvalidRequest)
		s.do("DELETE", "/v1/bans?ns=chat&owner=ann", "", s.asBackend()).is(200)
		try("ann", 200)
		s.do("GET", "/v1/access", "", bearing(cached)).is(401)
		try("bob", 401)
		sleepPastSweep(time.Minute)
		try("bob", 200)
	})
}

func TestBanFromOneRoom(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", issuedNow(), "doc:1", "lobby")
		for _, room := range []string{"doc:1", "lobby"} {
			ann.send(object{"op": "watch", "rid": room, "service": room})
			ann.awaitAnswer(room).ok(t)
		}
		stream := s.watch("?service=doc:1", bearing(s.sign("ann", issuedNow())))
		stream.snapshot()
		sleepPastSweep(time.Second)

		banned := time.Now()
		s.ban(wire.Ban{Owner: "ann", Room: "doc:1", Until: fromNow(3 * time.Second)})
		s.wantLeases("ann", "d lobby")
		ann.awaitAnswer("doc:1").refused(t, wire.CodeForbidden, "")
		for open := true; open; {
			_, open = stream.next()
		}
		if late := time.Since(banned); late > time.Second {
			t.Errorf("the watches ended after %v of virtual time", late)
		}
		sleepPastSweep(time.Second)
		ann.request("auth", object{"ticket": s.sign("ann", issuedNow())}).ok(t)
		for _, op := range []string{"register", "watch", "list"} {
			ann.request(op, object{"service": "doc:1"}).refused(t, wire.CodeForbidden, "")
		}
		ann.request("send", object{"service": "doc:1", "body": 1}).refused(t, wire.CodeForbidden, "")
		ann.request("send", object{"service": "lobby", "body": 1}).ok(t)
		ann.request("unwatch", object{"watch": "lobby"}).ok(t)
		sleepPastSweep(2 * time.Second)
		ann.join("doc:1").ok(t)
	})
}

func TestBansAreListedAndChecked(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		for _, b := range []wire.Ban{{Owner: "josé", Room: "org/42"}, {Owner: "josé"}, {Owner: "Doe, Jo"}, {Owner: "zoe"}} {
			s.ban(b)
		}
		s.do("POST", "/v1/bans?ns=shop", `{"owner":"ann"}`, showing(s.first)).is(200)
		for query, want := range map[string]string{"": "Doe, Jo@ josé@ josé@org/42 zoe@ ", "&owner=jos%C3%A9": "josé@ josé@org/42 "} {
			got := ""
			for cursor := ""; got == "" || cursor != ""; {
				page := into[wire.Bans](s.do("GET", "/v1/bans?ns=chat&limit=1&cursor="+cursor+query, "", s.asBackend()).is(200))
				got, cursor = got+page.Bans[0].Owner+"@"+page.Bans[0].Room+" ", page.NextCursor
			}
			if got != want {
				t.Errorf("%q lists %q", query, got)
			}
		}
		for _, member := range []string{`"until":"1999-01-01T00:00:00Z"`, `"until":"2999-01-01T00:00:00Z"`, `"until":"soon"`, `"issued_before":"2999-01-01T00:00:00Z"`, `"room":""`} {
			s.do("POST", "/v1/bans?ns=chat", `{"owner":"ann",`+member+`}`, s.asBackend()).refuses(wire.CodeInvalidRequest)
		}
		s.do("POST", "/v1/bans?ns=shop", `{"owner":"ann"}`, s.asBackend()).refuses(wire.CodeForbidden)
		s.do("POST", "/v1/bans", `{"owner":"ann"}`, showing(s.first)).refuses(wire.CodeInvalidRequest)
		s.do("GET", "/v1/bans?ns=shop", "", s.asBackend()).refuses(wire.CodeForbidden)
		s.do("POST", "/v1/bans", `{"owner":"ann"}`, bearing(s.sign("eve", issuedNow()))).refuses(wire.CodeForbidden)
	})
}

func TestJoinThatABanOvertakesIsUndone(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", issuedNow())
		ban := policy.Ban{BanKey: policy.BanKey{NS: "chat", Owner: "ann", Room: "doc:1"}, Until: int64(fromNow(time.Hour))}
		s.node.overtaking = &registry.PutBan{Ban: ban}
		ann.join("doc:1").ok(t)
		s.wantLeases("ann", "d")
	})
}
