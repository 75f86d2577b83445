package api_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/subcode"
	"github.com/rollcall/rollcall/registry"
)

// Released clients match the details in this file, so a failure here means that one of them breaks.
// Change the node back, not the test. TestRelayedRefusalHasSubcode in internal/node pins the details
// that agents match in the catalog's responses.

// pinned has the parts of a problem that clients read. None of these problems has a reason.
type pinned struct {
	code       wire.Code
	subcode    wire.Subcode
	field      string
	namespaces string
	detail     string // ID stands for the id of the token
}

// check compares a problem with its pin. It also checks that our clients read the same from a node
// that sends only the wording, and from one that has changed the wording.
func (want pinned) check(t *testing.T, p *wire.Problem, tokenID string) {
	t.Helper()

	want.detail = strings.Replace(want.detail, "token ID ", "token "+tokenID+" ", 1)
	got := pinned{code: p.Code, subcode: p.Subcode, field: p.Field, namespaces: p.Namespaces, detail: p.Detail}
	if got != want || p.Reason != "" {
		t.Errorf("got %+v with the reason %q, want %+v without one", got, p.Reason, want)
	}

	older := *p
	older.Subcode = ""
	older.Namespaces = ""

	reworded := *p
	reworded.Detail = "other words"

	for name, p := range map[string]*wire.Problem{"older": &older, "reworded": &reworded} {
		if got := subcode.Of(p); got != want.subcode {
			t.Errorf("%s: got the subcode %q, want %q", name, got, want.subcode)
		}
		if got := strings.Join(subcode.BoundNamespaces(p), ","); got != want.namespaces {
			t.Errorf("%s: got the namespaces %q, want %q", name, got, want.namespaces)
		}
	}
}

func TestProblemsKeepTheirWording(t *testing.T) {
	var (
		admin   = registry.Token{Role: wire.RoleAdmin}
		reader  = registry.Token{Role: wire.RoleReader}
		webID   = registry.Token{Role: wire.RoleAdmin, IDs: []string{"web"}}
		webOnly = registry.Token{Role: wire.RoleAdmin, Services: []string{"web"}}
		shop    = registry.Token{Role: wire.RoleAdmin, Namespaces: []string{"shop"}}
		two     = registry.Token{Role: wire.RoleAdmin, Namespaces: []string{"bank", "shop"}}
	)
	const service = `{"subject":{"kind":"service","name":"web"},"min":1}`

	for name, c := range map[string]struct {
		token   registry.Token
		request string // method, path and body
		want    pinned
	}{
		"unknown path": {admin, "GET /v1/nothing", pinned{
			code: wire.CodeNotFound, subcode: wire.SubcodeUnknownPath,
			detail: `unknown path "/v1/nothing"; the API is described at /openapi.yaml`,
		}},
		"unknown field": {admin, `PUT /v1/leases/a {"colour":1}`, pinned{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeUnknownField, field: "colour",
			detail: `"colour" is not a field of this body`,
		}},
		"unknown field of an item": {admin, `POST /v1/expectations {"expectations":[{"subject":{"kind":"lock","name":"a"},"colour":1}]}`, pinned{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeUnknownField, field: "expectations[0].colour",
			detail: `expectations[0]: "colour" is not a field of this body`,
		}},
		"invalid item": {admin, `POST /v1/expectations {"expectations":[` + service + `,` + service + `]}`, pinned{
			code: wire.CodeInvalidRequest, field: "expectations[1].subject",
			detail: "expectations[1]: subject: service web is declared twice",
		}},
		"invalid lock name": {admin, "GET /v1/locks/" + strings.Repeat("a", 256), pinned{ // ea832491 replaces the first word
			code: wire.CodeInvalidRequest, field: "id",
			detail: `id "` + strings.Repeat("a", 100) + `…": want 1 to 255 bytes of UTF-8 without control characters`,
		}},
		"repeated key": {admin, `POST /v1/mailboxes/a/messages {"body":{"a":1,"a":2}}`, pinned{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeRepeatedKey, field: "a",
			detail: `"a" is there twice`,
		}},
		"role": {reader, "GET /v1/ping-keys", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeMissingPermission,
			detail: "token ID has the role reader, which does not grant ticket-key:admin: use a token of the role admin",
		}},
		"default namespace": {shop, "GET /v1/alive", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "shop",
			detail: `token ID is bound to the namespaces shop: use another token for "default", ` +
				"or name a namespace of this token with --ns shop (in the API, ns=shop)",
		}},
		"named namespace": {two, "GET /v1/ping-keys?ns=chat", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "bank,shop",
			detail: `token ID is bound to the namespaces bank, shop: use another token for "chat"`,
		}},
		"id": {webID, "PUT /v1/leases/db", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToIDs,
			detail: `token ID is bound to the ids web: use another token for "db"`,
		}},
		"all ids": {webID, "GET /v1/ping-keys", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToIDs,
			detail: "token ID is bound to the ids web: use another token for ticket-key:admin",
		}},
		"service": {webOnly, `PUT /v1/leases/a {"service":"db"}`, pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToServices,
			detail: `token ID is bound to the services web: use another token for the service "db" of "a"`,
		}},
		"all services": {webOnly, "GET /v1/ping-keys", pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToServices,
			detail: "token ID is bound to the services web: use another token for ticket-key:admin",
		}},
		"sender": {webID, `POST /v1/mailboxes/a/messages {"from":"db","body":1}`, pinned{
			code: wire.CodeForbidden, subcode: wire.SubcodeForeignSender,
			detail: `token ID is bound to the ids web: use another token for a message from "db"`,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
				token := g.addToken(c.token)

				method, rest, _ := strings.Cut(c.request, " ")
				path, body, _ := strings.Cut(rest, " ")
				c.want.check(t, g.do(method, path, body, showing(token)).checkProblem(), token.ID)
			})
		})
	}
}

func TestIncompleteBodyKeepsItsWording(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		req := httptest.NewRequest(http.MethodPost, "http://localhost/v1/mailboxes/a/messages", iotest.ErrReader(io.ErrUnexpectedEOF))
		req.Header.Set("Content-Type", wire.TypeJSON)
		showing(g.first)(req)

		w := httptest.NewRecorder()
		g.api.Handler().ServeHTTP(w, req)

		got := strict[wire.Problem](t, w.Body.String())
		pinned{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeIncompleteBody, field: "body",
			detail: "the body could not be read to its end: unexpected EOF",
		}.check(t, &got, "")
	})
}

func TestFullOwnerKeepsItsWording(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{Limits: api.Limits{OwnerLeases: 1}}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("*"))
		pinned{
			code: wire.CodeQuotaExceeded, subcode: wire.SubcodeOwnerLeases,
			detail: `the owner of "` + ann.prefix + `a" has too many leases (owner-leases, for tickets) or 1000 devices: end some of them`,
		}.check(t, problemInFrame(t, ann.join("a")), "")
	})
}

func TestSessionsCarrySubcodes(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token := g.addToken(registry.Token{Role: wire.RoleService, Namespaces: []string{"shop"}})
			session := g.openSession(protocol)
			session.showToken(token).ok(t)

			pinned{
				code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "shop",
				detail: `token ID is bound to the namespaces shop: use another token for "bank"`,
			}.check(t, problemInFrame(t, session.request("register", object{"id": "a", "ns": "bank"})), token.ID)
		})
	}
}

func problemInFrame(t *testing.T, frame object) *wire.Problem {
	t.Helper()

	text, err := json.Marshal(frame)
	if err != nil {
		t.Fatal(err)
	}

	var p wire.Problem
	if err := json.Unmarshal(text, &p); err != nil {
		t.Fatal(err)
	}
	return &p
}
