package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func joinOf(id string, rooms ...string) object {
	list := []object{}
	for _, room := range rooms {
		list = append(list, object{"suffix": "." + room, "service": room})
	}
	return object{"id": id, "owner": "ann", "idempotency_key": "k", "rooms": list}
}

// wantRooms compares the outcomes of a join: for each room ok, or the code.
func wantRooms(t *testing.T, response object, want string) {
	t.Helper()
	var got []string
	for _, room := range response.ok(t)["rooms"].([]any) {
		code, refused := room.(map[string]any)["code"].(string)
		if !refused {
			code = "ok"
		}
		got = append(got, code)
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("the rooms got %v, want %s", got, want)
	}
}

func testJoins(t *testing.T, c api.Config, test func(*testing.T, *ticketServer)) {
	testTickets(t, api.AccessRequired, c, func(t *testing.T, s *ticketServer) {
		test(t, s)
	})
}

func TestJoinTakesOneRoundTripAndOneEntry(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		testJoins(t, api.Config{}, func(t *testing.T, s *ticketServer) {
			l, id, before := s.openSession(protocol), wire.TicketPrefix("ann")+"d", s.node.Replica.Index()
			join := joinOf(id, "a", "b")
			join["op"], join["rid"] = "join", "join"
			l.send(object{"op": "auth", "rid": "auth", "ticket": s.sign("ann", joining("*"))})
			l.send(join)
			l.send(object{"op": "watch", "rid": "watch", "service": "b"})
			l.nextFrame().ok(t)
			joined := l.nextFrame()
			wantRooms(t, joined, "ok ok")
			if last := l.nextFrame().ok(t).number(t, "revision"); joined.number(t, "revision") != last {
				t.Errorf("the response does not cover revision %d: %v", last, joined)
			}
			if snapshot := fmt.Sprint(l.nextFrame()); !strings.Contains(snapshot, id+".b") || s.node.Replica.Index() != before+1 {
				t.Fatalf("after %d entries the room has %s", s.node.Replica.Index()-before, snapshot)
			}
			s.ban(wire.Ban{Owner: "ann", Room: "a"})
			if lost := l.nextPushed(wire.OpLost); lost["id"] != id+".a" {
				t.Errorf("after a kick the session got %v", lost)
			}
		})
	}
}

func TestJoinRefusesEachRoomAlone(t *testing.T) {
	testJoins(t, api.Config{Limits: api.Limits{OwnerLeases: 3}}, func(t *testing.T, s *ticketServer) {
		s.ban(wire.Ban{Owner: "ann", Room: "banned", Until: fromNow(time.Hour)})
		ann := s.connect("ann", joining("a", "b", "c", "banned"))
		wantRooms(t, ann.request("join", joinOf(ann.prefix+"d", "secret", "a", "banned", "\n", "a", "b", "c")),
			"forbidden ok forbidden invalid_request id_taken ok quota_exceeded")
		ann.request("join", joinOf("foreign", "a")).refused(t, wire.CodeForbidden, "")
		ann.request("join", joinOf(ann.prefix+"e", "a")).refused(t, wire.CodeQuotaExceeded, "")
		ann.request("join", joinOf(ann.prefix+"e", make([]string, wire.MaxJoinRooms+1)...)).refused(t, wire.CodeInvalidRequest, "rooms")
		s.wantLeases("ann", "d d.a d.b")
	})
}

func TestJoinChargesEachRoom(t *testing.T) {
	testJoins(t, api.Config{Rates: api.Rates{OwnerRequests: 1}}, func(t *testing.T, s *ticketServer) {
		ann := s.connect("ann", joining("*"))
		joined := ann.request("join", joinOf(ann.prefix+"d", strings.Split(strings.Repeat("a", wire.MaxJoinRooms), "")...)).ok(t)
		if !strings.Contains(fmt.Sprint(joined), string(wire.CodeRateLimited)) {
			t.Errorf("no room was over the rate: %v", joined)
		}
	})
}

func TestJoinKeepsToTheIDsOfAToken(t *testing.T) {
	testJoins(t, api.Config{}, func(t *testing.T, s *ticketServer) {
		l := s.dialSession(showing(s.addRole(wire.RoleService, "ann", "d", "d.a")))
		l.request("join", object{"id": "d"}).refused(t, wire.CodeInvalidRequest, "owner")
		wantRooms(t, l.request("join", joinOf("d", "a", "b")), "ok forbidden")
		narrower := s.dialSession(showing(s.addRole(wire.RoleService, "ann", "d")))
		wantRooms(t, narrower.request("join", joinOf("d", "a")), "")
	})
}

func TestJoinAgainChangesNothing(t *testing.T) {
	testJoins(t, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.connect("ann", joining("*"))
		device := ann.request("join", joinOf(ann.prefix+"d", "a", "b")).ok(t).number(t, "epoch")
		ann.request("leave", object{"id": ann.prefix + "d.a", "epoch": device + 1}).ok(t)
		wantRooms(t, ann.request("join", joinOf(ann.prefix+"d", "a", "c")), "ok")
		s.wantLeases("ann", "d d.b")
	})
}

func TestBanThatOvertakesAJoinEndsOnlyItsRoom(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		ann := s.connect("ann", joining("*"))
		ban := policy.Ban{BanKey: policy.BanKey{NS: "chat", Owner: "ann", Room: "a"}, Until: int64(fromNow(time.Hour))}
		s.node.overtaking = &registry.PutBan{Ban: ban}
		ann.request("join", joinOf(ann.prefix+"d", "a", "b")).ok(t)
		s.wantLeases("ann", "d d.b")
	})
}
