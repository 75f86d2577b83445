package api_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

func (s *ticketServer) mailUsage(query string, who wire.Credential) wire.MailUsage {
	s.t.Helper()
	time.Sleep(time.Second) // the pause between two scans
	return into[wire.MailUsage](s.do("GET", "/v1/mail"+query, "", showing(who)).is(200))
}

func TestOwnerMailIsLimitedOnEveryTransport(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		for i := range 300 {
			s.node.do(&registry.Grant{NS: "chat", ID: fmt.Sprint(i), TTL: 120_000, Spec: lease.Spec{Owner: fmt.Sprint("idle", i), Service: "lobby"}})
		}
		ann, ticket := s.connect("ann", joining("lobby")), bearing(s.sign("ann", joining("lobby")))
		text := strings.Repeat("x", 65_000)
		body := `{"body":"` + text + `"}`
		ann.request("send", object{"service": "lobby", "body": text}).ok(t)
		s.do("POST", "/v1/services/lobby/messages", body, ticket).is(201)
		ann.request("send", object{"service": "lobby", "body": text}).ok(t)

		s.do("POST", "/v1/services/lobby/messages", body, ticket).refuses(wire.CodeQuotaExceeded)
		got := ann.request("send", object{"service": "lobby", "body": text}).refused(t, wire.CodeQuotaExceeded, "")
		if detail := fmt.Sprint(got["detail"]); !strings.Contains(detail, `owner "ann"`) || !strings.Contains(detail, "--owner-mail-bytes, 67108864") {
			t.Errorf("the refusal says %q", detail)
		}
		s.do("POST", "/v1/services/lobby/messages", body, bearing(s.sign("bob", joining("lobby")))).is(201)
		for range 5 {
			s.do("POST", "/v1/services/lobby/messages?ns=chat", body, showing(s.first)).is(201)
		}
	})
}

func TestRefusedSendNamesTheQuota(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.node.do(&registry.SetQuotas{Quotas: policy.Quotas{MailBytes: 200}})
		s.node.do(&registry.LimitNamespaces{Max: 1})
		s.node.do(&registry.Grant{NS: "shop", ID: "worker", TTL: 120_000, Spec: lease.Spec{Service: "lobby"}})
		s.do("POST", "/v1/mailboxes/worker/messages?ns=shop", `{"body":1}`, showing(s.first)).is(201)
		for path, want := range map[string]string{
			"/v1/mailboxes/worker/messages?ns=shop": "rollcall mail usage",
			"/v1/services/lobby/messages?ns=shop":   "rollcall mail usage",
			"/v1/owners/bob/messages?ns=shop":       "rollcall mail usage",
			"/v1/mailboxes/worker/messages?ns=new":  "max-namespaces",
			"/v1/owners/bob/messages?ns=new":        "max-namespaces",
		} {
			if p := s.do("POST", path, `{"body":1}`, showing(s.first)).refuses(wire.CodeQuotaExceeded); !strings.Contains(p.Detail, want) {
				t.Errorf("%s: the refusal says %q, want %q in it", path, p.Detail, want)
			}
		}
	})
}

func TestOperatorSeesAndDeletesMail(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		const each = 1 + mail.ChargeOverhead
		admin, eve := showing(s.first), bearing(s.sign("eve", object{"send": []string{"*"}}))
		// Mail that was stored below rules level 4 has no sender.
		s.node.do(&registry.Deliver{NS: "chat", Owner: "never", Message: mail.MessageID{1}, TTL: 60_000, Body: mail.Body{Data: []byte("1")}})
		s.node.do(&registry.Grant{NS: "chat", ID: "phone", TTL: 120_000, Spec: lease.Spec{Owner: "bob"}})
		for range 2 {
			s.do("POST", "/v1/owners/bob/messages", `{"body":1}`, eve).is(201)
			s.do("POST", "/v1/mailboxes/worker/messages?ns=shop", `{"body":1,"from":"owner:eve"}`, admin).is(201)
		}

		got := s.mailUsage("", s.first)
		want := wire.MailUsage{
			Senders: []wire.MailSender{
				{NS: "chat", Sender: "owner:eve", Messages: 4, Bytes: 4 * each}, {NS: "shop", Sender: "token:first", Messages: 2, Bytes: 2 * each}, {NS: "chat", Messages: 1, Bytes: each},
			},
			Recipients: []wire.MailRecipient{
				{NS: "chat", Owner: "bob", Messages: 4, Bytes: 4 * each}, {NS: "shop", Mailbox: "worker", Messages: 2, Bytes: 2 * each}, {NS: "chat", Owner: "never", Messages: 1, Bytes: each},
			},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("usage %+v, want %+v", got, want)
		}
		shop := s.addToken(policy.Token{Role: wire.RoleOperator, Namespaces: []string{"shop"}})
		want = wire.MailUsage{Senders: want.Senders[1:2], Recipients: want.Recipients[1:2]}
		for _, got := range []wire.MailUsage{s.mailUsage("", shop), s.mailUsage("?ns=shop&limit=1", s.first)} {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("usage of shop %+v, want %+v", got, want)
			}
		}

		for _, query := range []string{"", "&owner=", "&owner=bob&mailbox=phone", "&sender=eve", "&sender=owner:", "&mailbox=/owner/bob"} {
			s.do("DELETE", "/v1/mail?ns=chat"+query, "", admin).refuses(wire.CodeInvalidRequest)
		}
		for query, deleted := range map[string]int{"ns=chat&sender=owner:eve": 4, "ns=chat&owner=never": 1, "ns=shop&mailbox=worker": 2} {
			if done := into[wire.MailDeleted](s.do("DELETE", "/v1/mail?"+query, "", admin).is(200)); done.Deleted != deleted || done.Remaining != 0 {
				t.Errorf("%s: %+v", query, done)
			}
		}
		page := into[wire.MessagesPage](s.do("GET", "/v1/mailboxes/worker/messages?ns=shop&wait_ms=0", "", admin).is(200))
		if len(page.Messages) != 0 || page.Gap == nil || page.Gap.To != page.Gap.From+1 {
			t.Errorf("the reader sees %+v", page)
		}
		if got := s.mailUsage("", s.first); len(got.Senders)+len(got.Recipients) != 0 {
			t.Errorf("usage afterwards %+v", got)
		}
		if lines := s.auditLines("subject", "sender=owner:eve"); len(lines) != 1 || lines[0]["action"] != "mail_delete" || lines[0]["deleted"] == nil {
			t.Errorf("audit records %v", lines)
		}
	})
}

func TestRefusedLeaseNamesTheQuota(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.node.do(&registry.SetQuotas{Quotas: policy.Quotas{Leases: 1}})
		s.node.do(&registry.LimitNamespaces{Max: 1})
		s.node.do(&registry.Grant{NS: "shop", ID: "worker", TTL: 120_000})
		for ns, want := range map[string]string{"shop": "--namespace-leases", "new": "--max-namespaces"} {
			for method, path := range map[string]string{"PUT": "/v1/leases/job", "POST": "/v1/leases/job/ping"} {
				if p := s.do(method, path+"?ns="+ns, "", showing(s.first)).refuses(wire.CodeQuotaExceeded); !strings.Contains(p.Detail, want) {
					t.Errorf("%s %s in %s: the refusal says %q, want %q in it", method, path, ns, p.Detail, want)
				}
			}
		}
	})
}
