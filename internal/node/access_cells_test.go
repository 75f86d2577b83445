package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestEveryRouteAgainstEveryToken checks each cell of routeRows on each way into a node.
func TestEveryRouteAgainstEveryToken(t *testing.T) {
	rows := routeRows(t)
	for _, way := range []string{viaLoop, viaNetHTTP, viaHTTP2} {
		t.Run(way, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				f := newAccessFixture(c)
				f.repeats = way != viaNetHTTP
				client := f.newClient(testHost(1), way)
				for _, route := range api.Routes() {
					if way == viaLoop && route.Loop == 0 {
						continue
					}
					for _, row := range rowsOf(rows, route.Method+" "+route.Path) {
						f.checkRow(row, func(token string) answer {
							if way == viaLoop {
								f.enterLoop(client)
							}
							return client.send(token, f.fill(row.request), f.fill(row.body))
						})
					}
				}
				c.t.Logf("%d cells", f.cells)
			})
		})
	}
}

// TestEveryFrameAgainstEveryToken checks each cell of frameRows in a session of its own.
func TestEveryFrameAgainstEveryToken(t *testing.T) {
	for _, way := range []string{viaHandshake, viaFirstFrame} {
		t.Run(way, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				f := newAccessFixture(c)
				f.repeats = way != viaHandshake
				for _, row := range frameRows {
					f.checkRow(row, func(token string) answer {
						conn, refusal := f.openSession(testHost(1), way, token)
						if conn == nil {
							return refusal
						}
						defer conn.Close()
						return f.sendFrame(conn, fmt.Sprintf(`{"op":%q,"rid":1,"ns":"shop",%s}`, row.request, f.fill(row.body)))
					})
				}
				c.t.Logf("%d cells", f.cells)
			})
		})
	}
}

// TestEpochOfAnotherLeaseGivesNoAccess names a namespace and an id that the token covers,
// with the epoch of a lease that it does not cover. Epochs are no secret.
func TestEpochOfAnotherLeaseGivesNoAccess(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		f := newAccessFixture(c)
		for ns, id := range map[string]string{"shop": "db-1", "lab": "web-1"} {
			token := f.createToken(wire.NewToken{Role: wire.RoleGateway, Namespaces: []string{ns}, IDs: []string{id}}).Token
			f.mustAdmin("PUT /v1/leases/"+id+"?ns="+ns, `{"ttl_ms":3600000}`, nil)
			own := strings.NewReplacer("{id}", id, "shop", ns)
			check := func(rows []accessRow, send func(request, body string) answer) {
				for _, row := range rows {
					if !strings.Contains(row.request+row.body, "{epoch}") {
						continue
					}
					f.prepare(row)
					before := f.describeState()
					a := send(f.fill(own.Replace(row.request)), f.fill(own.Replace(row.body)))
					if after := f.describeState(); after != before {
						c.t.Errorf("%s as %s/%s: %s\nchanged %s\nto      %s", row.request, ns, id, a.body, before, after)
					}
				}
			}
			for _, way := range []string{viaLoop, viaNetHTTP} {
				check(routeRows(c.t), func(request, body string) answer { return f.newClient(testHost(1), way).send(token, request, body) })
			}
			conn, _ := f.openSession(testHost(1), viaHandshake, token)
			check(frameRows, func(op, members string) answer {
				return f.sendFrame(conn, fmt.Sprintf(`{"op":%q,"rid":%d,"ns":%q,%s}`, op, f.lease.Epoch, ns, members))
			})
			conn.Close()
		}
	})
}

// accessFixture is one node with a token for each column, and the things that the rows name.
type accessFixture struct {
	*securedCluster
	columns []accessColumn
	rows    int  // how many checkRow was given
	repeats bool // another way checks the same rows, so the short form samples them
	cells   int  // how many were checked

	bystander wire.Grant // a lease that no row names
	lease     wire.Grant
	message   wire.Sent
	spare     wire.CreatedToken // a token that a row may revoke
}

type accessColumn struct {
	role  string
	kind  tokenKind
	token string
}

func newAccessFixture(c *cluster) *accessFixture {
	f := &accessFixture{securedCluster: c.startSecuredNodes(1)}
	f.mustAdmin("PUT /v1/leases/bystander", `{"ttl_ms":3600000}`, &f.bystander)
	for _, role := range strings.Fields(allRoles) {
		for _, kind := range tokenKinds {
			f.columns = append(f.columns, accessColumn{role, kind, f.makeToken(role, kind)})
		}
	}
	sleep(3 * time.Second) // the short tokens expire
	return f
}

// makeToken returns a token of a kind. The node sees each one valid first, so that whatever
// it remembers of valid tokens is tested, too.
func (f *accessFixture) makeToken(role string, kind tokenKind) string {
	asked := wire.NewToken{Role: role, Namespaces: kind.namespaces, IDs: kind.ids}
	switch kind.reason {
	case wire.ReasonNoToken:
		return ""
	case wire.ReasonExpiredToken:
		asked.ExpiresInMS = 2000
	}
	created := f.createToken(asked)
	if a := f.admin.send(created.Token, "GET "+wire.PathAccess, ""); a.status != http.StatusOK {
		f.t.Fatalf("a new token is refused: %s", a.body)
	}
	switch kind.reason {
	case wire.ReasonRevokedToken:
		f.mustAdmin("DELETE "+wire.PathTokens+"/"+created.ID, "", nil)
	case wire.ReasonUnknownToken:
		forged := wire.NewCredential(wire.Pin{})
		forged.ID = created.ID
		return forged.Text()
	}
	return created.Token
}

// enterLoop opens a new connection, which the loop reads, and sends a heartbeat with the
// admin token on it. The next request must not inherit its rights.
func (f *accessFixture) enterLoop(client *httpsClient) {
	client.transport.CloseIdleConnections()
	body := fmt.Sprintf(`{"epoch":%d,"seq":1}`, f.bystander.Epoch)
	if a := client.send(f.adminToken, "POST /v1/leases/bystander/heartbeat", body); a.status != http.StatusOK {
		f.t.Fatalf("heartbeat with the admin token: %s", a.body)
	}
}

// prepare makes anew what a row names.
func (f *accessFixture) prepare(row accessRow) {
	f.mustAdmin("PUT /v1/leases/web-1?ns=shop", `{"service":"web","ttl_ms":3600000}`, &f.lease)
	if strings.Contains(row.request+row.body, "{msg}") {
		f.mustAdmin("POST /v1/mailboxes/web-1/messages?ns=shop", `{"body":1}`, &f.message)
	}
	if strings.Contains(row.request, "/dead/{msg}") || strings.Contains(row.request, "/discard") {
		f.mustAdmin("POST /v1/mailboxes/web-1/nack?ns=shop", f.fill(`{"ids":["{msg}"]}`), nil)
	}
	if strings.Contains(row.request, "/tokens/{id}") {
		f.spare = f.createToken(wire.NewToken{Role: wire.RoleReader})
	}
}

func (f *accessFixture) fill(text string) string {
	return strings.NewReplacer(
		"/tokens/{id}", "/tokens/"+f.spare.ID, "{id}", "web-1", "{epoch}", fmt.Sprint(f.lease.Epoch), "{msg}", f.message.ID,
		"/ticket-keys/{id}", "/ticket-keys/none", "/incidents/{id}", "/incidents/999999", "{file}", "main.js",
		"/ping-keys/{id}", "/ping-keys/none", "{key}", "none", "{signal}", "fail",
	).Replace(text)
}

// describeState returns all that the rows can change.
func (f *accessFixture) describeState() string {
	var state struct {
		Epoch, Seq, Port, Pending, Dead int
		State                           string
		Tokens                          []struct{ State string }
	}
	for _, path := range []string{"/v1/leases/web-1?ns=shop", "/v1/mailboxes/web-1?ns=shop", wire.PathTokens} {
		f.mustAdmin("GET "+path, "", &state)
	}
	var alive wire.AlivePage
	f.mustAdmin("GET /v1/alive?ns=shop", "", &alive)
	return fmt.Sprintf("%d leases, %v", alive.Count, state)
}

// checkRow sends the request of a row with every token: first with those that must be
// refused, which must change nothing, then with the others.
func (f *accessFixture) checkRow(row accessRow, send func(token string) answer) {
	f.rows++
	if !testenv.Full() && (f.repeats || testing.Short()) && f.rows%5 != 1 {
		return
	}
	f.prepare(row)
	before := f.describeState()
	var admitted []accessColumn
	for _, column := range f.columns {
		if row.expect(column.role, column.kind).status == row.status {
			admitted = append(admitted, column)
		} else {
			f.checkCell(row, column, send(column.token))
		}
	}
	if after := f.describeState(); after != before {
		f.t.Errorf("%s %s: refused requests changed\n%s to\n%s", row.request, row.body, before, after)
	}
	for _, column := range admitted {
		if !strings.HasPrefix(row.request, "GET ") {
			f.prepare(row)
		}
		f.checkCell(row, column, send(column.token))
	}
}

func (f *accessFixture) checkCell(row accessRow, column accessColumn, a answer) {
	f.cells++
	var body struct {
		Reason   string
		Rejected []wire.RejectedBeat
	}
	_ = json.Unmarshal(a.body, &body) // not every answer is JSON
	got := accessOutcome{status: a.status}
	if len(body.Rejected) > 0 { // a batch refuses its heartbeats one by one
		got.status = body.Rejected[0].Code.Status()
	}
	cell := fmt.Sprintf("%s %s as %s, %s", row.request, row.body, column.role, column.kind.name)
	if a.status == http.StatusUnauthorized {
		got.reason = body.Reason
		if a.header != nil && !strings.HasPrefix(a.header.Get("WWW-Authenticate"), "Bearer") {
			f.t.Errorf("%s: 401 without WWW-Authenticate", cell)
		}
	}
	if want := row.expect(column.role, column.kind); got != want {
		f.t.Errorf("%s: got %v, want %v: %.300q", cell, got, want, a.body)
	}
}
