package api_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// realNames are owners and rooms, but no names of services.
var realNames = []string{
	"doc:123", "org/42", "a/../b", "/owner/x", "Büro", "Doe, Jo", "50%", "%2F", "a+b c", `"\`, `\,`, "<img src=x>", "a?b#c&d;",
	"`{{x}}`@file", "a\u2028\uffff", "🙂", strings.Repeat("é", 64),
}

func escapeName(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

func quoteName(name string) string {
	text, _ := json.Marshal(name)
	return string(text)
}

// holds reports whether a decoded body has a member with this value, at any depth.
func holds(body any, member, value string) bool {
	switch body := body.(type) {
	case []any:
		return slices.ContainsFunc(body, func(item any) bool { return holds(item, member, value) })
	case map[string]any:
		for key, v := range body {
			if key == member && v == any(value) || holds(v, member, value) {
				return true
			}
		}
	}
	return false
}

// wantName sends each line, "MEMBER METHOD PATH [BODY]" with $ for the name, and expects the name
// in that member of the response, in JSON and in CBOR.
func (s *ticketServer) wantName(name, lines string) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		parts := append(strings.Fields(line), "")
		path, body := strings.ReplaceAll(parts[2], "$", escapeName(name)), strings.ReplaceAll(parts[3], "$", quoteName(name))
		for media, decode := range map[string]func([]byte, any) error{wire.TypeJSON: json.Unmarshal, wire.TypeCBOR: cbor.Unmarshal} {
			var got any
			r := s.do(parts[1], path, body, showing(s.first), header("Accept", media)).is(200)
			if err := decode(r.body, &got); err != nil || !holds(stringKeys(got), parts[0], name) {
				s.t.Errorf("%s in %s lacks the %s %q: %v, %v", path, media, parts[0], name, got, err)
			}
		}
	}
}

func TestRealNamesReachEveryReader(t *testing.T) {
	for _, name := range realNames {
		testPeople(t, func(t *testing.T, s *ticketServer) {
			admin, escaped, listed := showing(s.first), escapeName(name), escapeName(wire.EscapeOwner(name))
			stream := s.watch("?ns=chat&service="+escaped+"&owner="+listed, admin)
			stream.snapshot()
			claims := object{"join": []string{"no\nname", name}, "follow": []string{"", name}, "send": "follow", "public_profile": object{"name": name}}
			p := s.arrive(name, claims)
			p.request("register", object{"id": p.prefix + "m", "service": name, "parent": p.parent()}).ok(t)
			joined := stream.event("registered")
			if joined.Owner != name || joined.Service != name || joined.Lease.Profile["name"] != name {
				t.Errorf("%q joined as %+v", name, joined)
			}
			for _, filter := range []object{{"service": name}, {"owner": name}, {"owner": name, "view": "status"}} {
				p.request("watch", filter).ok(t)
				if e := p.nextPushed("event"); !holds(e["event"], "owner", name) {
					t.Errorf("the watch %v got %v", filter, e)
				}
			}
			s.do("POST", "/v1/owners/"+escaped+"/messages", `{"body":1}`, bearing(s.sign(name, claims))).is(201)
			s.do("POST", "/v1/services/"+escaped+"/messages?ns=chat", `{"body":1}`, admin).is(201)
			s.wantName(name, `
				owner   GET /v1/owners/$?ns=chat
				owner   POST /v1/lookup?ns=chat {"owners":[$]}
				name    GET /v1/alive?ns=chat&service=$&owner=$
				name    GET /v1/alive?ns=chat&fields=status,idle,profile
				name    GET /v1/watch?ns=chat&owner=`+listed+`
				owner   POST /v1/watch?ns=chat {"service":$}
				name    GET /v1/things?ns=chat&kind=room&name=$
				owner   GET /v1/instances?ns=chat&service=$&owner=$
				from    GET /v1/mailboxes/`+p.prefix+`d/messages?ns=chat
				service GET /v1/mailboxes/`+p.prefix+`d/messages?ns=chat
				owner   GET /v1/mail?ns=chat`)
			if found := into[wire.Matches](s.do("GET", "/v1/search?ns=chat&q="+escaped, "", admin).is(200)); found.Total != 3 {
				t.Errorf("the search for %q finds %+v, want the room and two leases", name, found)
			}
			for _, whose := range []string{"sender=owner:", "owner="} {
				if r := s.do("DELETE", "/v1/mail?ns=chat&"+whose+escaped, "", admin).is(200); into[wire.MailDeleted](r).Deleted == 0 {
					t.Errorf("%s%s deletes %s", whose, name, r.body)
				}
			}

			s.ban(wire.Ban{Owner: name, Room: name, Until: fromNow(time.Hour)})
			if e := stream.event("evicted"); e.Certificate.Owner != name || e.Certificate.Service != name {
				t.Errorf("%q ended as %+v", name, e.Certificate)
			}
			s.wantName(name, `
				room    GET /v1/bans?ns=chat&owner=$
				service GET /v1/leases/`+p.prefix+`m?ns=chat
				name    GET /v1/leases/`+p.prefix+`m/history?ns=chat
				owner   GET /v1/events?ns=chat&service=$
				name    GET /v1/alive?ns=chat&service=$&owner=$&at_revision=`+fmt.Sprint(joined.Revision))
			s.do("DELETE", "/v1/bans?ns=chat&owner="+escaped+"&room="+escaped, "", admin).is(200)
			if len(s.auditLines("room", name)) != 2 {
				t.Errorf("the audit log lacks the ban or its end:\n%s", &s.audit)
			}
		})
	}
}

// registerRealNames registers a target for each name, as a gateway does.
func (s *ticketServer) registerRealNames() {
	for _, name := range realNames {
		body := fmt.Sprintf(`{"owner":%s,"service":%[1]s,"address":"10.0.0.9","port":80}`, quoteName(name))
		s.do("POST", "/v1/leases?ns=chat", body, showing(s.first)).is(201)
	}
}

func TestRealNamesInCursors(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		s.registerRealNames()
		for _, name := range realNames {
			s.ban(wire.Ban{Owner: name, Room: name})
		}
		for path, member := range map[string]string{"/v1/services": "service", "/v1/bans": "room"} {
			cursor := ""
			for _, name := range slices.Sorted(slices.Values(realNames)) {
				page := into[map[string]any](s.do("GET", path+"?ns=chat&limit=1&cursor="+cursor, "", showing(s.first)).is(200))
				if cursor, _ = page["next_cursor"].(string); !holds(page, member, name) {
					t.Fatalf("%s has the page %v, want %q", path, page, name)
				}
			}
		}
	})
}

func TestRealNamesStayOutOfDiscovery(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		s.registerRealNames()
		s.do("PUT", "/v1/leases/web-1?ns=chat", `{"owner":"josé","service":"web","address":"10.0.0.1","port":80}`, showing(s.first)).is(201)
		for _, path := range []string{"/v1/sd/prometheus", "/v1/sd/traefik"} {
			if body := string(s.do("GET", path+"?ns=chat", "", showing(s.first)).is(200).body); strings.Contains(body, "10.0.0.9") || !strings.Contains(body, "10.0.0.1") {
				t.Errorf("%s: %s", path, body)
			}
		}
		s.do("GET", "/v1/sd/traefik?service=web@file", "", showing(s.first)).invalid("service")
	})
}

func TestStatusFieldsOfALease(t *testing.T) {
	testPeople(t, func(_ *testing.T, s *ticketServer) {
		s.do("PUT", "/v1/leases/plain", "", showing(s.first)).is(201)
		s.do("POST", "/v1/registrations", `{"leases":[{"id":"phone","owner":"ann","idle":true,"choice":{"status":"busy"}}]}`, showing(s.first)).is(200)
		s.wantName("busy", `
			status GET /v1/alive
			status GET /v1/alive?fields=status,idle,profile
			status GET /v1/alive?at_revision=`+fmt.Sprint(s.node.Revision())+`
			status GET /v1/owners/ann
			status POST /v1/watch {"owner":"ann","view":"status"}`)
	})
}

// The summary of health and the index of events each have their own decoder of events.
func TestChangesOfStatusReachHealthAndEvents(t *testing.T) {
	testPeople(t, func(_ *testing.T, s *ticketServer) {
		g := into[wire.Grant](s.do("PUT", "/v1/leases/phone", `{"owner":"ann","service":"lobby"}`, showing(s.first)).is(201))
		for i := range 2100 { // only full blocks are indexed
			s.node.do(&registry.Patch{NS: g.NS, ID: g.ID, Epoch: g.Epoch, Person: &registry.PersonPatch{Idle: new(i%2 == 0)}})
		}
		s.do("GET", "/v1/events?service=other", "", showing(s.first)).is(200)
		s.wantName("lobby", `
			name    GET /v1/things
			service GET /v1/instances
			service GET /v1/events?service=$&limit=1`)
	})
}

func TestLongestOwnerAndRoom(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		for sizes, status := range map[[2]int]int{{128, 255}: 201, {129, 1}: 400, {1, 256}: 400} {
			body := `{"owner":"` + strings.Repeat("/", sizes[0]) + `","service":"` + strings.Repeat("/", sizes[1]) + `"}`
			s.do("POST", "/v1/leases", body, showing(s.first)).is(status)
		}
	})
}
