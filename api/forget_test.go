package api_test

import (
	"net/url"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestOperatorForgetsAnOfflineOwner(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		const path = "/v1/owners/valve?ns=chat"
		admin := showing(s.first)
		forget := func(path string, forgotten bool, deleted int) {
			t.Helper()
			if got := into[wire.Forgotten](s.do("DELETE", path, "", admin).is(200)); got.Forgotten != forgotten || got.Deleted != deleted || got.Remaining != 0 {
				t.Errorf("%s: got %+v, want forgotten=%v and %d deleted", path, got, forgotten, deleted)
			}
		}

		device := s.node.do(&registry.Grant{NS: "chat", ID: "valve", TTL: 60_000, Spec: lease.Spec{Owner: "valve"}}).Lease
		s.do("POST", "/v1/owners/valve/messages?ns=chat", `{"body":1}`, admin).is(201)
		s.do("POST", "/v1/mailboxes/valve/messages?ns=chat", `{"body":2}`, admin).is(201)
		if p := s.do("DELETE", path, "", admin).refuses(wire.CodeIDTaken); p.Holder.Epoch != device.Epoch {
			t.Errorf("while it is online: %+v", p)
		}
		s.node.do(&registry.Leave{NS: "chat", ID: "valve", Epoch: device.Epoch})

		s.do("DELETE", path, "", bearing(s.sign("valve", object{}))).is(403)
		forget("/v1/owners/"+url.PathEscape(mail.OwnerMailbox("valve"))+"?ns=chat", false, 0)
		forget("/v1/owners/valve", false, 0)
		forget(path, true, 2)
		forget(path, false, 0)

		if left := into[wire.OwnersPage](s.do("GET", "/v1/owners?ns=chat", "", admin).is(200)).Owners; len(left) > 0 {
			t.Errorf("the list has %+v", left)
		}
		if lines := s.auditLines("action", "owner_forget"); len(lines) < 4 || lines[len(lines)-2].number(t, "deleted") != 2 {
			t.Errorf("the audit log has %v", lines)
		}
	})
}
