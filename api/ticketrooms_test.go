package api_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// In these tests the room web has the name of a service. The word "hidden" marks what belongs to instances.

const (
	webInstance = `{"service":"web","address":"hidden.example","port":80,"meta":{"key":"hidden"}`
	webBot      = `{"service":"web","owner":"robot"}`
)

// grant registers a lease with the first token, and returns its epoch.
func (s *ticketServer) grant(id, body string) uint64 {
	s.t.Helper()
	return into[wire.Grant](s.do("PUT", "/v1/leases/"+id+"?ns=chat", body, showing(s.first))).Epoch
}

// startWeb registers a bot, and an instance of each kind.
func (s *ticketServer) startWeb() {
	s.t.Helper()
	s.grant("bot", webBot)
	s.grant("hidden-plain", webInstance+`}`)
	s.grant("hidden-owned", webInstance+`,"owner":"ann"}`)
	s.grant("hidden-device", `{"service":"web","owner":"hidden-device"}`)
	s.grant(wire.TicketPrefix("ann")+"hidden", webInstance+`}`)
	machine := s.grant("hidden-machine", `{}`)
	s.grant("hidden-child", fmt.Sprintf(`{"service":"web","parent":{"id":"hidden-machine","epoch":%d}}`, machine))
}

func wantNoInstance(t *testing.T, what string, got any) {
	t.Helper()
	if text := fmt.Sprintf("%+v", got); strings.Contains(text, "hidden") {
		t.Errorf("%s: got %s, want nothing of an instance", what, text)
	}
}

func TestATicketListsNoInstance(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.startWeb()
		ann, ticket := s.arrive("ann", joining("web"), "web"), bearing(s.sign("ann", joining("web")))

		for query, want := range map[string]int{"service=web": 2, "owner=ann": 2, "prefix=" + ann.prefix: 2, "service=web&meta.key=hidden": 0} {
			path := "/v1/alive?ns=chat&" + query
			s.do("GET", path, "", showing(s.first)).is(200) // fills the cache of pages
			page := into[wire.AlivePage](s.do("GET", path, "", ticket).is(200))
			wantNoInstance(t, query, page)
			if page.Count != want {
				t.Errorf("%s: got %d leases, want %d", query, page.Count, want)
			}
		}
		if got := into[wire.AlivePage](s.do("GET", "/v1/alive?ns=chat&service=web", "", showing(s.first))).Count; got != 7 {
			t.Errorf("a token got %d leases, want 7", got)
		}

		page := ann.request("list", object{"service": "web", "limit": 2}).ok(t)
		wantNoInstance(t, "list", page)
		if got := page["next_cursor"]; got != nil {
			t.Errorf("got the cursor %v, want none", got)
		}
		wantNoInstance(t, "owner", into[wire.Owner](s.do("GET", "/v1/owners/ann", "", ticket).is(200)))
	})
}

func TestATicketWatchesNoInstance(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.startWeb()
		ann, ticket := s.arrive("ann", joining("web"), "web"), bearing(s.sign("ann", joining("web")))
		s.watch("?ns=chat&service=web", showing(s.first)).snapshot()
		stream := s.watch("?service=web", ticket)
		first := stream.snapshot()
		wantNoInstance(t, "snapshot", first)
		for _, filter := range []object{
			{"service": "web"},
			{"service": "web", "view": "people"},
			{"owner": "ann"},
			{"prefix": ann.prefix},
			{"service": "web", "id": "hidden-plain"},
			{"service": "web", "id": []string{"hidden-plain", "hidden-owned"}},
		} {
			ann.request("watch", filter).ok(t)
		}

		s.startWeb()
		s.grant("bot", webInstance+`}`)
		epoch := s.grant("bot", webBot)
		for _, members := range []string{`"port":80,"meta":{"key":"hidden"}`, `"port":0,"meta":{}`} {
			s.do("PATCH", "/v1/leases/bot?ns=chat", fmt.Sprintf(`{"epoch":%d,%s}`, epoch, members), showing(s.first)).is(200)
		}

		replay := s.watch(fmt.Sprint("?service=web&after=", first.Revision), ticket)
		for _, f := range []*feed{stream, replay} {
			for i, want := range []string{"replaced", "replaced", "registered", "updated", "registered"} {
				e := f.event(want)
				wantNoInstance(t, want, []any{e.ID, e.Lease, e.Certificate})
				if leaves := i%2 == 1; e.LeavesFilter != leaves {
					t.Errorf("event %d: got leaves_filter %v, want %v", i, e.LeavesFilter, leaves)
				}
			}
		}
		wantNoInstance(t, "poll", into[object](s.do("GET", fmt.Sprint("/v1/watch?service=web&after=", first.Revision), "", ticket).is(200)))

		time.Sleep(time.Second)
		ann.beat(1).ok(t)
		wantNoInstance(t, "session", ann.pushed)
	})
}

func TestATicketCountsNoInstance(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.startWeb()
		all, room := s.dialSession(showing(s.first)), s.connect("eve", joining("web")).testSession
		for _, session := range []*testSession{all, room} {
			session.request("watch", object{"ns": "chat", "service": "web", "view": "count"}).ok(t)
		}
		wantCount := func(session *testSession, leases, owners int) {
			t.Helper()
			got := session.nextPushed("event")["event"].(map[string]any)
			if fmt.Sprint(got["leases"], " ", got["owners"]) != fmt.Sprint(leases, " ", owners) {
				t.Errorf("got %v, want %d leases and %d owners", got, leases, owners)
			}
		}

		wantCount(all, 6, 3)
		wantCount(room, 1, 1)
		s.arrive("ann", joining("web"), "web")
		wantCount(all, 7, 3)
		wantCount(room, 2, 2)
	})
}

func TestARoomAndAServiceShareNoMail(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.startWeb()
		ann := s.arrive("ann", joining("web"), "web")

		if got := ann.request("send", object{"service": "web", "body": 1}).ok(t).number(t, "recipients"); got != 2 {
			t.Errorf("got %d recipients, want Ann and the bot", got)
		}
		s.do("POST", "/v1/services/web/messages?ns=chat", `{"body":2}`, showing(s.first)).is(201)

		for id, want := range map[string]int{ann.prefix + "d": 1, "bot": 2, "hidden-plain": 1, "hidden-owned": 1, "hidden-child": 1} {
			if got := into[wire.Mailbox](s.do("GET", "/v1/mailboxes/"+id+"?ns=chat", "", showing(s.first))).Pending; got != want {
				t.Errorf("%s: got %d messages, want %d", id, got, want)
			}
		}
	})
}

func TestATicketMailsNoInstanceBelowRoomRules(t *testing.T) {
	testTickets(t, api.AccessOpen, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.node.Mu.Lock()
		s.node.Replica = registry.NewReplica("n1")
		s.node.Replica.Expiry().Lead(1)
		s.node.apply(&registry.SetRules{Level: core.RoomRules - 1}, &registry.Serve{Term: 1, ClusterID: "c1"})
		s.node.Mu.Unlock()
		s.addKey(s.signer)
		ticket := bearing(s.sign("ann", joining("web")))

		s.grant("bot", webBot)
		s.do("POST", "/v1/services/web/messages", `{"body":1}`, ticket).is(201)

		s.grant("web-1", webInstance+`}`)
		if got := s.do("POST", "/v1/services/web/messages", `{"body":2}`, ticket).refuses(wire.CodeInvalidRequest).Subcode; got != wire.SubcodeRulesLevel {
			t.Errorf("got the subcode %q, want %q", got, wire.SubcodeRulesLevel)
		}
	})
}

func TestATicketListsNoAddress(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann, ticket := s.arrive("ann", joining("web")), bearing(s.sign("ann", joining("web")))
		for name, value := range map[string]any{"address": "192.0.2.66", "port": 80} {
			lease := object{"id": ann.prefix + "x", "service": "web", name: value}
			ann.request("register", lease).refused(t, wire.CodeForbidden, "")
			ann.request("registrations", object{"leases": []object{lease}}).refused(t, wire.CodeForbidden, "")
			ann.request("join", object{"id": ann.prefix + "x", name: value}).refused(t, wire.CodeForbidden, "")
			ann.request("update", object{"id": ann.prefix + "d", "epoch": ann.device, name: value}).refused(t, wire.CodeForbidden, "")

			s.do("POST", "/v1/leases", fmt.Sprintf(`{%q:%#v}`, name, value), ticket).refuses(wire.CodeForbidden)
			s.do("PATCH", "/v1/leases/"+ann.prefix+"d", fmt.Sprintf(`{"epoch":%d,%q:%#v}`, ann.device, name, value), ticket).refuses(wire.CodeForbidden)
		}
		ann.request("update", object{"id": ann.prefix + "d", "epoch": ann.device, "address": "", "port": 0}).ok(t)
		s.wantLeases("ann", "d")
	})
}

func TestATicketCannotUseAnInstanceInItsIDSpace(t *testing.T) {
	for _, owner := range []string{``, `,"owner":"ann"`, `,"owner":"bob"`} {
		testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
			ann, ticket := s.arrive("ann", joining("web")), bearing(s.sign("ann", joining("web")))
			id := ann.prefix + "x"
			lease, mailbox := "/v1/leases/"+id, "/v1/mailboxes/"+id

			polled := make(chan *reply)
			go func() { polled <- s.do("GET", mailbox+"/messages?wait_ms=5000", "", ticket) }()
			synctest.Wait()
			epoch := s.grant(id, webInstance+owner+`}`)
			s.do("POST", mailbox+"/messages?ns=chat", `{"body":"hidden"}`, showing(s.first)).is(201)
			(<-polled).refuses(wire.CodeForbidden)

			wantRefusals := func() {
				t.Helper()
				for _, path := range []string{lease, mailbox, mailbox + "/messages"} {
					s.do("GET", path, "", ticket).refuses(wire.CodeForbidden)
				}
				s.do("PUT", lease, `{"service":"web"}`, ticket).refuses(wire.CodeForbidden)
				s.do("PATCH", lease, fmt.Sprintf(`{"epoch":%d,"state":"draining"}`, epoch), ticket).refuses(wire.CodeForbidden)
				s.do("POST", lease+"/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":1}`, epoch), ticket).refuses(wire.CodeForbidden)
				s.do("DELETE", fmt.Sprint(lease, "?epoch=", epoch), "", ticket).refuses(wire.CodeForbidden)
				for op, members := range map[string]object{
					"register":      {"parent": object{"id": id, "epoch": epoch}},
					"registrations": {"leases": []object{{"id": id, "service": "web"}}},
					"update":        {"id": id, "epoch": epoch, "state": "draining"},
					"heartbeat":     {"id": id, "epoch": epoch, "seq": 1},
					"leave":         {"id": id, "epoch": epoch},
					"ack":           {"id": id, "up_to": epoch + 100},
					"rewind":        {"id": id},
					"lookup":        {"ids": []string{id}},
				} {
					ann.request(op, members).refused(t, wire.CodeForbidden, "")
				}
			}
			wantRefusals()

			// The end record has the meta, and the id keeps its mail.
			s.do("DELETE", fmt.Sprint(lease, "?ns=chat&epoch=", epoch), "", showing(s.first)).is(200)
			wantRefusals()
		})
	}
}
