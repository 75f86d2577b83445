package api_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// The table of what a ticket may send is in internal/node/access_table_test.go.

func TestTicketsAreCheckedInEveryMode(t *testing.T) {
	for _, mode := range []api.AccessMode{api.AccessOpen, api.AccessOptional, api.AccessRequired} {
		testTickets(t, mode, api.Config{}, func(t *testing.T, s *ticketServer) {
			ann, path := bearing(s.sign("ann", joining("lobby"))), "/v1/leases/"+wire.TicketPrefix("ann")+"d"
			s.http.CloseIdleConnections() // a loop reads the next connection
			s.do("PUT", "/v1/leases/web-1", "{}", ann).refuses(wire.CodeForbidden)
			s.do("PUT", path, `{"service":"lobby"}`, ann).is(201)
			if l := into[wire.Lease](s.do("GET", path, "", ann).is(200)); l.NS != "chat" || l.Owner != "ann" {
				t.Errorf("%v: registered %+v", mode, l)
			}
			s.do("GET", "/v1/services", "", ann).refuses(wire.CodeForbidden)
			s.dialSession(ann).request("list", object{"service": "secret"}).refused(t, wire.CodeForbidden, "")
			s.connect("bob", nil).request("list", object{"service": "lobby"}).refused(t, wire.CodeForbidden, "")
			s.dialSession().request("auth", object{"ticket": newSigner().sign("ann", nil)}).refused(t, wire.CodeUnauthenticated, "")
			s.dialSession().request("auth", object{"token": newSigner().sign("ann", nil)}).refused(t, wire.CodeUnauthenticated, "")

			forProxy := s.do("PUT", "/v1/leases/web-1", "{}", bearing(newSigner().sign("ann", object{"aud": "rollcall"})))
			if mode == api.AccessRequired {
				forProxy.refusesCaller(wire.ReasonUnknownToken)
			} else {
				forProxy.is(201)
			}
		})
	}
}

func TestIntegrationsTakeNoTickets(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		r := httptest.NewRequest("GET", "http://localhost/v1/catalog/services", nil)
		if _, err := s.api.AuthorizeRequest(t.Context(), r, s.sign("ann", joining("*")), api.PermissionFind, "chat", ""); err == nil {
			t.Error("a ticket was admitted")
		}
	})
}

func TestTicketRegistersOnlyAsItsOwner(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{Limits: api.Limits{DefaultTTL: time.Hour}}, func(t *testing.T, s *ticketServer) {
		ann, bob := s.arrive("ann", joining("lobby", "team-*"), "team-1"), s.arrive("bob", nil)
		made := ann.request("register", nil).ok(t)
		if !strings.HasPrefix(made["id"].(string), ann.prefix) || made.number(t, "ttl_ms") != 120_000 {
			t.Errorf("registered %v", made)
		}
		for _, members := range []object{{"owner": "bob"}, {"parent": bob.parent()}, {"service": "team"}, {"lock": ann.prefix + "l"}, {"ns": "default"}} {
			ann.request("register", members).refused(t, wire.CodeForbidden, "")
		}
		ann.request("register", object{"ttl_ms": 120_001}).refused(t, wire.CodeInvalidRequest, "ttl_ms")
		ann.request("register", object{"id": ann.prefix + "team-1", "service": "lobby"}).refused(t, wire.CodeInvalidRequest, "service")
		ann.request("register", object{"parent": object{"id": ann.prefix + "x", "epoch": bob.device}}).refused(t, wire.CodeLeaseNotFound, "parent")
		ann.request("registrations", object{"leases": []object{{"id": ann.prefix + "a"}, {"id": ann.prefix + "b", "service": "secret"}}}).refused(t, wire.CodeForbidden, "")
		ann.request("leave", object{"id": made["id"], "epoch": made["epoch"]}).ok(t)
		s.wantLeases("ann", "d team-1")
	})
}

func TestFollowerSeesNoDevicesOrRooms(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("secret"), "secret")
		ann.register(ann.prefix + "phone")
		follow := []string{"ann"}
		for i := range wire.MaxNames - 1 {
			follow = append(follow, fmt.Sprintf("%036d", i))
		}
		bob := s.connect("bob", object{"follow": follow, "send": []string{"*"}})
		if got := fmt.Sprint(bob.request("lookup", object{"owners": follow}).ok(t)["owners"]); !strings.HasPrefix(got, "[map[online:true owner:ann]") {
			t.Errorf("found %.100s", got)
		}
		for owner, devices := range map[string]int{"ann": 2, "bob": 0} {
			got := into[wire.Owner](s.do("GET", "/v1/owners/ann", "", bearing(s.sign(owner, object{"follow": []string{"a*"}}))).is(200))
			if !got.Online || len(got.Devices) != devices {
				t.Errorf("%s reads %+v", owner, got)
			}
		}
		for _, members := range []object{{"owner": "ann"}, {"owner": []string{"ann", "bob"}}, {"prefix": ann.prefix}, {"id": []string{bob.prefix + "d", ann.prefix + "d"}}} {
			bob.request("watch", members).refused(t, wire.CodeForbidden, "")
		}
		bob.request("list", object{"parent": ann.prefix + "d"}).refused(t, wire.CodeForbidden, "")

		for want, p := range []*person{s.connect("eve", object{"send": []string{"ann"}}), bob} {
			if got := p.request("send", object{"owner": "ann", "body": 1}).ok(t); got.number(t, "recipients") != uint64(want) {
				t.Errorf("delivered %v, want %d recipients", got, want)
			}
		}
		if got := fmt.Sprint(ann.nextPushed("message")["message"]); !strings.Contains(got, "from:eve") {
			t.Errorf("pushed %s", got)
		}
	})
}

func TestCursorNamesNoHiddenLease(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("*"), "secret")
		for _, id := range []string{"a", "z"} {
			ann.request("register", object{"id": ann.prefix + id, "service": "lobby"}).ok(t)
		}
		for i := range 3 { // so that the node searches Ann's leases, not the room's
			s.arrive(fmt.Sprint("guest", i), joining("lobby"), "lobby")
		}
		page := s.connect("bob", joining("lobby")).request("list", object{"service": "lobby", "owner": "ann", "limit": 1}).ok(t)
		if got := page["next_cursor"]; got != ann.prefix+"a" {
			t.Errorf("the cursor is %v, want the id of the listed lease", got)
		}
	})
}

func TestExpiredTicketsOfOthersBlockNobody(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{Rates: api.Rates{Refusals: 1}}, func(t *testing.T, s *ticketServer) {
		expired := s.sign("bob", object{"exp": 1, "pad": strings.Repeat("x", 7<<10)})
		for range 500 { // from Ann's address, as behind a proxy
			s.do("GET", "/v1/access", "", bearing(expired)).refuses(wire.CodeUnauthenticated)
		}
		s.do("GET", "/v1/access", "", bearing(s.sign("ann", nil))).is(200)
	})
}

func TestNarrowerRefreshEndsWatchesAndMemberships(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", object{"join": []string{"lobby", "secret"}, "follow": []string{"bob"}, "exp": time.Now().Unix() + 3}, "lobby", "secret")
		for rid, members := range map[string]object{"lobby": {"service": "lobby"}, "secret": {"service": "secret"}, "bob": {"view": "owners", "owner": "bob"}} {
			members["op"], members["rid"] = "watch", rid
			ann.send(members)
			ann.awaitAnswer(rid).ok(t)
		}
		ann.request("auth", object{"ticket": s.sign("bob", nil)}).refused(t, wire.CodeUnauthenticated, "")
		ann.request("auth", object{"ticket": "nonsense"}).refused(t, wire.CodeUnauthenticated, "")
		s.wantLeases("ann", "d lobby secret")

		ann.request("auth", object{"ticket": s.sign("ann", joining("lobby"))}).ok(t)
		s.wantLeases("ann", "d lobby")
		for seq := range 5 { // beyond the end of the first ticket
			time.Sleep(time.Second)
			ann.beat(seq + 1).ok(t)
		}
		ended := map[any]any{}
		for _, frame := range ann.pushed {
			switch frame["op"] {
			case "error":
				ended[frame["rid"]] = frame["code"]
			case "lost":
				ended["lost"] = frame["id"] == ann.prefix+"secret"
			}
		}
		if got := fmt.Sprint(ended); got != "map[bob:forbidden lost:true secret:forbidden]" {
			t.Errorf("ended: %s", got)
		}
	})
}

func TestRenewalUnderANarrowerTicketEndsMemberships(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("*"), "a", "b", "c")
		alone := ann.request("register", object{"id": ann.prefix + "z", "service": "a"}).ok(t)
		ann.ws.Close()
		s.wantLeases("ann", "a b c d z")

		again := s.connect("ann", joining("b", "c"))
		again.device = ann.device
		again.beat(1).ok(t)
		s.wantLeases("ann", "b c d z")
		again.request("heartbeat", object{"id": alone["id"], "epoch": alone["epoch"], "seq": 1}).refused(t, wire.CodeForbidden, "")
		again.request("update", object{"id": alone["id"], "epoch": alone["epoch"], "port": 1}).refused(t, wire.CodeForbidden, "")

		s.do("POST", "/v1/leases/"+ann.prefix+"d/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":2}`, ann.device), bearing(s.sign("ann", joining("c")))).is(200)
		s.wantLeases("ann", "c d z")

		bob := s.connect("bob", nil)
		bob.device = ann.device
		bob.beat(3).refused(t, wire.CodeLeaseNotFound, "")
		s.wantLeases("ann", "c d z")
	})
}

func TestEndOfATicketEndsItsSession(t *testing.T) {
	for _, reason := range []string{wire.ReasonExpiredTicket, wire.ReasonRevokedTicket} {
		testTickets(t, api.AccessOpen, api.Config{}, func(t *testing.T, s *ticketServer) {
			claims := object{"join": []string{"lobby"}, "exp": time.Now().Add(5 * time.Second).Unix()}
			ann, bob := s.arrive("ann", claims, "lobby"), s.arrive("bob", claims, "lobby")
			ann.beat(1).ok(t)
			stream := s.watch("?service=lobby", bearing(s.sign("eve", claims)))
			stream.snapshot()

			// Bob has moved on with another ticket, and his former session does not know.
			next := newSigner()
			s.addKey(next)
			s.do("POST", "/v1/leases/"+bob.prefix+"d/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, bob.device), bearing(next.sign("bob", joining("lobby")))).is(200)

			end := time.Now().Add(5 * time.Second)
			if reason == wire.ReasonRevokedTicket {
				end = time.Now()
				s.do("DELETE", "/v1/ticket-keys/"+s.keyID, "").is(200)
			}
			for _, p := range []*person{ann, bob} {
				if got := p.awaitAnswer(nil).refused(t, wire.CodeUnauthenticated, ""); got["reason"] != reason {
					t.Errorf("closed with %v", got)
				}
				p.expectClose(websocket.ClosePolicyViolation)
			}
			for open := true; open; {
				_, open = stream.next()
			}
			if late := time.Since(end); late < 0 || late > time.Second {
				t.Errorf("%s: closed after %v of virtual time", reason, late)
			}
			s.wantLeases("ann", "")
			s.wantLeases("bob", "d lobby")
		})
	}
}

func TestOwnersHaveLimitsOfTheirOwn(t *testing.T) {
	c := api.Config{Limits: api.Limits{OwnerLeases: 2, OwnerSessions: 1, OwnerWatches: 1}, Rates: api.Rates{Requests: 1, OwnerMessages: 0.1, OwnerRenewals: 0.1, OwnerRequests: 1}}
	testTickets(t, api.AccessOpen, c, func(t *testing.T, s *ticketServer) {
		for _, owner := range []string{"ann", "bob"} {
			p, ticket := s.arrive(owner, joining("*"), "a"), s.sign(owner, joining("*"))
			p.join("b").refused(t, wire.CodeQuotaExceeded, "")
			s.dialSession().request("auth", object{"ticket": ticket}).refused(t, wire.CodeQuotaExceeded, "")
			p.request("watch", object{"service": "a"}).ok(t)
			s.do("GET", "/v1/watch?service=a&wait_ms=0", "", bearing(ticket)).refuses(wire.CodeQuotaExceeded)
			p.beat(1).ok(t)
			p.beat(2).refused(t, wire.CodeRateLimited, "")
			p.request("send", object{"service": "a", "body": 1}).ok(t)
			p.request("send", object{"service": "a", "body": 1}).refused(t, wire.CodeRateLimited, "")
			batch := make([]object, 5)
			for i := range batch {
				batch[i] = object{"id": fmt.Sprint(p.prefix, i)}
			}
			p.request("registrations", object{"leases": batch}).refused(t, wire.CodeRateLimited, "")

			p.ws.Close()
			time.Sleep(10 * time.Second)
			s.connect(owner, joining("a")).request("watch", object{"service": "a"}).ok(t)
		}
	})
}

func TestDefaultLimitsAdmitSeveralTabsInManyRooms(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		for range 5 {
			tab := s.connect("ann", joining("*"))
			device := tab.request("register", nil).ok(t)
			for room := range 20 {
				tab.request("register", object{"service": fmt.Sprint(room), "parent": object{"id": device["id"], "epoch": device["epoch"]}}).ok(t)
				tab.request("watch", object{"service": fmt.Sprint(room), "view": "count"}).ok(t)
			}
		}
	})
}

func TestSessionEndsWithAShorterRefresh(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.connect("ann", nil)
		ann.request("auth", object{"ticket": s.sign("ann", object{"exp": time.Now().Unix() + 2})}).ok(t)
		if got := ann.awaitAnswer(nil).refused(t, wire.CodeUnauthenticated, ""); got["reason"] != wire.ReasonExpiredTicket {
			t.Errorf("pushed %v", got)
		}
	})
}
