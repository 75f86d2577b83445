package node

import (
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/routetest"
)

// The tables in this file say who may do what. They are written from docs/operating/security.md and
// take nothing from the permissions of package api, so that a mistake there fails here.

// accessRow is one kind of request. All requests concern the lease and the mailbox web-1
// in the namespace shop. accessFixture.fill replaces the names in braces.
type accessRow struct {
	request string // the method, path and query of a route, or the op of a frame
	body    string // the JSON body, or the other members of the frame
	roles   string // the roles that may send it
	scope   accessScope
	status  int // of the answer to a caller who may send it
}

// accessScope says which bindings of a token have to cover a request.
type accessScope int

const (
	withoutToken     accessScope = iota // the request needs no token
	anyBinding                          // every valid token will do
	inNamespace                         // the namespaces of the token must cover it
	ownID                               // the namespaces and the ids of the token must cover it
	everyID                             // the namespaces of the token must cover it, and it must not be bound to ids
	everyIDSomewhere                    // the token must not be bound to ids
	allNamespaces                       // the token must not be bound to namespaces
	wholeCluster                        // the token must not be bound at all
)

const (
	allRoles      = "reader service gateway operator admin"
	holderRoles   = "service gateway admin"
	operatorRoles = "operator admin"
	banningRoles  = "gateway operator admin"
	writerRoles   = "service gateway operator admin"
	adminRole     = "admin"
)

// routeRows returns the access lines of package routetest, which has at least one for each route.
func routeRows(t testing.TB) (rows []accessRow) {
	t.Helper()
	roles := map[string]string{
		"allRoles": allRoles, "holderRoles": holderRoles, "operatorRoles": operatorRoles,
		"banningRoles": banningRoles, "writerRoles": writerRoles, "adminRole": adminRole,
	}
	scopes := map[string]accessScope{
		"withoutToken": withoutToken, "anyBinding": anyBinding, "inNamespace": inNamespace, "ownID": ownID,
		"everyID": everyID, "everyIDSomewhere": everyIDSomewhere, "allNamespaces": allNamespaces, "wholeCluster": wholeCluster,
	}
	form := regexp.MustCompile(`^(\S+ \S+) ?(.*) => (\w+) (\w+) (\d+)$`)
	for _, line := range routetest.Requests(t, "access") {
		m := form.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("access %s: want REQUEST [BODY] => ROLES SCOPE STATUS", line)
		}
		scope, known := scopes[m[4]]
		if !known || roles[m[3]] == "" {
			t.Fatalf("access %s: unknown roles or scope", line)
		}
		status, _ := strconv.Atoi(m[5]) // the pattern admits only digits
		rows = append(rows, accessRow{m[1], m[2], roles[m[3]], scope, status})
	}
	return rows
}

// frameRows has at least one row for each operation of a session. Every cell opens a
// session, which tests GET /v1/session and the operation auth.
var frameRows = []accessRow{
	{"register", `"id":"{id}"`, holderRoles, ownID, 200},
	{"register", `"service":"web"`, holderRoles, everyID, 200},
	{"heartbeat", `"id":"{id}","epoch":{epoch},"seq":1`, holderRoles, ownID, 200},
	{"heartbeats", `"beats":[[{epoch},1]]`, holderRoles, ownID, 200},
	{"update", `"id":"{id}","epoch":{epoch},"port":80`, holderRoles, ownID, 200},
	{"update", `"id":"{id}","epoch":{epoch},"state":"draining"`, writerRoles, ownID, 200},
	{"leave", `"id":"{id}","epoch":{epoch}`, holderRoles, ownID, 200},
	{"send", `"to":"{id}","body":1`, holderRoles, inNamespace, 200},
	{"send", `"to":"{id}","body":1,"from":"web-2"`, holderRoles, ownID, 200},
	{"send", `"owner":"ann","body":1`, holderRoles, inNamespace, 200},
	{"ack", `"id":"{id}","ids":["{msg}"]`, holderRoles, ownID, 200},
	{"nack", `"id":"{id}","ids":["{msg}"]`, holderRoles, ownID, 200},
	{"rewind", `"id":"{id}"`, holderRoles, ownID, 200},
	{"watch", `"service":"web"`, allRoles, inNamespace, 200},
	{"join", `"id":"{id}","owner":"{id}"`, holderRoles, ownID, 200},
	{"registrations", `"leases":[{"id":"{id}"}]`, holderRoles, ownID, 200},
	{"lookup", `"ids":["{id}"]`, allRoles, inNamespace, 200},
	{"list", `"service":"web"`, allRoles, inNamespace, 200},
	{"missed", `"id":"none"`, allRoles, anyBinding, 400},
	{"unwatch", `"watch":"none"`, allRoles, anyBinding, 400},
}

// ticketRow is a request that a ticket may send, or that differs from one only in its parameters.
// Tickets are refused on the routes and operations that have no such row. Here {id} is a lease of
// the owner ann in the room web, and bob is another owner.
type ticketRow struct {
	request, body string
	claims        string // the ticket needs one of these
	ofAnn         bool   // and must be that of ann
	status        int
}

const (
	noClaim      = ""
	anyRoomClaim = "join see"
	never        = "never"
)

var ticketRouteRows = []ticketRow{
	{"PUT /v1/leases/{id}?ns=shop", `{"service":"web"}`, "join", true, 200},
	{"POST /v1/leases?ns=shop", `{}`, noClaim, false, 201},
	{"POST /v1/leases?ns=shop", `{"parent":{"id":"{id}","epoch":{epoch}}}`, noClaim, true, 201},
	{"POST /v1/leases?ns=shop", `{"lock":"{id}"}`, never, false, 0},
	{"POST /v1/registrations?ns=shop", `{"leases":[{"id":"{id}","service":"web"}]}`, "join", true, 200},
	{"GET /v1/leases/{id}?ns=shop", "", noClaim, true, 200},
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"tags":["a"]}`, "join", true, 200},
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"port":80}`, never, false, 0},
	{"DELETE /v1/leases/{id}?ns=shop&epoch={epoch}", "", noClaim, true, 200},
	{"DELETE /v1/leases/{id}?ns=shop&evict=true", "", never, false, 0},
	{"POST /v1/leases/{id}/heartbeat?ns=shop", `{"epoch":{epoch},"seq":1}`, "join", true, 200},

	{"GET /v1/owners/{id}?ns=shop", "", "follow", false, 200}, // {id} is bob
	{"POST /v1/lookup?ns=shop", `{"owners":["bob"]}`, "follow", false, 200},
	{"POST /v1/lookup?ns=shop", `{"ids":["{id}"]}`, noClaim, true, 200},
	{"GET /v1/alive?ns=shop&service=web", "", anyRoomClaim, false, 200},
	{"GET /v1/alive?ns=shop&owner=ann", "", noClaim, true, 200},
	{"GET /v1/alive?ns=shop&owner=bob", "", never, false, 0},
	{"GET /v1/alive?ns=shop", "", never, false, 0},
	{"GET /v1/alive?ns=shop&service=web&at_revision={epoch}", "", never, false, 0},
	{"GET /v1/watch?ns=shop&wait_ms=0&service=web", "", anyRoomClaim, false, 200},
	{"POST /v1/watch?ns=shop", `{"wait_ms":0,"service":"web","view":"count"}`, anyRoomClaim, false, 200},
	{"GET /v1/watch?ns=shop&wait_ms=0&id={id}", "", noClaim, true, 200},
	{"POST /v1/watch?ns=shop", `{"wait_ms":0,"view":"count"}`, never, false, 0},
	{"GET /v1/watch?ns=shop&wait_ms=0&tag=x", "", never, false, 0},
	{"POST /v1/watch?ns=shop", `{"wait_ms":0,"view":"owners","owner":["bob"]}`, "follow", false, 200},
	{"POST /v1/watch?ns=shop", `{"wait_ms":0,"owner":["bob"]}`, never, false, 0},

	{"POST /v1/owners/{id}/messages?ns=shop", `{"body":1}`, "send", false, 201},
	{"POST /v1/owners/{id}/messages?ns=shop", `{"body":1,"from":"ann"}`, "send", true, 201},
	{"POST /v1/services/{id}/messages?ns=shop", `{"body":1}`, "join", false, 201}, // {id} is web
	{"GET /v1/mailboxes/{id}/messages?ns=shop&wait_ms=0", "", noClaim, true, 200},
	{"GET /v1/mailboxes/{id}/messages/{msg}?ns=shop", "", noClaim, true, 200},
	{"POST /v1/mailboxes/{id}/ack?ns=shop", `{"ids":["{msg}"]}`, noClaim, true, 200},
	{"POST /v1/mailboxes/{id}/nack?ns=shop", `{"ids":["{msg}"]}`, noClaim, true, 200},
	{"GET /v1/mailboxes/{id}?ns=shop", "", noClaim, true, 200},
	{"GET /v1/access", "", noClaim, false, 200},
}

var ticketFrameRows = []ticketRow{
	{"register", `"id":"{id}","service":"web"`, "join", true, 200},
	{"registrations", `"leases":[{"id":"{id}","service":"web"}]`, "join", true, 200},
	{"heartbeat", `"id":"{id}","epoch":{epoch},"seq":1`, "join", true, 200},
	{"update", `"id":"{id}","epoch":{epoch},"tags":["a"]`, "join", true, 200},
	{"update", `"id":"{id}","epoch":{epoch},"port":80`, never, false, 0},
	{"leave", `"id":"{id}","epoch":{epoch}`, noClaim, true, 200},
	{"send", `"to":"{id}","body":1`, never, false, 0},
	{"send", `"owner":"bob","body":1`, "send", false, 200},
	{"send", `"service":"web","body":1`, "join", false, 200},
	{"ack", `"id":"{id}","ids":["{msg}"]`, noClaim, true, 200},
	{"nack", `"id":"{id}","ids":["{msg}"]`, noClaim, true, 200},
	{"rewind", `"id":"{id}"`, noClaim, true, 200},
	{"lookup", `"owners":["bob"]`, "follow", false, 200},
	{"list", `"service":"web"`, anyRoomClaim, false, 200},
	{"list", `"owner":"bob"`, never, false, 0},
	{"watch", `"service":"web"`, anyRoomClaim, false, 200},
	{"watch", `"view":"owners","owner":"bob"`, "follow", false, 200},
	{"missed", `"id":"none"`, noClaim, false, 400},
	{"unwatch", `"watch":"none"`, noClaim, false, 400},
}

// tokenKind is a column of the tables. Each role has one token of each kind.
type tokenKind struct {
	name            string
	namespaces, ids []string
	reason          string        // why the token is refused with 401; empty for a valid one
	covers          []accessScope // beside withoutToken and anyBinding
}

var tokenKinds = []tokenKind{
	{name: "no token", reason: wire.ReasonNoToken},
	{name: "wrong key", reason: wire.ReasonUnknownToken},
	{name: "expired", reason: wire.ReasonExpiredToken},
	{name: "revoked", reason: wire.ReasonRevokedToken},
	{name: "wrong namespace", namespaces: []string{"default", "sho", "shop2"}, covers: []accessScope{everyIDSomewhere}},
	{name: "other id", ids: []string{"web", "web-10*", "db-*"}, covers: []accessScope{inNamespace, allNamespaces}},
	{name: "right id", namespaces: []string{"shop"}, ids: []string{"db-1", "web-*"}, covers: []accessScope{inNamespace, ownID}},
	{name: "right namespace", namespaces: []string{"lab", "shop"}, covers: []accessScope{inNamespace, ownID, everyID, everyIDSomewhere}},
	{name: "unbound", covers: []accessScope{inNamespace, ownID, everyID, everyIDSomewhere, allNamespaces, wholeCluster}},
}

// accessOutcome is the content of a cell.
type accessOutcome struct {
	status int
	reason string // of a 401
}

// expect returns the outcome for a token of this role and kind.
func (r accessRow) expect(role string, kind tokenKind) accessOutcome {
	switch {
	case r.scope == withoutToken:
		return accessOutcome{status: r.status}
	case kind.reason != "":
		return accessOutcome{http.StatusUnauthorized, kind.reason}
	case !slices.Contains(strings.Fields(r.roles), role), r.scope != anyBinding && !slices.Contains(kind.covers, r.scope):
		return accessOutcome{status: http.StatusForbidden}
	}
	return accessOutcome{status: r.status}
}

// rowsOf returns the rows of a route or an operation.
func rowsOf(table []accessRow, name string) []accessRow {
	return slices.DeleteFunc(slices.Clone(table), func(r accessRow) bool {
		return r.request != name && !strings.HasPrefix(r.request, name+"?")
	})
}

func TestEveryRouteAndOperationHasAnAccessRow(t *testing.T) {
	routes, used := routeRows(t), 0
	for _, route := range api.Routes() {
		used += len(rowsOf(routes, route.Method+" "+route.Path))
	}
	for _, op := range clientOperations(t) {
		rows := rowsOf(frameRows, op)
		if used += len(rows); len(rows) == 0 && op != wire.OpAuth {
			t.Errorf("add a row for %s to frameRows", op)
		}
	}
	if all := len(routes) + len(frameRows); used != all {
		t.Errorf("%d rows name no route or operation", all-used)
	}
}

// clientOperations returns the constants that package wire declares together with OpRegister.
func clientOperations(t *testing.T) []string {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../../api/wire/session.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		var values []string
		for node := range ast.Preorder(declaration) {
			if literal, ok := node.(*ast.BasicLit); ok {
				value, _ := strconv.Unquote(literal.Value)
				values = append(values, value)
			}
		}
		if slices.Contains(values, wire.OpRegister) {
			return values
		}
	}
	t.Fatal("api/wire/session.go does not declare the operations")
	return nil
}
