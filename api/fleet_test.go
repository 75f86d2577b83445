package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

func (n *node) passDays(days int) {
	for range days * 24 * 6 {
		n.pass(10 * time.Minute)
	}
}

func TestOwnersAreListedInPages(t *testing.T) {
	testPeople(t, func(t *testing.T, s *ticketServer) {
		device := func(ns, id, owner string, status lease.Status) uint64 {
			return s.node.do(&registry.Grant{NS: ns, ID: id, TTL: 120_000, Spec: lease.Spec{Owner: owner}, Choice: &presence.Choice{Status: status}}).Lease.Epoch
		}
		device("chat", "a", "Jo Doe", lease.StatusBusy)
		s.node.do(&registry.Leave{NS: "chat", ID: "b", Epoch: device("chat", "b", "bob", lease.StatusOnline)})
		device("chat", "c", "cem", lease.StatusOnline)
		device("chat", "d", "di", lease.StatusOnline)
		device("chat", "d2", "di", lease.StatusInvisible)
		device("chat", "e", "never-visible", lease.StatusInvisible)
		device("other", "f", "fay", lease.StatusOnline)
		s.do("POST", "/v1/owners/bob/messages?ns=chat", `{"body":1}`, showing(s.first)).is(201)

		expect := func(query string, who wire.Credential, want string) {
			t.Helper()
			var rows []string
			for cursor := ""; ; {
				page := into[wire.OwnersPage](s.do("GET", "/v1/owners?ns=chat&limit=1"+query+cursor, "", showing(who)).is(200))
				for _, o := range page.Owners {
					if rows = append(rows, fmt.Sprintf("%s/%s/%d", o.Owner, o.Status, o.Waiting)); o.Online != (o.LastSeen == 0) {
						t.Errorf("%+v", o)
					}
				}
				if cursor = "&cursor=" + page.NextCursor; page.NextCursor == "" {
					break
				}
			}
			if got := strings.Join(rows, " "); got != want {
				t.Errorf("%s: got %q, want %q", query, got, want)
			}
		}
		expect("", s.first, "Jo Doe/busy/0 bob//1 cem//0 di//0")
		expect("&state=online", s.first, "Jo Doe/busy/0 cem//0")
		expect("&state=offline", s.addRole(wire.RoleService, "cem"), "bob//0 di//0")
		expect("&owner_prefix=Jo+D", s.first, "Jo Doe/busy/0")
		s.do("GET", "/v1/owners?state=invisible", "", showing(s.first)).invalid("state")
		s.do("GET", "/v1/owners", "", bearing(s.sign("eve", object{"follow": []string{"*"}}))).is(403)
	})
}

func TestDeclaredDeviceStaysExplained(t *testing.T) {
	n, c := newServer(t)
	c.do("POST", "/v1/expectations", `{"expectations":[{"subject":{"kind":"instance","name":"v1"}}]}`).is(200)
	for _, id := range []string{"v1", "v2"} {
		n.do(&registry.Leave{NS: "default", ID: id, Epoch: c.register(id, `{"owner":"`+id+`"}`).Epoch, Failed: true, Reason: "battery"})
	}
	n.passDays(3)
	c.do("GET", "/v1/leases/v2", "").is(404)
	if l := into[wire.Lease](c.do("GET", "/v1/leases/v1", "").is(200)); l.Certificate.Reason != "battery" {
		t.Errorf("%+v", l.Certificate)
	}
	if page := into[wire.OwnersPage](c.do("GET", "/v1/owners?state=offline", "").is(200)); len(page.Owners) != 2 {
		t.Errorf("%+v", page)
	}
	c.do("DELETE", "/v1/expectations?kind=instance&name=v1", "")
	c.do("GET", "/v1/leases/v1", "").is(404)
}

func TestWaitingMessagesAreListedAndCanceled(t *testing.T) {
	const path = "/v1/owners/valve/messages"
	_, c := newServer(t)
	c.register("valve", `{"owner":"valve"}`)
	first := into[wire.Delivered](c.do("POST", path, `{"body":"open","strict":true}`).is(201)).ID
	second := into[wire.Delivered](c.do("POST", path, `{"body":"close"}`).is(201)).ID

	cursor := into[wire.WaitingPage](c.do("GET", path+"?limit=1", "").is(200)).NextCursor
	if page := into[wire.WaitingPage](c.do("GET", path+"?cursor="+cursor, "").is(200)); len(page.Messages) != 1 || page.Messages[0].ID != second {
		t.Errorf("the second page is %+v", page)
	}
	if m := into[wire.OwnerMessage](c.do("GET", path+"/"+second, "").is(200)).Message; string(m.Body) != `"close"` || m.ExpiresInMS == 0 {
		t.Errorf("%+v", m)
	}
	if done := into[wire.Canceled](c.do("DELETE", path+"/"+first, "").is(200)); done.State != "expired" || done.Deleted != 2 {
		t.Errorf("%+v", done)
	}
	if page := into[wire.MessagesPage](c.do("GET", "/v1/mailboxes/valve/messages", "").is(200)); len(page.Messages) != 1 || page.Messages[0].ID != second {
		t.Errorf("the device reads %+v", page)
	}
	for _, rest := range []string{"", "/" + first, "/" + second} {
		c.do("GET", path+rest, "", header("Accept", "application/cbor")).is(200)
	}
	c.do("DELETE", "/v1/owners/other/messages/"+second, "").refuses(wire.CodeMessageNotFound)
}
