package api_test

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/routetest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// unreadRequests returns, for every route and operation of a session, the requests with the largest
// response. Each that has a body is also sent with the heavyBodies.
func unreadRequests(t *testing.T) []string {
	return append(routetest.Requests(t, "unread"), unreadFrames...)
}

// unreadFrames have the form "ws OP [MEMBERS]". See newHeavyServer for the state.
var unreadFrames = strings.Split(strings.TrimSpace(`
ws auth "token":"$text"
ws register "id":"new","meta":$meta
ws registrations "leases":$leases
ws join "id":"new","owner":"new","rooms":[{"suffix":".1","meta":$meta}]
ws heartbeat "id":"eve","epoch":$eve,"seq":1
ws heartbeat "id":"gone","epoch":$gone,"seq":1
ws heartbeats "beats":$beats
ws update "id":"eve","epoch":$eve,"port":81
ws leave "id":"gone","epoch":$gone
ws send "to":"box","body":"$text"
ws ack "id":"eve","ids":$uuids
ws nack "id":"eve","ids":$uuids
ws rewind "id":"eve"
ws watch "prefix":"$prefix"
ws watch "id":$ids
ws watch "service":"eve","after":$empty
ws missed "id":"$text"
ws unwatch "watch":"$text"
ws list "service":"eve","limit":1000
ws lookup "ids":$ids
`), "\n")

// heavyBodies are the members of bodies of 1 MiB that take the most to decode, and to refuse.
var heavyBodies = []string{
	`"records":{"node/m1":{"Checks":[` + strings.Repeat("{},", 340_000) + `{}]}}`,
	`"` + strings.Repeat("\x7f", 1_000_000) + `":1`,
	`"` + strings.Repeat("\x7f", 500_000) + `":1,"` + strings.Repeat("\x7f", 500_000) + `":1`,
}

// unreadRequest is a line of unreadRequests.
type unreadRequest struct{ accept, method, target, body string }

func parseUnread(line string) (r unreadRequest) {
	first, rest, _ := strings.Cut(line, " ")
	if r.accept = map[string]string{"sse": wire.TypeEvents, "cbor": wire.TypeCBOR}[first]; r.accept != "" {
		line = rest
	}
	parts := append(strings.SplitN(line, " ", 3), "")
	r.method, r.target, r.body = parts[0], parts[1], parts[2]
	return r
}

func TestUnreadRequestsCoverEveryRouteAndOperation(t *testing.T) {
	requests := unreadRequests(t) // it checks the routes
	for _, op := range api.SessionOps() {
		if !slices.ContainsFunc(requests, func(line string) bool { return strings.HasPrefix(line, "ws "+op+" ") }) {
			t.Errorf("add a line for %s to unreadFrames", op)
		}
	}
}

// heavyServer is a server with the largest of everything, and the token of a caller who abuses that.
type heavyServer struct {
	*guardedServer
	abuser wire.Credential
	values map[string]any // of the placeholders in requests
}

func jsonList(n int, item func(i int) string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = item(i)
	}
	return "[" + strings.Join(items, ",") + "]"
}

// newHeavyServer gives the owner and service eve n leases with the largest meta, of which the lease
// eve has a long history and a full page of mail. The lock has n holders, and gone has ended and
// has dead letters.
func newHeavyServer(g *guardedServer, n int) *heavyServer {
	s := &heavyServer{guardedServer: g, abuser: g.addRole(wire.RoleAdmin), values: map[string]any{}}
	spec, meta := lease.Spec{Address: "10.0.0.1", Port: 80}, map[string]string{}
	for i := range 32 {
		p := lease.Pair{Key: fmt.Sprintf("%064d", i), Value: strings.Repeat("\x01", 512)} // 6 bytes each in JSON
		spec.Meta, spec.Tags, meta[p.Key] = append(spec.Meta, p), append(spec.Tags, p.Key), p.Value
	}
	grant := func(id string) registry.Grant {
		return registry.Grant{NS: "default", ID: id, TTL: 3_600_000, Spec: spec}
	}
	for i := range n {
		g.node.do(&registry.Contend{Grant: grant(fmt.Sprint("lock:", i)), Limit: wire.MaxLockLimit})
	}
	gone := g.node.do(new(grant("gone"))).Lease.Epoch
	for i := range 70 {
		id := mail.MessageID{1, byte(i)}
		for _, box := range []string{"eve", "gone"} {
			g.node.do(&registry.Send{NS: "default", ID: box, Message: id, TTL: 3_600_000, Body: mail.Body{Binary: true, Data: make([]byte, wire.MaxMessage)}})
		}
		g.node.do(&registry.Deliver{NS: "default", Owner: "gone", Message: id, TTL: 3_600_000, Body: mail.Body{Binary: true, Data: make([]byte, wire.MaxMessage)}})
		g.node.do(&registry.Nack{NS: "default", ID: "gone", Messages: []mail.MessageID{id}, GiveUp: true})
	}
	g.node.do(&registry.Leave{NS: "default", ID: "gone", Epoch: gone})
	s.values["empty"], spec.Service, spec.Owner = g.node.Revision(), "eve", "eve"
	for i := range n - 1 {
		g.node.do(new(grant(fmt.Sprintf("e%03d", i))))
	}
	eve := g.node.do(new(grant("eve"))).Lease.Epoch
	for i := range n / 4 {
		g.node.do(&registry.Patch{NS: "default", ID: "eve", Epoch: eve, Port: new(uint16(1000 + i))})
	}
	s.values["ping"] = g.addPingKey(`{"jobs":["nas"],"keep_output":true}`, showing(s.abuser)).Key
	metaText, _ := json.Marshal(meta)
	uuid := func(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }
	maps.Copy(s.values, map[string]any{
		"eve": eve, "gone": gone, "full": g.node.Revision(), "meta": string(metaText), "text": strings.Repeat("t", 60_000), "uuid": uuid(1),
		"ids":          jsonList(n-1, func(i int) string { return fmt.Sprintf(`"e%03d"`, i) }),
		"expectations": jsonList(2*n, func(i int) string { return fmt.Sprintf(`{"subject":{"kind":"job","name":"%0128d"}}`, i) }),
		"uuids":        jsonList(1000, func(i int) string { return `"` + uuid(i) + `"` }),
		"beats":        jsonList(10_000, func(i int) string { return fmt.Sprintf("[%d,1]", 1_000_000+i) }),
		"leases":       jsonList(1000, func(i int) string { return fmt.Sprintf(`{"id":"%0128d"}`, i) }),
		"objects":      jsonList(40_000, func(int) string { return "{}" }),
	})
	return s
}

// expand fills in the placeholders. $n and $prefix differ between clients, so that they share less.
func (s *heavyServer) expand(text string, client int) string {
	s.values["n"], s.values["prefix"] = 10+client%30, fmt.Sprintf("e%02d", client%100)
	return os.Expand(text, func(name string) string { return fmt.Sprint(s.values[name]) })
}

func (s *heavyServer) dialPipe() net.Conn {
	conn, err := s.http.Transport.(*http.Transport).DialContext(s.t.Context(), "tcp", "")
	if err != nil {
		s.t.Fatal(err)
	}
	return conn
}

// begin sends a request on a new connection, or many on a new session, and reads nothing.
func (s *heavyServer) begin(r unreadRequest, client int, writers *sync.WaitGroup) net.Conn {
	body := s.expand(r.body, client)
	if r.method == "ws" {
		l := s.dialSession(showing(s.abuser))
		writers.Go(func() {
			for rid := range min(32, 1+(100<<10)/len(body)) {
				if l.ws.WriteMessage(websocket.TextMessage, fmt.Appendf(nil, `{"op":%q,"rid":%d,%s}`, r.target, rid, body)) != nil {
					return
				}
			}
		})
		return l.ws.NetConn()
	}
	conn := s.dialPipe()
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nAccept: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n",
		r.method, s.expand(r.target, client), s.abuser.Text(), cmp.Or(r.accept, "*/*"), wire.TypeJSON, len(body))
	writers.Go(func() { _, _ = io.Copy(conn, io.MultiReader(strings.NewReader(head), strings.NewReader(body))) })
	return conn
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// The short form sends a sample of the requests, with every method and encoding.
func TestUnreadResponsesTakeBoundedMemory(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes it too slow")
	}
	const clients, most = 40, 96 << 20
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, 1000)
		other := showing(g.addToken(policy.Token{Role: wire.RoleService, Namespaces: []string{"shop"}, IDs: []string{"*"}}))
		tried := map[string]bool{} // methods and encodings
		for n, line := range unreadRequests(t) {
			kind, _, _ := strings.Cut(line, " ")
			if tried[kind] && n%testenv.Length(21, 1) != 0 {
				continue
			}
			tried[kind] = true
			before := liveHeap()
			var writers sync.WaitGroup
			conns := make([]net.Conn, clients)
			for i := range conns {
				conns[i] = s.begin(parseUnread(line), i, &writers)
			}
			synctest.Wait()
			if grown := liveHeap() - before; grown > most {
				t.Errorf("%s takes %d MiB", line, grown>>20)
			}
			began := time.Now()
			g.do("POST", "/v1/leases?ns=shop", "", other).is(201)
			g.do("GET", "/v1/alive?ns=shop", "", other).is(200)
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s makes another tenant wait for %v", line, waited)
			}
			time.Sleep(4 * time.Second) // those that wait are refused
			for _, conn := range conns {
				conn.Close()
			}
			writers.Wait()
			time.Sleep(20 * time.Second)
			if n := g.api.BytesInFlight(); n != 0 {
				t.Fatalf("%s leaves %d bytes in the budgets", line, n)
			}
		}
	})
}

func TestHeavyBodiesAreCheapToRefuse(t *testing.T) {
	const mostAllocated, mostResponse = 96 << 20, 2 << 10
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s, seen := newHeavyServer(g, 1), map[string]bool{}
		for _, line := range testenv.Sample(3, unreadRequests(t)) {
			r := parseUnread(line)
			if r.body == "" || seen[r.method+r.target] {
				continue
			}
			seen[r.method+r.target] = true
			for i, members := range heavyBodies {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				refusal := s.refusalOf(r, members)
				runtime.ReadMemStats(&after)
				if allocated := after.TotalAlloc - before.TotalAlloc; len(refusal) > mostResponse || allocated > mostAllocated && !raceDetector {
					t.Errorf("%s %s, body %d: %d MiB for a response of %d bytes", r.method, r.target, i, allocated>>20, len(refusal))
				}
			}
		}
	})
}

// refusalOf returns the response to a request with other members.
func (s *heavyServer) refusalOf(r unreadRequest, members string) (refusal []byte) {
	var writers sync.WaitGroup
	defer writers.Wait()
	if r.method == "ws" {
		l := s.dialSession(showing(s.abuser))
		defer l.ws.Close()
		l.sendRaw(websocket.TextMessage, fmt.Sprintf(`{"op":%q,"rid":1,%s}`, r.target, members))
		_, refusal, _ = l.ws.ReadMessage()
	} else {
		r.body = "{" + members + "}"
		conn := s.begin(r, 0, &writers)
		defer conn.Close()
		if response, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
			defer response.Body.Close()
			refusal, _ = io.ReadAll(response.Body)
		}
	}
	if !bytes.Contains(refusal, []byte(`"code":`)) && !strings.HasPrefix(r.target, wire.PathPing) { // a ping takes any body
		s.t.Errorf("%s %s: %.100q is no problem", r.method, r.target, refusal)
	}
	return refusal
}

// All clients share one token, and together ask for several times its budget.
func TestLargeResponsesReachClientsThatRead(t *testing.T) {
	const leases, clients = 60, 12
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, leases)
		var readers sync.WaitGroup
		for line, want := range map[string]int{
			"GET /v1/owners/eve": leases, "GET /v1/alive?service=eve": leases, "GET /v1/watch?service=eve": leases, `POST /v1/watch {"id":$ids}`: leases - 1,
		} {
			for range clients {
				conn := s.begin(parseUnread(line), 0, &readers)
				readers.Go(func() {
					defer conn.Close()
					time.Sleep(time.Second)
					response, err := http.ReadResponse(bufio.NewReader(conn), nil)
					if err != nil {
						t.Errorf("%s: %v", line, err)
						return
					}
					defer response.Body.Close()
					body, err := io.ReadAll(response.Body)
					if got := bytes.Count(body, []byte(`"granted_at"`)); err != nil || got != want {
						t.Errorf("%s: status %d, %d leases, %v", line, response.StatusCode, got, err)
					}
				})
			}
		}
		readers.Wait()

		l := g.dialSession(showing(s.abuser))
		l.sendRaw(websocket.TextMessage, s.expand(`{"op":"lookup","rid":1,"ids":$ids}`, 0))
		if found, _ := l.nextFrame().ok(t)["leases"].([]any); len(found) != leases-1 {
			t.Errorf("a lookup has %d leases", len(found))
		}
	})
}

func TestCallerOverItsBudgetGets429(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, 200)
		var writers sync.WaitGroup
		var conns []net.Conn
		for range 3 {
			conns = append(conns, s.begin(parseUnread("GET /v1/owners/eve"), 0, &writers))
		}
		synctest.Wait()
		refused := g.do("GET", "/v1/alive?limit=1", "", showing(s.abuser))
		if refused.refuses(wire.CodeRateLimited); refused.Header.Get("Retry-After") == "" {
			t.Error("Retry-After is missing")
		}
		g.do("GET", "/v1/leases/eve", "", showing(s.abuser)).is(200)
		for _, conn := range conns {
			conn.Close()
		}
		g.do("GET", "/v1/alive?limit=1", "", showing(s.abuser)).is(200)
	})
}

func TestPushesResumeWhenTheBudgetIsFree(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, 4)
		l := g.dialSession(showing(s.abuser))
		l.request("watch", object{"service": "eve", "after": g.node.Revision()}).ok(t)
		stream := g.watch(fmt.Sprint("?service=eve&after=", g.node.Revision()), showing(s.abuser))
		var writers sync.WaitGroup
		var conns []net.Conn
		for range 200 {
			conns = append(conns, s.begin(parseUnread("GET /v1/leases/eve"), 0, &writers))
		}
		synctest.Wait()
		g.node.do(&registry.Patch{NS: "default", ID: "eve", Epoch: s.values["eve"].(uint64), Port: new(uint16(1))})
		time.Sleep(5 * time.Second)
		l.request("heartbeat", object{"id": "eve", "epoch": s.values["eve"], "seq": 1}).ok(t)
		if len(l.pushed) > 0 {
			t.Error("a large frame was pushed beyond the budget")
		}
		for _, conn := range conns {
			conn.Close()
		}
		for seen := map[any]bool{}; !seen[wire.OpEvent] || !seen[wire.OpMessage]; {
			seen[l.nextFrame()["op"]] = true
		}
		stream.event("updated")
	})
}

func TestFrameOf16MBEndsWith1009(t *testing.T) {
	_, c := newServer(t)
	l := c.openJSONSession()
	l.sendRaw(websocket.TextMessage, strings.Repeat(" ", 16_000_000))
	l.expectClose(websocket.CloseMessageTooBig)
}

// openUnreadStreams sends 250 requests on a new connection of HTTP/2, whose window stays closed.
func (p *httpsPort) openUnreadStreams(path string) (closed <-chan struct{}) {
	var head bytes.Buffer
	fields := hpack.NewEncoder(&head)
	for _, f := range [][2]string{{":method", "GET"}, {":scheme", "https"}, {":authority", "localhost"}, {":path", path}} {
		_ = fields.WriteField(hpack.HeaderField{Name: f[0], Value: f[1], Sensitive: true})
	}
	conn, done := p.dialTLS("h2"), make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, conn)
		close(done)
	}()
	sendText(p.t, conn, http2.ClientPreface)
	frames := http2.NewFramer(conn, nil)
	_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	for i := range uint32(250) {
		_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: head.Bytes(), EndStream: true, EndHeaders: true})
	}
	return done
}

func TestUnreadStreamsOfHTTP2AreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		const connections = 16 // of 250 streams: five times the budget
		var open atomic.Int64
		for range connections {
			closed := p.openUnreadStreams(wire.PathHealth)
			open.Add(1)
			go func() {
				<-closed
				open.Add(-1)
			}()
			time.Sleep(time.Second)
		}
		if n := open.Load(); n == 0 || n > connections/2 {
			t.Errorf("%d connections are open", n)
		}
		p.http2Client().do("GET", wire.PathHealth, "").is(200)
	})
}

// net/http hands the preface on as a request of HTTP/2, which has no stream whose end would come.
func TestPrefaceOfHTTP2OverHTTP1LeavesNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		for range 200 { // streams are sampled
			conn := p.dialTLS("http/1.1")
			sendText(t, conn, http2.ClientPreface)
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
		time.Sleep(time.Second) // synctest fails the test if a goroutine is left
	})
}

func TestLargeResponsePrecedesTheMailOfItsLeases(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, 1)
		g.node.do(&registry.Send{NS: "default", ID: fmt.Sprintf("%0128d", 0), Message: mail.MessageID{2}, TTL: 60_000, Body: mail.Body{Data: []byte("1")}})
		l := g.dialSession(showing(s.abuser))
		l.sendRaw(websocket.TextMessage, `{"op":"list","rid":1,"service":"none"}`) // the writer blocks on its response
		synctest.Wait()
		l.sendRaw(websocket.TextMessage, s.expand(`{"op":"registrations","rid":2,"leases":$leases}`, 0))
		time.Sleep(time.Second)
		for _, want := range []string{wire.OpOK, wire.OpOK, wire.OpMessage} {
			if op := l.nextFrame()["op"]; op != want {
				t.Fatalf("got a frame %v, want %s", op, want)
			}
		}
	})
}

func TestReceivedFramesCountWithTheirOwnSize(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := showing(g.addRole(wire.RoleAdmin))
		long := `{"op":"list","rid":0}` + strings.Repeat(" ", 20<<10)
		for range 30 { // each has its limit of requests in flight, and one more frame
			l := g.dialSession(token)
			for rid := range 16 {
				l.sendRaw(websocket.TextMessage, fmt.Sprintf(`{"op":"list","rid":%d}`, rid+1))
			}
			l.sendRaw(websocket.TextMessage, long)
		}
		l := g.dialSession(token)
		l.sendRaw(websocket.TextMessage, long)
		l.nextFrame().ok(t)
	})
}

func TestStreamKeepsAliveWhileItsEventsWait(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		s := newHeavyServer(g, 1)
		stream := g.watch(fmt.Sprint("?service=eve&after=", g.node.Revision()), showing(s.abuser), header(wire.HeaderKeepalive, "true"))
		stream.next()
		payer := budget.Caller{Token: s.abuser.ID}
		full := g.api.Budgets().Replies.For(payer)
		full.Force(32 << 20)
		defer full.Release()
		for range 4096 { // further waiters are refused at once, until these give up after 3 s
			go func() {
				hold := g.api.Budgets().Replies.For(payer)
				_ = hold.Reserve(t.Context(), 1)
				hold.Release()
			}()
		}
		synctest.Wait()
		g.node.do(&registry.Patch{NS: "default", ID: "eve", Epoch: s.values["eve"].(uint64), Port: new(uint16(1))})
		for range 10 {
			began := time.Now()
			e, _ := stream.next()
			if pause := time.Since(began); e.comment != wire.KeepaliveComment || pause == 0 || pause > wire.KeepaliveEvery {
				t.Fatalf("got %+v after %v", e, pause)
			}
		}
		full.Release()
		stream.event("updated")
	})
}

// A shared response counts once, but each stream that is stuck in it takes memory.
func TestUnreadStreamsOfSharedResponsesAreBounded(t *testing.T) {
	for _, path := range []string{wire.PathAlive, wire.PathOpenAPI, "/dashboard/cluster.js"} {
		synctest.Test(t, func(t *testing.T) {
			p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
			c := p.http2Client()
			for i := range 40 {
				c.do("PUT", fmt.Sprint("/v1/leases/a", i), "{}").is(201)
			}
			for range 4 {
				p.openUnreadStreams(path)
			}
			synctest.Wait()
			if b := p.api.Budgets(); b.Streams.Bytes() != 24<<20 || b.Replies.Bytes() > 1<<20 {
				t.Errorf("%s: %d bytes count as streams, and %d as responses", path, b.Streams.Bytes(), b.Replies.Bytes())
			}
			c.do("GET", path, "").refuses(wire.CodeRateLimited)
		})
	}
}
