package api_test

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestNewTokenIsBoundToTheNamespaceOfItsRequest(t *testing.T) {
	s := newTokenServer(t)
	for _, tt := range []struct {
		query, body string
		want        string
	}{
		{"", `{"role":"reader"}`, "default"},
		{"?ns=shop", `{"role":"reader"}`, "shop"},
		{"?ns=shop", `{"role":"service","ids":["a"]}`, "shop"},
		{"?ns=shop", `{"role":"device","ids":["a"]}`, "shop"},
		{"?ns=shop", `{"role":"gateway"}`, "shop"},
		{"?ns=shop", `{"role":"gateway","namespaces":["chat"]}`, "chat"},
		{"?ns=shop", `{"role":"gateway","namespaces":["*"]}`, ""},
		{"?ns=shop", `{"role":"reader","backup":true}`, ""},
		{"?ns=shop", `{"role":"operator"}`, ""},
		{"?ns=shop", `{"role":"admin"}`, ""},
	} {
		created := into[wire.CreatedToken](s.do("POST", "/v1/tokens"+tt.query, tt.body, s.first).is(201))
		if created.NS != tt.want {
			t.Errorf("%s %s: got the namespace %q, want %q", tt.query, tt.body, created.NS, tt.want)
		}

		wantStatus := 403
		if tt.want == "" {
			wantStatus = 200
		}
		s.do("GET", "/v1/alive?ns=private", "", header("Authorization", "Bearer "+created.Token)).is(wantStatus)
	}
}

func TestServiceTokenEntersOnlyTheServicesThatItNames(t *testing.T) {
	s := newTokenServer(t)
	_, none := s.create(`{"role":"service","ids":["*"]}`)
	_, web := s.create(`{"role":"service","ids":["*"],"services":["web"]}`)
	_, all := s.create(`{"role":"service","ids":["*"],"services":["*"]}`)

	for _, as := range []option{none, web} {
		p := s.do("PUT", "/v1/leases/db-1", `{"service":"postgres"}`, as).refuses(wire.CodeForbidden)
		if want := `--service "postgres"`; p.Subcode != wire.SubcodeBoundToServices || !strings.Contains(p.Detail, want) {
			t.Errorf("got %s: %s, want a refusal that names %s", p.Subcode, p.Detail, want)
		}
	}
	s.do("PUT", "/v1/leases/db-1", `{"service":"postgres"}`, all).is(201)
	s.do("PUT", "/v1/leases/web-1", `{"service":"web"}`, web).is(201)

	s.do("PUT", "/v1/leases/db-1", `{}`, none).refuses(wire.CodeForbidden) // a takeover
	s.do("POST", "/v1/leases", `{"lock":"scheduler"}`, none).is(201)
	s.do("POST", "/v1/leases/backup/ping", "", none).is(201)

	if got := into[wire.Access](s.do("GET", "/v1/access", "", none).is(200)).Token; !got.NoServices || got.Services != nil {
		t.Errorf("got %+v, want no_services and no list", got)
	}
}

func TestStoredTokenWithoutBindingsKeepsItsRights(t *testing.T) {
	s := newTokenServer(t)
	credential := wire.NewCredential(wire.Pin{})
	stored := policy.Token{ID: credential.ID, Hash: credential.Hash(), Role: wire.RoleService, IDs: []string{"web-*"}}
	s.node.do(&registry.CreateToken{Token: stored})

	s.do("PUT", "/v1/leases/web-1?ns=other", `{"service":"any"}`, header("Authorization", "Bearer "+credential.Text())).is(201)
}

func TestDeviceSendsOnlyToTheRecipientsOfItsToken(t *testing.T) {
	s := newTokenServer(t)
	_, valve := s.create(`{"role":"device","ids":["valve-7"],"services":["valves"],"send_to":["backend-*"]}`)
	_, mute := s.create(`{"role":"device","ids":["valve-8"]}`)

	for _, path := range []string{"/v1/mailboxes/backend-1/messages", "/v1/owners/backend-1/messages"} {
		s.do("POST", path, `{"body":1}`, valve).is(201)
		s.do("POST", path, `{"body":1}`, mute).refuses(wire.CodeForbidden)
		s.do("POST", path, `{"body":1,"from":"valve-8"}`, valve).refuses(wire.CodeForbidden)
		s.do("POST", path, `{"body":1,"strict":true}`, valve).refuses(wire.CodeForbidden)
	}
	for _, to := range []string{"mailboxes/valve-8", "owners/valve-8", "services/valves", "services/backend-1"} {
		s.do("POST", "/v1/"+to+"/messages", `{"body":"open"}`, valve).refuses(wire.CodeForbidden)
	}

	got := into[wire.MessagesPage](s.do("GET", "/v1/mailboxes/backend-1/messages?wait_ms=0", "", s.first).is(200)).Messages
	if len(got) != 1 || got[0].From != "valve-7" {
		t.Errorf("got %+v, want one message from valve-7", got)
	}
}
