package node

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
)

// TestEveryRequestAgainstEveryTicket checks each cell of ticketRouteRows and ticketFrameRows, and
// that no ticket may send the other requests of routeRows and frameRows.
func TestEveryRequestAgainstEveryTicket(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		f := newTicketFixture(c)
		client := f.newClient(testHost(1), viaNetHTTP)
		for _, row := range withRefused(ticketRouteRows, routeRows(c.t)) {
			f.checkRow(row, func(ticket string) answer { return client.send(ticket, f.fill(row.request), f.fill(row.body)) })
		}
		for _, row := range withRefused(ticketFrameRows, frameRows) {
			f.checkRow(row, func(ticket string) answer {
				conn, refusal := f.openSession(testHost(1), viaHandshake, ticket)
				if conn == nil {
					return refusal
				}
				defer conn.Close()
				return f.sendFrame(conn, fmt.Sprintf(`{"op":%q,"rid":1,"ns":"shop",%s}`, row.request, f.fill(row.body)))
			})
		}
	})
}

// withRefused adds a row for each request of all whose route or operation has none.
func withRefused(rows []ticketRow, all []accessRow) []ticketRow {
	rows = slices.Clone(rows)
	for _, other := range all {
		name, _, _ := strings.Cut(other.request, "?")
		if other.scope != withoutToken && !slices.ContainsFunc(rows, func(r ticketRow) bool { return strings.HasPrefix(r.request+"?", name+"?") }) {
			rows = append(rows, ticketRow{request: other.request, body: other.body, claims: never})
		}
	}
	return rows
}

type ticketColumn struct {
	ns, owner string
	claims    string // those that list web or bob; the others list similar names
	ticket    string
}

type ticketFixture struct {
	*securedCluster
	columns []ticketColumn
	lease   wire.Grant
	message wire.Sent
}

func newTicketFixture(c *cluster) *ticketFixture {
	f := &ticketFixture{securedCluster: c.startSecuredNodes(1)}
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	body, _ := json.Marshal(wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	for _, ns := range []string{"shop", "lab"} {
		f.mustAdmin("POST /v1/ticket-keys?ns="+ns, string(body), nil)
	}
	const all = "join see follow send"
	f.columns = []ticketColumn{{ns: "lab", owner: "ann", claims: all}, {ns: "shop", owner: "eve", claims: all}}
	for _, claims := range append(strings.Fields(all), noClaim, all) {
		f.columns = append(f.columns, ticketColumn{ns: "shop", owner: "ann", claims: claims})
	}
	for i := range f.columns {
		column := &f.columns[i]
		claims := jwt.MapClaims{"aud": "rollcall:" + column.ns, "sub": column.owner, "exp": time.Now().Add(time.Hour).Unix()}
		for claim := range strings.FieldsSeq(all) {
			if claims[claim] = []string{"we", "web-*", "bo", "bobby"}; strings.Contains(column.claims, claim) {
				claims[claim] = []string{"web", "b*"}
			}
		}
		column.ticket, _ = jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(private)
	}
	return f
}

func (f *ticketFixture) fill(text string) string {
	return strings.NewReplacer(
		"/owners/{id}", "/owners/bob", "/services/{id}", "/services/web", "/tokens/{id}", "/tokens/none", "/ticket-keys/{id}", "/ticket-keys/none", "/incidents/{id}", "/incidents/1",
		"/ping-keys/{id}", "/ping-keys/none", "{id}", wire.TicketPrefix("ann")+"1", "{epoch}", fmt.Sprint(f.lease.Epoch), "{msg}", f.message.ID,
	).Replace(text)
}

func (r ticketRow) admits(c ticketColumn) bool {
	inNamespace := c.ns == "shop" || r.request == "GET /v1/access" || r.request == "unwatch" || r.request == "missed"
	hasClaim := r.claims == noClaim || slices.ContainsFunc(strings.Fields(r.claims), func(claim string) bool { return strings.Contains(c.claims, claim) })
	return inNamespace && hasClaim && (!r.ofAnn || c.owner == "ann")
}

func (f *ticketFixture) checkRow(row ticketRow, send func(ticket string) answer) {
	sleep(time.Second) // for the owner's rates
	for i, column := range f.columns {
		want := http.StatusForbidden
		if row.admits(column) {
			want = row.status
		}
		if i == 0 || want != http.StatusForbidden && !strings.HasPrefix(row.request, "GET ") {
			f.mustAdmin(f.fill("PUT /v1/leases/{id}?ns=shop"), `{"service":"web","owner":"ann","ttl_ms":3600000}`, &f.lease)
			if strings.Contains(row.request+row.body, "{msg}") {
				f.mustAdmin(f.fill("POST /v1/mailboxes/{id}/messages?ns=shop"), `{"body":1}`, &f.message)
			}
		}
		if a := send(column.ticket); a.status != want {
			f.t.Errorf("%s %s as %s/%s with %q: got %d, want %d: %.300q", row.request, row.body, column.ns, column.owner, column.claims, a.status, want, a.body)
		}
	}
}
