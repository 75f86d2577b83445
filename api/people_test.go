package api_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// testPeople is testTickets on a secured cluster with statuses, profiles and bans.
func testPeople(t *testing.T, test func(*testing.T, *ticketServer)) {
	testTickets(t, api.AccessRequired, api.Config{}, test)
}

func (p *person) updateDevice(members object) object {
	members["id"], members["epoch"] = p.prefix+"d", p.device
	return p.request("update", members)
}

func choosing(status string) object { return object{"choice": object{"status": status}} }

// heard returns the presences that the session's watches have got since the last call.
func (p *person) heard() string {
	for range 2 { // a response overtakes the events that wait for a reader
		synctest.Wait()
		p.request("lookup", object{})
	}
	var heard []string
	for _, frame := range p.pushed {
		event, _ := frame["event"].(map[string]any)
		owners, _ := event["owners"].([]any)
		for _, o := range owners {
			o := o.(map[string]any)
			heard = append(heard, strings.TrimSuffix(fmt.Sprintf("%v/%v", o["online"], o["status"]), "/<nil>"))
		}
	}
	p.pushed = nil
	return strings.Join(heard, " ")
}

func (s *ticketServer) firstInLobby() wire.Lease {
	return into[wire.AlivePage](s.do("GET", "/v1/alive?service=lobby", "", bearing(s.sign("eve", object{"see": []string{"lobby"}}))).is(200)).Alive[0]
}

func TestStatusReachesFollowersAndRooms(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann, friend := s.arrive("ann", joining("lobby"), "lobby"), object{"follow": []string{"ann"}}
		bob, released := s.connect("bob", friend), s.connect("cem", friend)
		bob.request("watch", object{"view": "status", "owner": "ann"}).ok(t)
		released.request("watch", object{"view": "owners", "owner": "ann"}).ok(t)
		want := func(followed, inRoom string) {
			t.Helper()
			if got, shown := bob.heard(), s.firstInLobby().Status; got != followed || shown != inRoom {
				t.Errorf("a follower heard %q and the room shows %q, want %q and %q", got, shown, followed, inRoom)
			}
		}
		want("true", "")
		phone := ann.register(ann.prefix + "phone")
		ann.updateDevice(object{"idle": true}).ok(t)
		want("", "")
		ann.request("leave", object{"id": ann.prefix + "phone", "epoch": phone}).ok(t)
		want("true/away", "away")
		ann.updateDevice(choosing("busy")).ok(t)
		ann.register(ann.prefix + "phone")
		want("true/busy", "busy")
		if got := ann.updateDevice(choosing("invisible")).ok(t); got["status"] != "invisible" {
			t.Errorf("her own device is %v", got)
		}
		want("false", "")
		ann.updateDevice(choosing("online")).ok(t)
		want("true", "")
		if got := released.heard(); got != "true false true" {
			t.Errorf("the view owners has %q", got)
		}
		ann.updateDevice(choosing("asleep")).refused(t, wire.CodeInvalidRequest, "choice.status")
		s.do("PUT", "/v1/leases/web", `{"idle":true}`, showing(s.first)).refuses(wire.CodeInvalidRequest)
	})
}

func TestInvisiblePersonLooksOfflineOnLaterVisitsToo(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann, friend := s.arrive("ann", nil), object{"follow": []string{"ann"}, "send": "follow"}
		ann.updateDevice(choosing("invisible")).ok(t)
		bob := s.connect("bob", friend)
		bob.request("watch", object{"view": "status", "owner": "ann"}).ok(t)
		read := func() wire.Presence {
			return into[wire.Owner](s.do("GET", "/v1/owners/ann", "", bearing(s.sign("bob", friend))).is(200)).Presence
		}
		vanished := read()
		for range 2 {
			time.Sleep(2 * time.Second)
			s.node.advance(2 * time.Second)
			ann.request("leave", ann.parent()).ok(t)
			ann = s.arrive("ann", nil)
			if got := read(); got != vanished || got.Online || got.LastSeen == 0 {
				t.Errorf("%+v, and at first %+v", got, vanished)
			}
		}
		if got := bob.request("send", object{"owner": "ann", "body": 1}).ok(t); got.number(t, "recipients") != 0 {
			t.Errorf("a message tells that she is there: %v", got)
		}
		ann.nextPushed("message")
		if got := bob.heard(); got != "false" {
			t.Errorf("a follower heard %q", got)
		}
	})
}

func TestStatusIsChargedForEachLease(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann, changes := s.arrive("ann", joining("*")), 0
		for i := range 99 {
			ann.join(fmt.Sprint(i)).ok(t)
		}
		for ann.updateDevice(object{"idle": changes%2 == 0})["op"] == "ok" {
			changes++
		}
		if changes != 4 {
			t.Errorf("a burst had %d changes of 100 events each", changes)
		}
		time.Sleep(200 * time.Millisecond) // pays the debt, but not another change
		ann.updateDevice(choosing("invisible")).ok(t)
	})
}

func TestProfileComesFromTheTicketOnly(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		claims := object{"join": []string{"lobby"}, "profile": "https://example.org/ann", "public_profile": object{"name": "Ann <b>", "roles": []int{1}}}
		ann := s.arrive("ann", claims, "lobby")
		ann.updateDevice(object{"profile": object{"name": "Admin"}}).refused(t, wire.CodeInvalidRequest, "profile")
		ann.request("register", object{"profile": object{"name": "Admin"}}).refused(t, wire.CodeInvalidRequest, "profile")
		if got := fmt.Sprint(s.firstInLobby().Profile); got != "map[name:Ann <b> roles:[1]]" {
			t.Errorf("the room shows %s", got)
		}
		claims["public_profile"] = object{"name": "Anne"}
		ann.request("auth", object{"ticket": s.sign("ann", claims)}).ok(t)
		if got := fmt.Sprint(s.firstInLobby().Profile); got != "map[name:Anne]" {
			t.Errorf("after a refresh the room shows %s", got)
		}
		for _, bad := range []any{"Ann", object{"ids": []int64{1 << 60}}, object{"a": strings.Repeat("x", wire.MaxProfile)}, object{"a": [][][][]int{{{{1}}}}}} {
			claims["public_profile"] = bad
			ann.request("auth", object{"ticket": s.sign("ann", claims)}).refused(t, wire.CodeUnauthenticated, "")
		}
	})
}

func TestListenerReceivesButCannotSend(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann, bob := s.arrive("ann", joining("stage"), "stage"), s.arrive("bob", object{"listen": []string{"st*"}}, "stage")
		bob.request("list", object{"service": "stage"}).ok(t)
		bob.beat(1).ok(t)
		bob.request("send", object{"service": "stage", "body": 1}).refused(t, wire.CodeForbidden, "")
		ann.request("send", object{"service": "stage", "body": 1}).ok(t)
		bob.nextPushed("message")
	})
}

func TestTicketWithAThousandFriends(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		friends := []string{"no\nname", "josé"}
		for len(friends) < wire.MaxNames {
			friends = append(friends, uuid.NewString())
		}
		ann := s.arrive("ann", object{"follow": friends, "send": "follow", "public_profile": object{"avatar": strings.Repeat("x", 2000)}})
		ann.request("watch", object{"view": "status", "owner": friends[1:]}).ok(t)
		ann.request("send", object{"owner": friends[999], "body": 1}).ok(t)
		ann.request("send", object{"owner": "josé", "body": 1}).ok(t)
		ann.request("send", object{"owner": "jose", "body": 1}).refused(t, wire.CodeForbidden, "")
	})
}
