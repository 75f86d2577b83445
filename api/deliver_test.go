package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

const (
	mailToAnn   = "/v1/owners/auth0%7Cann/messages"
	mailToLobby = "/v1/services/lobby/messages"
)

func newDeliveryServer(t *testing.T) (*node, *client) {
	n, c := newServer(t)
	return n, c
}

func (n *node) grantDevice(id, owner, service string) {
	n.do(&registry.Grant{NS: wire.DefaultNS, ID: id, TTL: 60_000, Spec: lease.Spec{Owner: owner, Service: service}})
}

func TestMessageWaitsForAnOwner(t *testing.T) {
	n, c := newDeliveryServer(t)
	message := `{"id":"` + firstUUID + `","from":"bob","body":"hi"}`
	first := into[wire.Delivered](c.do("POST", mailToAnn, message).is(201))
	if first != (wire.Delivered{ID: firstUUID, Revision: n.Revision()}) {
		t.Errorf("delivered %+v", first)
	}
	if list := into[wire.MailboxesPage](c.do("GET", "/v1/mailboxes", "").is(200)); list.Waiting != 1 || len(list.Mailboxes) != 0 {
		t.Errorf("listed %+v", list)
	}
	n.grantDevice("a", "auth0|ann", "")
	n.grantDevice("b", "auth0|ann", "")
	first.Duplicate = true
	if again := into[wire.Delivered](c.do("POST", mailToAnn, message).is(200)); again != first {
		t.Errorf("again %+v, want %+v", again, first)
	}

	c.do("POST", boxOfA+"/nack", `{"ids":["`+firstUUID+`"],"reason":"busy"}`).is(200)
	n.advance(wire.BookmarkEvery)
	for id, reason := range map[string]string{"a": "busy", "b": ""} {
		got := c.read("/v1/mailboxes/" + id + "/messages").Messages
		if len(got) != 1 || got[0].Owner != "auth0|ann" || got[0].From != "bob" || string(got[0].Body) != `"hi"` || got[0].Reason != reason {
			t.Errorf("%s reads %+v", id, got)
		}
	}
}

func TestWhoSeesWhatWaitsForOwners(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		g.do("POST", mailToAnn, `{"body":1}`, showing(g.first)).is(201)
		bound := g.addRole(wire.RoleService, "a")
		for token, want := range map[*wire.Credential]int{new(g.addRole(wire.RoleOperator)): 1, new(g.addRole(wire.RoleReader)): 0, &bound: 0} {
			if got := into[wire.Owner](g.do("GET", "/v1/owners/auth0%7Cann", "", showing(*token)).is(200)); got.Waiting != want {
				t.Errorf("owner %+v, want %d waiting", got, want)
			}
		}
		if list := into[wire.MailboxesPage](g.do("GET", "/v1/mailboxes", "", showing(bound)).is(200)); list.Waiting != 0 {
			t.Errorf("a bound token lists %+v", list)
		}
	})
}

func TestSessionSendsToOwnersAndServices(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		n, c := newDeliveryServer(t)
		n.grantDevice("a", "ann", "lobby")
		l := c.openSession(protocol)
		l.request("heartbeat", object{"id": "a", "epoch": n.Revision(), "seq": 1}).ok(t)
		for member, name := range map[string]string{"owner": "ann", "service": "lobby"} {
			if got := l.request("send", object{member: name, "body": 1}).ok(t); got.number(t, "recipients") != 1 {
				t.Errorf("delivered %v", got)
			}
			if got := fmt.Sprint(l.nextPushed("message")["message"]); !strings.Contains(got, member+":"+name) {
				t.Errorf("pushed %s", got)
			}
		}
		l.request("send", object{"body": 1}).refused(t, wire.CodeInvalidRequest, "to")
		l.request("send", object{"to": "a", "owner": "ann", "body": 1}).refused(t, wire.CodeInvalidRequest, "to")
		l.request("send", object{"owner": "ann", "service": "lobby", "body": 1}).refused(t, wire.CodeInvalidRequest, "service")
		l.request("send", object{"owner": "ann*", "body": 1}).refused(t, wire.CodeInvalidRequest, "owner")
		if got := l.request("send", object{"owner": mail.OwnerMailbox("ann"), "body": 1}).ok(t); got.number(t, "recipients") != 0 {
			t.Errorf("an owner with the name of ann's mailbox: got %v, want no recipients", got)
		}
	}
}

func TestRefusedDeliveries(t *testing.T) {
	n, c := newServer(t)
	refuses := func(path string, code wire.Code, detail string) {
		t.Helper()
		r := c.do("POST", path, `{"from":"bob","body":1}`)
		if r.refuses(code); !strings.Contains(string(r.body), detail) {
			t.Errorf("%s: %s, want %q", path, r.body, detail)
		}
	}
	limit := func(l mail.Limits) {
		n.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: registry.Retention{Mail: l}})
	}
	refuses("/v1/services/a%0Ab/messages", wire.CodeInvalidRequest, "want")
	refuses("/v1/mailboxes/%2Fowner%2Fann/messages", wire.CodeInvalidRequest, "want")

	limit(mail.Limits{Messages: 2})
	c.do("POST", mailToAnn, `{"from":"bob","body":1}`).is(201)
	refuses(mailToAnn, wire.CodeMailboxFull, "their share")
	c.do("POST", mailToAnn, `{"from":"cy","body":1}`).is(201)
	refuses(mailToAnn, wire.CodeMailboxFull, "too much mail is pending")

	n.grantDevice("full", "auth0|ann", "lobby")
	for i := range wire.MaxRecipients - 1 {
		n.grantDevice(fmt.Sprint("m", i), "", "lobby")
	}
	if got := into[wire.Delivered](c.do("POST", mailToLobby, `{"body":1}`).is(201)); got.Recipients != wire.MaxRecipients-1 || got.Skipped != 1 {
		t.Errorf("delivered %+v", got)
	}
	limit(mail.Limits{TotalBytes: 1000})
	refuses(mailToLobby, wire.CodeMailboxFull, "for each member")
	n.grantDevice("one-more", "", "lobby")
	refuses(mailToLobby, wire.CodeInvalidRequest, "more than 1000 people")
}
