//go:build e2e

package e2e_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	unreadMemory  = 1 << 30 // as in the Helm chart
	unreadClients = 24      // for each request and transport
)

// TestUnreadResponsesHurtNoOtherTenant lets a tenant's token and one of its users send the largest
// requests for the largest responses, on every route, without reading any.
func TestUnreadResponsesHurtNoOtherTenant(t *testing.T) {
	s, c := newSecret(t), newCluster(t, 1, 1)
	p, consul := c[0], clustertest.Addr(t)
	c.useSecret(t, s)
	p.args, p.env = append(p.args, "--consul-addr", consul, "--consul-namespace", "chat"), []string{"ROLLCALL_SECRET_FILE=" + s.path}
	p.startWithin(unreadMemory)
	c.awaitReady(t, 30*time.Second)
	token := c.createToken(t, "--role", "gateway", "--ns", "chat", "--id", "*").Token
	neighbor := c.createToken(t, "--role", "service", "--ns", "shop", "--id", "*", "--service", "web").Token
	ticket := signTicket(t, p, "chat", "eve")
	ids := registerHeavy(t, p, token)

	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer stop()
	working.Go(func() { workBeside(ctx, t, p, neighbor) })

	u := &unreader{t: t, tls: trustCA(t, s.caPEM)}
	for i, credential := range []string{ticket, token} {
		for j, route := range api.Routes() {
			if (i+j)%6 != 0 && route.Path != wire.PathLookup && !testenv.Full() {
				continue
			}
			path := strings.NewReplacer("{id}", "eve", "{msg}", "00000000-0000-4000-8000-000000000000", "{file}", "main.js").Replace(route.Path)
			bodies := []string{""}
			if route.Body != 0 {
				bodies = []string{`{` + manyValues + `}`, `{` + longName + `}`}
			}
			if route.Path == wire.PathLookup {
				bodies = append(bodies, `{"ids":`+ids+`}`)
			}
			for _, body := range bodies {
				u.request(credential, route.Method, p.endpoint()+path+largestQuery(route.Query), body)
			}
		}
		for _, frame := range []string{
			`"op":"lookup","ids":` + ids, `"op":"list","service":"eve"`, `"op":"watch","service":"eve"`, `"op":"watch","service":"eve","after":1`,
			`"op":"register",` + manyValues, `"op":"send",` + longName,
		} {
			u.session(credential, "wss://"+p.http+wire.PathSession, frame)
		}
	}
	u.request(token, "GET", "https://"+consul+"/v1/health/service/eve?tag=a", "")
	u.request(token, "PUT", "https://"+consul+"/v1/agent/service/register", `{"Checks":[`+strings.Repeat("{},", 20_000)+`{}]}`)
	most := c.memory(t)
	t.Logf("%d responses began, %d of them with 200; at most %d MiB", u.began.Load(), u.succeeded.Load(), most>>20)
	if most > unreadMemory*7/8 || u.succeeded.Load() == 0 {
		t.Errorf("the node took %d MiB, and %d requests succeeded", most>>20, u.succeeded.Load())
	}
}

// The members of bodies of 1 MiB.
var (
	manyValues = `"records":{"node/eve":{"Checks":[` + strings.Repeat("{},", 99_000) + `{}]}}` + strings.Repeat(" ", 700_000)
	longName   = `"` + strings.Repeat("\x7f", 1_000_000) + `":1`
)

func largestQuery(parameters []string) string {
	query := "?"
	for _, name := range parameters {
		query += map[string]string{"ns": "ns=chat&", "limit": "limit=1000&", "service": "service=eve&", "q": "q=e&"}[name]
	}
	return strings.TrimRight(query, "?&")
}

// signTicket registers a key, and returns a ticket for an owner and the room of the same name.
func signTicket(t *testing.T, p *process, ns, owner string) string {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	key := wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	if a := insist("POST", p.endpoint(), wire.PathTicketKeys+"?ns="+ns, key, nil); !a.ok() {
		t.Fatalf("add a key: %s", a)
	}
	claims := jwt.MapClaims{"aud": wire.TicketAudience + ns, "sub": owner, "join": []string{owner}, "exp": time.Now().Add(30 * time.Minute).Unix()}
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(private)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// registerHeavy gives the owner and service eve 1,000 leases of 100 KB in JSON, and returns their ids.
func registerHeavy(t *testing.T, p *process, token string) string {
	t.Helper()
	meta := make(map[string]string)
	for i := range 32 {
		meta[fmt.Sprint("k", i)] = strings.Repeat("\x01", 512)
	}
	ids := []string{"eve"}
	for i := range 999 {
		ids = append(ids, fmt.Sprint("e", i))
	}
	for i := 0; i < len(ids); i += 10 {
		var leases []map[string]any
		for _, id := range ids[i : i+10] {
			leases = append(leases, map[string]any{"id": id, "owner": "eve", "service": "eve", "address": "10.0.0.1", "port": 80, "meta": meta, "ttl_ms": 3_600_000})
		}
		a := persist(func(int) answer {
			return send(t.Context(), "POST", p.endpoint()+wire.PathRegistrations+"?ns=chat", bearer(token), map[string]any{"leases": leases}, nil)
		})
		if !a.ok() {
			t.Fatalf("register: %s: %s", a, a.problem.Detail)
		}
	}
	text, _ := json.Marshal(ids)
	return string(text)
}

// workBeside registers, renews, sends and lists until ctx ends, and takes no refusal.
func workBeside(ctx context.Context, t *testing.T, p *process, token string) {
	var slowest time.Duration
	round := 0
	for ; ctx.Err() == nil; round++ {
		id := fmt.Sprint("web-", round%100)
		var grant wire.Grant
		do := func(method, path string, body, out any) {
			began := time.Now()
			if a := send(ctx, method, p.endpoint()+path+"?ns=shop", bearer(token), body, out); !a.ok() && ctx.Err() == nil {
				t.Errorf("the other tenant's %s %s: %s: %s", method, path, a, a.problem.Detail)
			}
			slowest = max(slowest, time.Since(began))
		}
		do("PUT", "/v1/leases/"+id, wire.Registration{Service: "web", TTLMS: 60_000}, &grant)
		do("POST", "/v1/leases/"+id+"/heartbeat", map[string]any{"epoch": grant.Epoch, "seq": 1}, new(any))
		do("POST", mailPath(id, "/messages"), map[string]any{"body": strings.Repeat("m", 3000)}, new(any))
		do("GET", wire.PathAlive, nil, new(any))
		pass(ctx, 20*time.Millisecond)
	}
	t.Logf("the other tenant made %d rounds; its slowest request took %v", round, slowest)
}

// unreader opens connections that do not read.
type unreader struct {
	t                *testing.T
	tls              *tls.Config
	began, succeeded atomic.Int64
}

// crowd runs clients until each has sent its requests and seen a response begin, or for a moment. Then
// it ends ctx, with which they close their connections.
func (u *unreader) crowd(client func(ctx context.Context, i int, done func())) {
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Second)
	var clients, waiting sync.WaitGroup
	for i := range 2 * unreadClients {
		waiting.Add(1)
		clients.Go(func() {
			done := sync.OnceFunc(waiting.Done)
			defer done()
			client(ctx, i, done)
		})
	}
	waiting.Wait()
	cancel()
	clients.Wait()
}

// request sends a request over HTTP/1.1 and over HTTP/2, and reads only the headers of the responses.
func (u *unreader) request(credential, method, url, body string) {
	transports := [2]*http.Transport{
		{TLSClientConfig: u.tls.Clone()},
		{TLSClientConfig: u.tls.Clone(), ForceAttemptHTTP2: true, MaxConnsPerHost: 1, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}},
	}
	defer transports[0].CloseIdleConnections()
	defer transports[1].CloseIdleConnections()
	u.crowd(func(ctx context.Context, i int, done func()) {
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			u.t.Error(err)
			return
		}
		req.Header = bearer(credential)
		req.Header.Set("Content-Type", wire.TypeJSON)
		req.Header.Set("Accept", [...]string{wire.TypeJSON, wire.TypeEvents, wire.TypeCBOR}[i%3])
		res, err := transports[i%2].RoundTrip(req)
		if err != nil {
			return
		}
		defer res.Body.Close()
		if u.began.Add(1); res.StatusCode == http.StatusOK {
			u.succeeded.Add(1)
		}
		done()
		<-ctx.Done()
	})
}

// session sends frames with these members, and reads nothing.
func (u *unreader) session(credential, url, members string) {
	u.crowd(func(ctx context.Context, _ int, _ func()) {
		dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}, TLSClientConfig: u.tls}
		ws, res, err := dialer.DialContext(ctx, url, bearer(credential))
		if res != nil {
			res.Body.Close()
		}
		if err != nil {
			return
		}
		context.AfterFunc(ctx, func() { ws.Close() })
		for rid := 0; rid < 16 && err == nil; rid++ {
			var w io.WriteCloser
			if w, err = ws.NextWriter(websocket.TextMessage); err == nil {
				_, err = fmt.Fprintf(w, `{"rid":%d,"ns":"chat",%s}`, rid, members)
				err = cmp.Or(err, w.Close())
			}
		}
		<-ctx.Done()
	})
}
