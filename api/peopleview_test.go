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
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

var lobbyPeople = object{"view": "people", "service": "lobby"}

func testPeopleView(t *testing.T, test func(*testing.T, *ticketServer)) {
	testJoins(t, api.Config{}, test)
}

// nextPeople returns the next event of a watch, and its people as JSON.
func (l *testSession) nextPeople() (event object, people string) {
	l.t.Helper()
	event = l.nextPushed(wire.OpEvent)["event"].(map[string]any)
	raw, _ := json.Marshal(event["people"])
	return event, string(raw)
}

func (l *testSession) wantPeople(want string) {
	l.t.Helper()
	if _, got := l.nextPeople(); got != want {
		l.t.Fatalf("the event has %s, want %s", got, want)
	}
}

func (s *ticketServer) enterLobby(id string, spec lease.Spec) *lease.Lease {
	spec.Service = "lobby"
	return s.node.do(&registry.Grant{NS: "chat", ID: id, TTL: 600_000, Spec: spec}).Lease
}

func TestPeopleViewSendsOnlyWhatDiffers(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		testPeopleView(t, func(t *testing.T, s *ticketServer) {
			s.enterLobby("server", lease.Spec{})
			tab := s.enterLobby("tab", lease.Spec{Owner: "ann", Meta: []lease.Pair{{Key: "slide", Value: "1"}}, Person: lease.Person{Profile: `{"n":1}`}})
			l := s.openSession(protocol)
			l.request("auth", object{"ticket": s.sign("bob", object{"see": []string{"lobby"}})}).ok(t)
			l.request("watch", lobbyPeople).ok(t)
			l.wantPeople(`[{"meta":{"slide":"1"},"owner":"ann","profile":{"n":1}}]`)
			grant := func(id string, spec lease.Spec) registry.Command {
				spec.Owner, spec.Service = "ann", "lobby"
				return &registry.Grant{NS: tab.NS, ID: id, TTL: 600_000, Spec: spec}
			}
			patch := func(p registry.PersonPatch) registry.Command {
				return &registry.Patch{NS: tab.NS, ID: tab.ID, Epoch: tab.Epoch, Person: &p}
			}
			for _, step := range []struct {
				command registry.Command
				want    string
			}{
				{grant("other", lease.Spec{}), `[]`},
				{grant("other", lease.Spec{Meta: []lease.Pair{{Key: "pen"}, {Key: "slide", Value: "9"}}}), `[{"meta":{"pen":"","slide":"9"},"owner":"ann"}]`},
				{&registry.Evict{NS: tab.NS, ID: "other"}, `[{"meta":{"pen":null,"slide":"1"},"owner":"ann"}]`},
				{grant("flag", lease.Spec{Tags: []string{"flag:typing"}}), `[{"flags":["typing"],"owner":"ann"}]`},
				{&registry.Evict{NS: tab.NS, ID: "flag"}, `[{"flags":[],"owner":"ann"}]`},
				{patch(registry.PersonPatch{Choice: &presence.Choice{Status: lease.StatusBusy}}), `[{"owner":"ann","status":"busy"}]`},
				{patch(registry.PersonPatch{Choice: &presence.Choice{Status: lease.StatusInvisible}}), `[{"owner":"ann","status":"online"}]`},
				{patch(registry.PersonPatch{Profile: new("")}), `[{"owner":"ann","profile":null}]`},
				{&registry.Evict{NS: tab.NS, ID: tab.ID}, `[{"left":true,"owner":"ann"}]`},
			} {
				s.node.do(step.command)
				l.wantPeople(step.want)
			}
		})
	}
}

func TestPeopleViewRefusals(t *testing.T) {
	testJoins(t, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("lobby"))
		ann.request("watch", object{"view": "people"}).refused(t, wire.CodeInvalidRequest, "service")
		ann.request("watch", object{"view": "people", "service": "staff"}).refused(t, wire.CodeForbidden, "")
		ann.request("register", object{"written": object{"seq": 1, "age_ms": object{"x": -1}}}).refused(t, wire.CodeInvalidRequest, "written.age_ms")
		rid := ann.request("watch", lobbyPeople).ok(t)["rid"]
		ann.wantPeople(`[]`)
		s.ban(wire.Ban{Owner: "ann", Room: "lobby"})
		ann.awaitAnswer(rid).refused(t, wire.CodeForbidden, "")
	})
}

// The client reads, as a proxy with large buffers would, but its pongs are late.
func TestSlowReaderOfPeopleGetsTheLatestState(t *testing.T) {
	testPeopleView(t, func(t *testing.T, s *ticketServer) {
		bob := s.arrive("bob", joining("lobby"))
		var ping string
		bob.ws.SetPingHandler(func(payload string) error { ping = payload; return nil })
		bob.request("watch", lobbyPeople).ok(t)
		value := func(i int) string { return fmt.Sprint(i, strings.Repeat(".", 500)) }
		for i := range 200 {
			s.enterLobby("tab", lease.Spec{Owner: "ann", Meta: []lease.Pair{{Key: "at", Value: value(i)}}})
			time.Sleep(40 * time.Millisecond)
			bob.beat(i + 1).ok(t)
		}
		if n := len(bob.pushed); n < 10 || n > 32 {
			t.Fatalf("%d events are in flight, want about 16 KiB", n)
		}
		bob.pushed = nil
		if err := bob.ws.WriteMessage(websocket.PongMessage, []byte(ping)); err != nil {
			t.Fatal(err)
		}
		bob.wantPeople(`[{"meta":{"at":"` + value(199) + `"},"owner":"ann"}]`)
	})
}

func TestPeopleSnapshotHasEverybodyOnceWhileTheRoomChanges(t *testing.T) {
	testPeopleView(t, func(t *testing.T, s *ticketServer) {
		for i := range 2500 {
			s.enterLobby(fmt.Sprint("tab", i), lease.Spec{Owner: fmt.Sprint("person", i)})
		}
		bob := s.connect("bob", joining("lobby"))
		bob.request("watch", lobbyPeople).ok(t)
		synctest.Wait()
		s.node.do(&registry.Evict{NS: "chat", ID: "tab999"})
		seen := map[string]bool{}
		for more := true; more; {
			event, _ := bob.nextPeople()
			for _, p := range event["people"].([]any) {
				if seen[fmt.Sprint(p)] || event["snapshot"] != true {
					t.Fatalf("%v is repeated, or not in the snapshot", p)
				}
				seen[fmt.Sprint(p)] = true
			}
			more = event["more"] == true
		}
		if len(seen) != 2500 {
			t.Errorf("the snapshot has %d people", len(seen))
		}
		bob.wantPeople(`[{"left":true,"owner":"person999"}]`)
	})
}
