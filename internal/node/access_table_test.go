package node

import (
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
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
	gatewayRoles  = "gateway admin"
	operatorRoles = "operator admin"
	banningRoles  = "gateway operator admin"
	writerRoles   = "service gateway operator admin"
	adminRole     = "admin"
)

// routeRows has at least one row for each route. Where a request would change the cluster
// for good, it names something that does not exist, and the status says so.
var routeRows = []accessRow{
	{"PUT /v1/leases/{id}?ns=shop", `{"service":"web"}`, holderRoles, ownID, 200},
	{"POST /v1/leases?ns=shop", `{"service":"web"}`, holderRoles, everyID, 201},
	{"PUT /v1/leases/{id}?ns=shop", `{"owner":"ann"}`, holderRoles, everyID, 200},
	{"GET /v1/leases/{id}?ns=shop", "", allRoles, inNamespace, 200},
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"port":80}`, holderRoles, ownID, 200},
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"state":"draining"}`, writerRoles, ownID, 200},
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"state":"draining","port":80}`, holderRoles, ownID, 200},
	{"DELETE /v1/leases/{id}?ns=shop&epoch={epoch}", "", holderRoles, ownID, 200},
	{"DELETE /v1/leases/{id}?ns=shop&evict=true", "", operatorRoles, ownID, 200},
	{"POST /v1/leases/{id}/heartbeat?ns=shop", `{"epoch":{epoch},"seq":1}`, holderRoles, ownID, 200},
	{"POST /v1/leases/{id}/ping?ns=shop", "", holderRoles, ownID, 409}, // the lease was registered with an epoch
	{"POST /v1/heartbeats?ns=shop", `{"beats":[[{epoch},1]]}`, gatewayRoles, ownID, 200},
	{"POST /v1/registrations?ns=shop", `{"leases":[{"id":"{id}"}]}`, holderRoles, ownID, 200},

	{"GET /v1/owners/{id}?ns=shop", "", allRoles, inNamespace, 200},
	{"POST /v1/lookup?ns=shop", `{"ids":["{id}"]}`, allRoles, inNamespace, 200},
	{"GET /v1/alive?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/leases/{id}/history?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/watch?ns=shop&after=0&wait_ms=0", "", allRoles, inNamespace, 200},
	{"POST /v1/watch?ns=shop", `{"after":0,"wait_ms":0}`, allRoles, inNamespace, 200},
	{"GET /v1/services?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/overview?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/availability?ns=shop&service=unknown", "", allRoles, inNamespace, 404},
	{"GET /v1/namespaces", "", allRoles, anyBinding, 200},
	{"GET /v1/instances?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/events?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/search?ns=shop&q=web", "", allRoles, inNamespace, 200},
	{"GET /v1/silent?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/sd/prometheus?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/sd/traefik?ns=shop", "", allRoles, inNamespace, 200},

	{"GET /v1/incidents?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/incidents/{id}?ns=shop", "", allRoles, inNamespace, 404},
	{"POST /v1/incidents/{id}/dismiss?ns=shop", "", operatorRoles, everyID, 404},
	{"GET /v1/silences?ns=shop", "", allRoles, inNamespace, 200},
	{"POST /v1/silences?ns=shop", `{"name":"{id}","for_ms":1000}`, operatorRoles, everyID, 200},
	{"DELETE /v1/silences?ns=shop&name=none", "", operatorRoles, everyID, 404},
	{"GET /v1/bans?ns=shop", "", banningRoles, everyID, 200},
	{"POST /v1/bans?ns=shop", `{"owner":"troll"}`, banningRoles, everyID, 200},
	{"DELETE /v1/bans?ns=shop&owner=none", "", banningRoles, everyID, 404},
	{"GET /v1/expectations?ns=shop", "", allRoles, inNamespace, 200},
	{"POST /v1/expectations?ns=shop", `{"expectations":[]}`, operatorRoles, everyID, 200},
	{"DELETE /v1/expectations?ns=shop&kind=lock&name=none", "", operatorRoles, everyID, 404},

	{"GET /v1/jobs?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/jobs/{id}?ns=shop", "", allRoles, inNamespace, 404},
	{"POST /v1/jobs/{id}/runs?ns=shop", `{"start":true}`, holderRoles, ownID, 409}, // as for a ping
	{"POST /v1/jobs/{id}/pause?ns=shop", "", operatorRoles, everyID, 404},
	{"POST /v1/jobs/{id}/resume?ns=shop", "", operatorRoles, everyID, 404},
	{"DELETE /v1/jobs/{id}?ns=shop", "", operatorRoles, everyID, 404},
	{"POST /v1/ping-keys?ns=shop", `{"jobs":["{id}"]}`, adminRole, everyID, 201},
	{"GET /v1/ping-keys?ns=shop", "", adminRole, everyID, 200},
	{"DELETE /v1/ping-keys/{id}?ns=shop", "", adminRole, everyID, 404},
	{"GET /ping/{key}/{id}", "", allRoles, withoutToken, 404}, // no token makes up for a wrong key
	{"POST /ping/{key}/{id}", "", allRoles, withoutToken, 404},
	{"GET /ping/{key}/{id}/{signal}", "", allRoles, withoutToken, 404},
	{"POST /ping/{key}/{id}/{signal}", "", allRoles, withoutToken, 404},

	{"GET /v1/catalog?ns=shop", "", allRoles, inNamespace, 200},
	{"PUT /v1/catalog/nodes/{id}?ns=shop", `{"epoch":{epoch}}`, holderRoles, everyID, 404}, // no bound token covers agent:web-1
	{"POST /v1/catalog/relay?ns=shop", `{"method":"GET","path":"/v1/status/leader"}`, allRoles, inNamespace, 200},

	{"GET /v1/leases/{id}/lock?ns=shop&epoch={epoch}", "", allRoles, inNamespace, 400}, // the lease contends for no lock
	{"GET /v1/locks/{id}?ns=shop", "", allRoles, inNamespace, 200},
	{"GET /v1/locks?ns=shop", "", allRoles, inNamespace, 200},

	{"POST /v1/mailboxes/{id}/messages?ns=shop", `{"body":1}`, holderRoles, inNamespace, 201},
	{"POST /v1/mailboxes/{id}/messages?ns=shop", `{"body":1,"from":"web-2"}`, holderRoles, ownID, 201},
	{"POST /v1/owners/{id}/messages?ns=shop", `{"body":1}`, holderRoles, inNamespace, 201},
	{"POST /v1/services/{id}/messages?ns=shop", `{"body":1,"from":"web-2"}`, holderRoles, ownID, 201},
	{"GET /v1/mailboxes/{id}/messages?ns=shop&wait_ms=0", "", holderRoles, ownID, 200},
	{"GET /v1/mailboxes/{id}/messages/{msg}?ns=shop", "", holderRoles, ownID, 200},
	{"POST /v1/mailboxes/{id}/ack?ns=shop", `{"ids":["{msg}"]}`, holderRoles, ownID, 200},
	{"POST /v1/mailboxes/{id}/nack?ns=shop", `{"ids":["{msg}"]}`, holderRoles, ownID, 200},
	{"GET /v1/mailboxes/{id}/dead?ns=shop", "", holderRoles, ownID, 200},
	{"POST /v1/mailboxes/{id}/dead/{msg}/requeue?ns=shop", "", holderRoles, ownID, 201},
	{"GET /v1/mailboxes/{id}?ns=shop", "", writerRoles, ownID, 200},
	{"GET /v1/mailboxes?ns=shop", "", writerRoles, inNamespace, 200}, // lists only the ids of the token
	{"GET /v1/mail?ns=shop", "", operatorRoles, everyID, 200},
	{"DELETE /v1/mail?ns=shop&owner=ann", "", operatorRoles, everyID, 200},

	{"GET /v1/node", "", allRoles, anyBinding, 200},
	{"GET /v1/node/settings", "", operatorRoles, allNamespaces, 200},
	{"GET /v1/cluster", "", operatorRoles, anyBinding, 200},
	{"DELETE /v1/cluster/nodes/{id}", "", adminRole, wholeCluster, 404},
	{"POST /v1/cluster/transfer?to=nobody", "", adminRole, wholeCluster, 404},
	{"POST /v1/cluster/raise-rules", "", adminRole, wholeCluster, 200},
	{"POST /v1/cluster/release?ns=shop", "", operatorRoles, everyID, 200},
	{"GET " + wire.PathSnapshot, "", adminRole, wholeCluster, 200},
	{"POST " + wire.PathRestore, `{}`, adminRole, wholeCluster, 415},

	{"POST /v1/tokens", `{"role":"admin"}`, adminRole, wholeCluster, 201},
	{"GET /v1/tokens", "", adminRole, wholeCluster, 200},
	{"DELETE /v1/tokens/{id}", "", adminRole, wholeCluster, 200},
	{"POST /v1/ticket-keys?ns=shop", `{}`, adminRole, everyID, 400},
	{"GET /v1/ticket-keys?ns=shop", "", adminRole, everyID, 200},
	{"DELETE /v1/ticket-keys/{id}", "", adminRole, everyIDSomewhere, 404}, // as for the key of a foreign namespace
	{"GET /v1/access", "", allRoles, anyBinding, 200},
	{"GET /v1/access/unsecured", "", operatorRoles, allNamespaces, 200},

	{"GET /metrics", "", allRoles, allNamespaces, 200},
	{"GET /healthz", "", allRoles, withoutToken, 200},
	{"GET /readyz", "", allRoles, withoutToken, 200},
	{"GET /openapi.yaml", "", allRoles, withoutToken, 200},
	{"GET /dashboard/{file}", "", allRoles, withoutToken, 200},
	{"GET /", "", allRoles, withoutToken, 200},
}

// frameRows has at least one row for each operation of a session. Every cell opens a
// session, which tests GET /v1/session and the operation auth.
var frameRows = []accessRow{
	{"register", `"id":"{id}"`, holderRoles, ownID, 200},
	{"register", `"service":"web"`, holderRoles, everyID, 200},
	{"heartbeat", `"id":"{id}","epoch":{epoch},"seq":1`, holderRoles, ownID, 200},
	{"heartbeats", `"beats":[[{epoch},1]]`, gatewayRoles, ownID, 200},
	{"update", `"id":"{id}","epoch":{epoch},"port":80`, holderRoles, ownID, 200},
	{"update", `"id":"{id}","epoch":{epoch},"state":"draining"`, writerRoles, ownID, 200},
	{"leave", `"id":"{id}","epoch":{epoch}`, holderRoles, ownID, 200},
	{"send", `"to":"{id}","body":1`, holderRoles, inNamespace, 200},
	{"send", `"to":"{id}","body":1,"from":"web-2"`, holderRoles, ownID, 200},
	{"send", `"owner":"ann","body":1`, holderRoles, inNamespace, 200},
	{"ack", `"id":"{id}","ids":["{msg}"]`, holderRoles, ownID, 200},
	{"nack", `"id":"{id}","ids":["{msg}"]`, holderRoles, ownID, 200},
	{"watch", `"service":"web"`, allRoles, inNamespace, 200},
	{"join", `"id":"{id}","owner":"{id}"`, holderRoles, ownID, 200},
	{"registrations", `"leases":[{"id":"{id}"}]`, holderRoles, ownID, 200},
	{"lookup", `"ids":["{id}"]`, allRoles, inNamespace, 200},
	{"list", `"service":"web"`, allRoles, inNamespace, 200},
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
	{"PATCH /v1/leases/{id}?ns=shop", `{"epoch":{epoch},"port":80}`, "join", true, 200},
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
	{"update", `"id":"{id}","epoch":{epoch},"port":80`, "join", true, 200},
	{"leave", `"id":"{id}","epoch":{epoch}`, noClaim, true, 200},
	{"send", `"to":"{id}","body":1`, never, false, 0},
	{"send", `"owner":"bob","body":1`, "send", false, 200},
	{"send", `"service":"web","body":1`, "join", false, 200},
	{"ack", `"id":"{id}","ids":["{msg}"]`, noClaim, true, 200},
	{"nack", `"id":"{id}","ids":["{msg}"]`, noClaim, true, 200},
	{"lookup", `"owners":["bob"]`, "follow", false, 200},
	{"list", `"service":"web"`, anyRoomClaim, false, 200},
	{"list", `"owner":"bob"`, never, false, 0},
	{"watch", `"service":"web"`, anyRoomClaim, false, 200},
	{"watch", `"view":"owners","owner":"bob"`, "follow", false, 200},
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
	used := 0
	for _, route := range api.Routes() {
		rows := rowsOf(routeRows, route.Method+" "+route.Path)
		if used += len(rows); len(rows) == 0 && route.Path != wire.PathSession {
			t.Errorf("add a row for %s %s to routeRows", route.Method, route.Path)
		}
	}
	for _, op := range clientOperations(t) {
		rows := rowsOf(frameRows, op)
		if used += len(rows); len(rows) == 0 && op != wire.OpAuth {
			t.Errorf("add a row for %s to frameRows", op)
		}
	}
	if all := len(routeRows) + len(frameRows); used != all {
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
