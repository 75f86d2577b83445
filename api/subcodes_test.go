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
	"github.com/rollcall/rollcall/registry/policy"
)

// problemKind has the parts of a problem by which clients recognize it.
type problemKind struct {
	code       wire.Code
	subcode    wire.Subcode
	field      string
	namespaces string
}

// check compares a problem with its kind. None of these problems has a reason.
func (want problemKind) check(t *testing.T, p *wire.Problem) {
	t.Helper()

	got := problemKind{code: p.Code, subcode: p.Subcode, field: p.Field, namespaces: p.Namespaces}
	if got != want || p.Reason != "" {
		t.Errorf("got %+v with the reason %q, want %+v without one", got, p.Reason, want)
	}
}

func TestProblemsHaveSubcodes(t *testing.T) {
	var (
		admin   = policy.Token{Role: wire.RoleAdmin}
		reader  = policy.Token{Role: wire.RoleReader}
		webID   = policy.Token{Role: wire.RoleAdmin, IDs: []string{"web"}}
		webOnly = policy.Token{Role: wire.RoleAdmin, Services: []string{"web"}}
		shop    = policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"shop"}}
		two     = policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"bank", "shop"}}
	)
	const service = `{"subject":{"kind":"service","name":"web"},"min":1}`

	for name, c := range map[string]struct {
		token   policy.Token
		request string // method, path and body
		want    problemKind
	}{
		"unknown path": {admin, "GET /v1/nothing", problemKind{
			code: wire.CodeNotFound, subcode: wire.SubcodeUnknownPath,
		}},
		"unknown field": {admin, `PUT /v1/leases/a {"colour":1}`, problemKind{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeUnknownField, field: "colour",
		}},
		"unknown field of an item": {admin, `POST /v1/expectations {"expectations":[{"subject":{"kind":"lock","name":"a"},"colour":1}]}`, problemKind{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeUnknownField, field: "expectations[0].colour",
		}},
		"invalid item": {admin, `POST /v1/expectations {"expectations":[` + service + `,` + service + `]}`, problemKind{
			code: wire.CodeInvalidRequest, field: "expectations[1].subject",
		}},
		"repeated key": {admin, `POST /v1/mailboxes/a/messages {"body":{"a":1,"a":2}}`, problemKind{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeRepeatedKey, field: "a",
		}},
		"role": {reader, "GET /v1/ping-keys", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeMissingPermission,
		}},
		"default namespace": {shop, "GET /v1/alive", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "shop",
		}},
		"named namespace": {two, "GET /v1/ping-keys?ns=chat", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "bank,shop",
		}},
		"id": {webID, "PUT /v1/leases/db", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToIDs,
		}},
		"all ids": {webID, "GET /v1/ping-keys", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToIDs,
		}},
		"service": {webOnly, `PUT /v1/leases/a {"service":"db"}`, problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToServices,
		}},
		"all services": {webOnly, "GET /v1/ping-keys", problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeBoundToServices,
		}},
		"sender": {webID, `POST /v1/mailboxes/a/messages {"from":"db","body":1}`, problemKind{
			code: wire.CodeForbidden, subcode: wire.SubcodeForeignSender,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
				token := g.addToken(c.token)

				method, rest, _ := strings.Cut(c.request, " ")
				path, body, _ := strings.Cut(rest, " ")
				c.want.check(t, g.do(method, path, body, showing(token)).checkProblem())
			})
		})
	}
}

func TestIncompleteBodyHasASubcode(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		req := httptest.NewRequest(http.MethodPost, "http://localhost/v1/mailboxes/a/messages", iotest.ErrReader(io.ErrUnexpectedEOF))
		req.Header.Set("Content-Type", wire.TypeJSON)
		showing(g.first)(req)

		w := httptest.NewRecorder()
		g.api.Handler().ServeHTTP(w, req)

		got := strict[wire.Problem](t, w.Body.String())
		problemKind{
			code: wire.CodeInvalidRequest, subcode: wire.SubcodeIncompleteBody, field: "body",
		}.check(t, &got)
	})
}

func TestFullOwnerHasASubcode(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{Limits: api.Limits{OwnerLeases: 1}}, func(t *testing.T, s *ticketServer) {
		ann := s.arrive("ann", joining("*"))
		problemKind{
			code: wire.CodeQuotaExceeded, subcode: wire.SubcodeOwnerLeases,
		}.check(t, problemInFrame(t, ann.join("a")))
	})
}

func TestSessionsCarrySubcodes(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token := g.addToken(policy.Token{Role: wire.RoleService, Namespaces: []string{"shop"}})
			session := g.openSession(protocol)
			session.showToken(token).ok(t)

			problemKind{
				code: wire.CodeForbidden, subcode: wire.SubcodeBoundToNamespaces, namespaces: "shop",
			}.check(t, problemInFrame(t, session.request("register", object{"id": "a", "ns": "bank"})))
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
