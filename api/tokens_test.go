package api_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// tokenServer is a server with two secrets that requires tokens.
type tokenServer struct {
	*client
	node      *node
	first     option // sends the first token of the first secret
	auditPath string
}

func newTokenServer(t *testing.T) *tokenServer {
	t.Helper()
	first := wire.Credential{ID: wire.FirstTokenID, Key: [32]byte{1}}
	s := &tokenServer{node: newNode(), first: header("Authorization", "Bearer "+first.Text()), auditPath: filepath.Join(t.TempDir(), "audit")}
	file, err := os.Create(s.auditPath)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	s.client = serve(t, api.Config{Node: s.node, Access: api.AccessConfig{
		Mode: api.AccessRequired, FirstTokens: [][32]byte{first.Hash(), {2}}, Pin: wire.Pin{7}, Audit: slog.New(slog.NewTextHandler(file, nil)),
	}})
	return s
}

// create returns a new token, and the option that sends it.
func (s *tokenServer) create(body string) (wire.CreatedToken, option) {
	created := into[wire.CreatedToken](s.do("POST", "/v1/tokens", body, s.first).is(201))
	return created, header("Authorization", "Bearer "+created.Token)
}

func TestATokenIsCreatedListedAndRevoked(t *testing.T) {
	s := newTokenServer(t)
	before := time.Now().UnixMilli()
	created, as := s.create(`{"role":"service","name":"web","namespaces":["prod"],"ids":["web-*","db","db"],"expires_in_ms":3600000}`)
	after := time.Now().UnixMilli()
	if c, err := wire.ParseCredential(created.Token); err != nil || c.ID != created.ID || c.Pin != (wire.Pin{7}) {
		t.Fatalf("%v with pin %x: %v", c, c.Pin, err)
	}
	s.do("PUT", "/v1/leases/web-1?ns=prod", "", as).is(201)

	s.node.do(&registry.CreateToken{Token: policy.Token{ID: "old", Role: wire.RoleReader, ExpiresAt: 1}})
	list := into[wire.Tokens](s.do("GET", "/v1/tokens", "", s.first).is(200)).Tokens
	if len(list) != 3 || list[0].ID != wire.FirstTokenID || list[0].State != wire.TokenActive || list[2].State != wire.TokenExpired {
		t.Fatalf("the list is %+v", list)
	}
	got := list[1]
	if from := int64(got.ExpiresAt) - 3_600_000; from < before || from > after || got.Name != "web" || got.State != wire.TokenActive ||
		got.CreatedBy != wire.FirstTokenID || !slices.Equal(got.IDs, []string{"web-*", "db"}) || !slices.Equal(got.Namespaces, []string{"prod"}) {
		t.Errorf("the token is %+v", got)
	}

	for range 2 {
		if got := into[wire.Token](s.do("DELETE", "/v1/tokens/"+created.ID, "", s.first).is(200)); got.State != wire.TokenRevoked {
			t.Errorf("the revoked token is %+v", got)
		}
	}
	s.do("DELETE", "/v1/tokens/nobody", "", s.first).refuses(wire.CodeNotFound)
	mistake := s.do("DELETE", "/v1/tokens/"+created.Token, "", s.first).refuses(wire.CodeInvalidRequest)

	audit, err := os.ReadFile(s.auditPath)
	for _, want := range []string{"token_create", "token_revoke", "subject=" + created.ID} {
		if !strings.Contains(string(audit), want) {
			t.Errorf("the audit log lacks %s (%v):\n%s", want, err, audit)
		}
	}
	if key := strings.Split(created.Token, "_")[2]; strings.Contains(string(audit)+mistake.Detail, key) {
		t.Errorf("the token's key is in the problem %q or the audit log:\n%s", mistake.Detail, audit)
	}
}

func TestInvalidTokensAreNotCreated(t *testing.T) {
	s := newTokenServer(t)
	for field, bodies := range map[string][]string{
		"role":          {``, `"role":"root"`},
		"name":          {`"role":"reader","name":"a\nb"`, `"role":"reader","name":"` + strings.Repeat("n", 65) + `"`},
		"namespaces":    {`"role":"reader","namespaces":["*","a"]`, `"role":"reader","namespaces":[""]`, `"role":"reader","namespaces":"a"`},
		"expires_in_ms": {`"role":"reader","expires_in_ms":-1`, `"role":"reader","expires_in_ms":3153600000001`},
		"ns":            {`"role":"reader","ns":["a"]`},
		"send_to":       {`"role":"gateway","send_to":["a"]`, `"role":"device","ids":["a"],"send_to":["*-1"]`},
		"ids": {
			`"role":"device"`, `"role":"device","ids":["a","*"]`,
			`"role":"service"`, `"role":"service","ids":[]`, `"role":"gateway","ids":[""]`, `"role":"gateway","ids":[null]`,
			`"role":"gateway","ids":["*-1"]`, `"role":"gateway","ids":["a**"]`, `"role":"gateway","ids":[` + strings.Repeat(`"a",`, 16) + `"a"]`,
		},
	} {
		for _, body := range bodies {
			s.do("POST", "/v1/tokens", "{"+body+"}", s.first).invalid(field)
		}
	}
	for i := range policy.MaxTokens - 1 {
		s.node.do(&registry.CreateToken{Token: policy.Token{ID: fmt.Sprint(i)}})
	}
	s.create(`{"role":"service","ids":["*"]}`)
	s.do("POST", "/v1/tokens", `{"role":"reader"}`, s.first).invalid("tokens")
}

func TestTheFirstTokenIsSwitchedOffForAllSecrets(t *testing.T) {
	s := newTokenServer(t)
	s.do("DELETE", "/v1/tokens/first", "", s.first).invalid("id")
	_, admin := s.create(`{"role":"admin"}`)
	s.do("DELETE", "/v1/tokens/first", "", s.first).is(200)
	if list := into[wire.Tokens](s.do("GET", "/v1/tokens", "", admin).is(200)).Tokens; list[0].State != wire.TokenRevoked {
		t.Errorf("the list is %+v", list)
	}
	s.node.View(func(r *registry.Replica, _ time.Duration) {
		if !r.Policy().FirstTokenRevoked([32]byte{2}) {
			t.Error("the token of the second secret is valid")
		}
	})
}

func TestTokensNeedASecret(t *testing.T) {
	_, c := newServer(t)
	for _, r := range []*reply{c.do("POST", "/v1/tokens", `{"role":"admin"}`), c.do("GET", "/v1/tokens", ""), c.do("DELETE", "/v1/tokens/a", "")} {
		if p := r.refuses(wire.CodeInvalidRequest); !strings.Contains(p.Detail, "--secret-file") {
			t.Errorf("the refusal is %q", p.Detail)
		}
	}
}

func TestQuotasOfLeasesAndMailAnswer429(t *testing.T) {
	n, c := newServer(t)
	n.do(&registry.SetQuotas{Quotas: policy.Quotas{Leases: 1, MailBytes: 200}})
	c.do("PUT", "/v1/leases/a", "{}").is(201)
	c.do("PUT", "/v1/leases/b", "{}").refuses(wire.CodeQuotaExceeded)
	c.do("PUT", "/v1/leases/a", "{}").is(200)
	c.do("POST", "/v1/mailboxes/a/messages", `{"body":1}`).is(201)
	c.do("POST", "/v1/mailboxes/b/messages", `{"body":1}`).refuses(wire.CodeQuotaExceeded)
}
