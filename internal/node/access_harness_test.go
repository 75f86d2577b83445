package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
)

// securedCluster is a cluster whose nodes require TLS and tokens.
type securedCluster struct {
	*cluster
	roots      *x509.CertPool
	adminToken string
	admin      *httpsClient // of the first node
}

// startSecuredNodes starts n nodes with a new secret. One nack makes a dead letter, and
// refusals are not slowed down, since all clients have one address.
func (c *cluster) startSecuredNodes(n int) *securedCluster {
	c.t.Helper()
	cfg := config.Config{BootstrapExpect: n, Mail: config.Mail{MaxAttempts: 1}, Rates: api.Rates{Refusals: -1}}
	cfg.Security.SecretFile = filepath.Join(c.dir, "cluster.secret")
	if err := os.WriteFile(cfg.Security.SecretFile, []byte(secret.New()), 0o600); err != nil {
		c.t.Fatal(err)
	}
	keys, err := secret.Load(cfg.Security.SecretFile)
	if err != nil {
		c.t.Fatal(err)
	}
	s := &securedCluster{cluster: c, roots: x509.NewCertPool(), adminToken: keys.AdminTokens()[0].Text()}
	s.roots.AppendCertsFromPEM(keys.CAPEM())
	for i := 1; i <= n; i++ {
		c.startNodeAt(testNodeID(i), testHost(i), cfg)
	}
	c.awaitReady()
	sleep(15 * time.Second) // the leader raises the rules level to that of tokens
	s.admin = s.newClient(testHost(1), viaNetHTTP)
	return s
}

func (s *securedCluster) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return s.peers.Host(clientHost).Dial(ctx, addr)
}

// mustAdmin sends a request with the first admin token, and decodes the answer into out
// unless that is nil.
func (s *securedCluster) mustAdmin(request, body string, out any) {
	s.t.Helper()
	a := s.admin.send(s.adminToken, request, body)
	if a.status >= 300 {
		s.t.Fatalf("%s %s: %d %s", request, body, a.status, a.body)
	}
	if out != nil {
		a.decodeInto(s.t, out)
	}
}

// createToken creates a token that has no binding but those that are asked for.
func (s *securedCluster) createToken(asked wire.NewToken) (created wire.CreatedToken) {
	s.t.Helper()
	all := []string{wire.All}
	if asked.Namespaces == nil {
		asked.Namespaces = all
	}
	if asked.Role == wire.RoleService && asked.IDs == nil {
		asked.IDs = all
	}
	if asked.Role == wire.RoleService && asked.Services == nil {
		asked.Services = all
	}

	body, err := json.Marshal(asked)
	if err != nil {
		s.t.Fatal(err)
	}
	s.mustAdmin("POST "+wire.PathTokens, string(body), &created)
	return created
}

// The ways on which a request reaches a node.
const (
	viaLoop       = "the loop"
	viaNetHTTP    = "HTTP 1.1"
	viaHTTP2      = "HTTP 2"
	viaHandshake  = "token in the handshake"
	viaFirstFrame = "token in the first frame"
)

// httpsClient sends requests to one node on one way. It keeps its connection, whatever
// token the next request has, as a proxy does.
type httpsClient struct {
	cluster   *securedCluster
	transport *http.Transport
	host, way string
}

func (s *securedCluster) newClient(host, way string) *httpsClient {
	transport := &http.Transport{
		DialContext: s.dial, TLSClientConfig: &tls.Config{RootCAs: s.roots}, ForceAttemptHTTP2: way == viaHTTP2,
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &httpsClient{cluster: s, transport: transport, host: host, way: way}
}

// open sends a request, given as method and target, and returns the answer with its body unread.
func (h *httpsClient) open(token, request, body, accept string) (*http.Response, error) {
	method, target, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, "https://"+h.host+":7700"+target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = bearerHeader(token)
	req.Header.Set("Accept", accept)
	if body != "" {
		req.Header.Set("Content-Type", wire.TypeJSON)
	}
	if h.way == viaNetHTTP {
		req.Header.Set("X-Unknown-To-The-Loop", "1")
	}
	return h.transport.RoundTrip(req)
}

func (h *httpsClient) send(token, request, body string) answer {
	t := h.cluster.t
	t.Helper()
	resp, err := h.open(token, request, body, "*/*")
	if err != nil {
		t.Fatalf("%s: %v", request, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || (resp.ProtoMajor == 2) != (h.way == viaHTTP2) {
		t.Fatalf("%s by %s: answered in %s: %v", request, h.way, resp.Proto, err)
	}
	return answer{resp.StatusCode, resp.Header, text}
}

func bearerHeader(token string) http.Header {
	if token == "" {
		return http.Header{}
	}
	return http.Header{"Authorization": {"Bearer " + token}}
}

// openSession opens a session with a token, if there is one. It returns nil and the
// refusal if the node does not admit it.
func (s *securedCluster) openSession(host, way, token string) (*websocket.Conn, answer) {
	s.t.Helper()
	dialer := websocket.Dialer{
		NetDialContext: s.dial, Subprotocols: []string{wire.SessionJSON},
		TLSClientConfig: &tls.Config{RootCAs: s.roots, CurvePreferences: []tls.CurveID{tls.CurveP256}}, // the fastest handshake
	}
	var header http.Header
	if way == viaHandshake {
		header = bearerHeader(token)
	}
	conn, resp, err := dialer.Dial("wss://"+host+":7700"+wire.PathSession, header)
	if err != nil {
		if resp == nil {
			s.t.Fatalf("open a session: %v", err)
		}
		body, _ := io.ReadAll(resp.Body)
		return nil, answer{resp.StatusCode, resp.Header, body}
	}
	if way == viaFirstFrame && token != "" {
		if a := s.sendFrame(conn, `{"op":"auth","rid":0,"token":"`+token+`"}`); a.status != http.StatusOK {
			conn.Close()
			return nil, a
		}
	}
	return conn, answer{}
}

// sendFrame sends a frame and returns the next answer. An ok has the status 200.
func (s *securedCluster) sendFrame(conn *websocket.Conn, frame string) answer {
	s.t.Helper()
	if err := conn.WriteMessage(websocket.TextMessage, []byte(frame)); err != nil {
		s.t.Fatalf("send a frame: %v", err)
	}
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	for {
		_, body, err := conn.ReadMessage()
		if err != nil {
			s.t.Fatalf("no answer to %s: %v", frame, err)
		}
		got := struct {
			Op     string
			Status int
		}{Status: http.StatusOK}
		answer{body: body}.decodeInto(s.t, &got)
		if got.Op == wire.OpOK || got.Op == wire.OpError {
			return answer{status: got.Status, body: body}
		}
	}
}
