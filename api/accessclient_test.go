package api_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// guardedServer is a server that takes tokens, with its client, node and audit log.
type guardedServer struct {
	*client
	node  *node
	first wire.Credential
	audit auditBuffer
}

// testGuarded runs a test in a bubble. The server requires tokens unless c makes them optional.
func testGuarded(t *testing.T, c api.Config, test func(*testing.T, *guardedServer)) {
	synctest.Test(t, func(t *testing.T) {
		g := &guardedServer{node: newNode(), first: wire.NewCredential(wire.Pin{})}
		g.first.ID = wire.FirstTokenID
		c.Node = g.node
		c.Access = api.AccessConfig{
			Mode: cmp.Or(c.Access.Mode, api.AccessRequired), FirstTokens: [][32]byte{g.first.Hash()},
			Audit: slog.New(slog.NewJSONHandler(&g.audit, nil)),
		}
		var s *api.Server
		s, g.client = servePipes(t, c)
		g.api = s
		test(t, g)
	})
}

// planToken returns a credential, and the command that makes it a token.
func planToken(t policy.Token) (wire.Credential, *registry.CreateToken) {
	c := wire.NewCredential(wire.Pin{})
	t.ID, t.Hash = c.ID, c.Hash()
	return c, &registry.CreateToken{Token: t}
}

func (g *guardedServer) addToken(t policy.Token) wire.Credential {
	g.t.Helper()
	c, create := planToken(t)
	if code := g.node.do(create).Code; code != core.OK {
		g.t.Fatalf("create a token: code %d", code)
	}
	return c
}

func (g *guardedServer) addRole(role string, ids ...string) wire.Credential {
	return g.addToken(policy.Token{Role: role, IDs: ids})
}

// addLease registers an id and returns its epoch.
func (g *guardedServer) addLease(id string) uint64 {
	return into[wire.Grant](g.do("PUT", "/v1/leases/"+id, "", showing(g.first)).is(201)).Epoch
}

func showing(c wire.Credential) option { return header("Authorization", "Bearer "+c.Text()) }

// dialSession opens a session whose handshake has these headers.
func (g *guardedServer) dialSession(options ...option) *testSession {
	g.t.Helper()
	r := &http.Request{Header: http.Header{}}
	for _, option := range options {
		option(r)
	}
	dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}, NetDialContext: g.http.Transport.(*http.Transport).DialContext}
	ws, _, err := dialer.Dial("ws"+strings.TrimPrefix(g.base, "http")+wire.PathSession, r.Header)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { ws.Close() })
	return &testSession{t: g.t, ws: ws}
}

func (l *testSession) showToken(c wire.Credential) object {
	l.t.Helper()
	return l.request(wire.OpAuth, object{"token": c.Text()})
}

func (r *reply) refusesCaller(reason string) {
	r.t.Helper()
	if p := r.refuses(wire.CodeUnauthenticated); p.Reason != reason || !strings.HasPrefix(r.Header.Get("WWW-Authenticate"), "Bearer ") {
		r.t.Fatalf("refused with %s and %v, want the reason %s", r.body, r.Header, reason)
	}
}

func (g *guardedServer) expectMetric(line string) {
	g.t.Helper()
	if page := g.do("GET", "/metrics", "", showing(g.first)).is(200).body; !bytes.Contains(page, []byte("\n"+line+"\n")) {
		g.t.Errorf("the metrics lack %s:\n%s", line, page)
	}
}

// auditBuffer holds an audit log in JSON.
type auditBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *auditBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *auditBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// auditLines returns the lines of the audit log in which a key has this value.
func (g *guardedServer) auditLines(key, value string) (lines []object) {
	for text := range strings.Lines(g.audit.String()) {
		var line object
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			g.t.Fatal(err)
		}
		if line[key] == value {
			lines = append(lines, line)
		}
	}
	return lines
}

// lagBehind makes the node apply these commands only when it is asked to catch up.
func (n *node) lagBehind(commands ...registry.Command) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.unapplied = commands
}

func (n *node) failAwait(err error) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.await = err
}

func (n *node) countAwaits() int {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return len(n.seen)
}
