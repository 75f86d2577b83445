package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func named(name string, rooms ...string) object {
	return object{"join": rooms, "iat": time.Now().Unix(), "public_profile": object{"name": name}}
}

// secondTab registers another device of ann, in one room.
func (s *ticketServer) secondTab(claims object, room string) *person {
	p := s.connect("ann", claims)
	p.prefix += "2"
	p.device = p.register(p.prefix + "d")
	p.join(room).ok(s.t)
	return p
}

// wantProfile checks the profile of all leases in a room.
func (s *ticketServer) wantProfile(room, want string) {
	s.t.Helper()
	for _, l := range into[wire.AlivePage](s.do("GET", "/v1/alive?ns=chat&service="+room, "", showing(s.first)).is(200)).Alive {
		if l.Profile["name"] != want {
			s.t.Errorf("%s in %s has the profile %v, want %s", l.ID, room, l.Profile, want)
		}
	}
}

func TestOlderTicketDoesNotUndoANewProfile(t *testing.T) {
	for _, later := range []time.Duration{time.Millisecond, 2 * time.Second} {
		testPeople(t, func(t *testing.T, s *ticketServer) {
			signed := s.sign("ann", named("Ann", "a", "b"))
			old := s.arrive("ann", named("Ann", "a", "b"), "a")
			time.Sleep(later)
			s.secondTab(named("Anna", "b", "a"), "b")

			before := s.node.do(&registry.Check{}).Revision
			old.beat(1).ok(t)
			if later > time.Second {
				s.do("POST", "/v1/leases/"+old.prefix+"d/heartbeat", fmt.Sprintf(`{"seq":2,"epoch":%d}`, old.device), bearing(signed)).is(200)
			}
			if after := s.node.do(&registry.Check{}).Revision; after != before {
				t.Errorf("heartbeats made %d changes", after-before)
			}
			s.wantProfile("a", "Anna")

			time.Sleep(time.Millisecond)
			old.request("auth", object{"ticket": s.sign("ann", named("Anne", "a", "b"))}).ok(t)
			s.wantProfile("b", "Anne")
		})
	}
}

func TestRefreshUpdatesTheProfileEvenIfItsTicketLooksOlder(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		ann, undated := s.arrive("ann", named("Ann", "a"), "a"), named("Anne", "a")
		delete(undated, "iat")

		ann.request("auth", object{"ticket": s.sign("ann", undated)}).ok(t)
		s.wantProfile("a", "Anne")
	})
}

func TestAliasStaysInItsRoom(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		hidden := s.arrive("ann", named("Owl", "advice"), "advice")
		time.Sleep(2 * time.Second)
		s.secondTab(named("Ann", "work"), "work")
		hidden.beat(1).ok(t)

		s.wantProfile("advice", "Owl")
		s.wantProfile("work", "Ann")
	})
}
