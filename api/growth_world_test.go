package api_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	miekg "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/watch"
)

// dimension is one way in which a state grows. add adds the item i.
type dimension struct {
	name string
	add  func(w *world, i int)
}

var dimensions = []dimension{
	{"others", func(w *world, i int) { w.grant("default", fmt.Sprint("bulk-", i), serviceSpec("bulk", i)) }},
	{"same", func(w *world, i int) { w.grant("default", fmt.Sprint("web-x", i), serviceSpec("web", i)) }},
	{"services", func(w *world, i int) { w.grant("default", fmt.Sprint("s-", i), serviceSpec(fmt.Sprint("s", i), i)) }},
	{"namespaces", func(w *world, i int) { w.grant(fmt.Sprint("tenant", i), "web-1", serviceSpec("web", i)) }},
	{"watches", func(w *world, i int) {
		filter := [...]watch.Filter{{Service: fmt.Sprint("s", i)}, {Prefix: fmt.Sprint("p", i)}, {Owners: []string{fmt.Sprint("o", i)}}}[i%3]
		if filter.NS = "default"; i%2 == 0 { // a hub takes 65,536
			_, err := w.hub.Subscribe(filter, w.Revision())
			w.check(err)
		}
	}},
	{"gone", (*world).addGone},
	{"forgotten", func(w *world, i int) { // as before, but only end records are left of most
		if i == 0 {
			w.keepEvents(1000)
		}
		w.addGone(i)
	}},
}

func serviceSpec(service string, i int) lease.Spec {
	return lease.Spec{Service: service, Address: fmt.Sprintf("10.%d.%d.%d", i>>16, byte(i>>8), byte(i)), Port: 80, Tags: []string{"eu"}}
}

// addGone adds an id that never returns: a person's device in a room with mail, or the holder of a
// lock. It leaves an end record and two events.
func (w *world) addGone(i int) {
	id := fmt.Sprint("gone-", i, ":1")
	var epoch uint64
	if i%2 == 0 {
		epoch = w.grant("default", id, lease.Spec{Service: fmt.Sprint("room", i), Owner: fmt.Sprint("person", i)})
		w.do(&registry.Send{NS: "default", ID: id, Message: mail.MessageID{1}, TTL: 3_600_000, Body: mail.Body{Data: []byte("1")}})
		w.do(&registry.Ack{NS: "default", ID: id, Messages: []mail.MessageID{{1}}})
	} else {
		epoch = w.do(&registry.Contend{Grant: registry.Grant{NS: "default", ID: id, TTL: 3_600_000}, Limit: 1}).Lease.Epoch
	}
	w.do(&registry.Leave{NS: "default", ID: id, Epoch: epoch})
}

// world is a node with all its interfaces, and the few things that the requests are about.
type world struct {
	*node
	t             testing.TB
	config        api.Config
	authorization string
	api, consul   http.Handler
	sessions      *httptest.Server
	dnsAddr       string
	values        map[string]any // of the placeholders in requests
	serial        int
}

func (w *world) check(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) grant(ns, id string, spec lease.Spec) (epoch uint64) {
	return w.do(&registry.Grant{NS: ns, ID: id, TTL: 3_600_000, Spec: spec}).Lease.Epoch
}

func (w *world) keepEvents(n uint32) {
	w.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: registry.Retention{History: history.Limits{EventMax: n, EndMax: 300_000}}})
}

// newWorld returns a world with n items of each dimension. It has to be closed.
func newWorld(t testing.TB, n int, grown ...dimension) (w *world, closeWorld func()) {
	w = &world{node: newNode(), t: t, values: map[string]any{}}
	w.keepEvents(300_000) // so that responses are the same at every size
	w.do(&registry.LimitNamespaces{Max: 1_000_000})
	closeWorld = w.open()
	for i := range 3 {
		pay := serviceSpec("pay", i)
		pay.Tags = []string{"rare"}
		w.grant("default", fmt.Sprint("pay-", i), pay)
		pay.Service = "web"
		w.values["web"] = w.grant("default", fmt.Sprint("web-", i), pay)
	}
	w.do(&registry.Evict{NS: "default", ID: "pay-0"})
	w.grant("quiet", "pay-1", serviceSpec("pay", 1))
	w.grant("default", "phone", lease.Spec{Owner: "ann"})
	w.values["tick"] = w.grant("default", "tick", serviceSpec("tick", 0))
	w.values["agent"] = w.grant("default", "agent:m1", lease.Spec{Service: "rollcall-agent"})
	w.values["holder"] = w.send(`PUT /v1/leases/a-lock:1 {"lock":"a-lock"}`).field("epoch")
	w.send(`PATCH /v1/leases/web-2 {"epoch":$web,"state":"draining"}`)
	w.values["letter"] = w.send(`POST /v1/mailboxes/pay-1/messages {"body":1}`).field("id")
	w.send(`consul PUT /v1/catalog/register {"Node":"db","Address":"10.9.9.9","Service":{"Service":"db"}}`)
	w.values["session"] = w.send(`consul PUT /v1/session/create {}`).field("ID")
	w.values["ping"] = w.send(`POST /v1/ping-keys {"jobs":["nas"],"keep_output":true}`).field("key")
	w.values["tomorrow"] = time.Now().AddDate(0, 0, 1).Format(time.RFC3339)
	w.evaluate()
	w.values["old"] = w.Revision()
	for _, d := range grown {
		for i := range n {
			d.add(w, i)
		}
	}
	return w, closeWorld
}

// open starts the interfaces, and returns the function that stops them.
func (w *world) open() (stop func()) {
	access, authorization := api.WithFirstToken(api.AccessRequired)
	w.config, w.authorization = api.Config{Node: w.node, Access: access, Registry: prometheus.NewRegistry()}, authorization
	w.config.Incidents = evaluator.NewSource(w.View, 0)
	w.config.Status = status.NewFollower(w.View, w.config.Incidents.Snapshot)
	services := telemetry.NewServices(w.config.Status.Snapshot, 3)
	w.config.Registry.MustRegister(services, telemetry.Mail(w.View), telemetry.Expiry{View: w.View})
	server, err := api.New(w.config)
	w.check(err)
	agents, err := consul.New(consul.Config{Node: w.node, Access: server})
	w.check(err)
	server.ServeAgents(agents)
	w.api, w.consul, w.sessions = server.Handler(), agents, httptest.NewServer(server.Handler())
	names, err := dns.Listen(dns.Config{Node: w.node, Addr: "127.0.0.1:0"})
	w.check(err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { names.Run(ctx) })
	running.Go(func() { w.hub.Run(ctx) })
	w.dnsAddr = names.Addr()
	return func() {
		w.sessions.Close()
		w.check(server.Close(ctx))
		cancel()
		running.Wait()
	}
}

// change makes what is cached by revision useless, and gives the placeholders new values.
func (w *world) change() {
	w.serial++
	w.do(&registry.Patch{NS: "default", ID: "tick", Epoch: w.values["tick"].(uint64), Port: new(uint16(1 + w.serial%2))})
	w.values["n"] = w.serial
	w.View(func(r *registry.Replica, _ time.Duration) {
		w.values["old"] = max(w.values["old"].(uint64), r.History().OldestEvent())
	})
	public, _, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	w.values["key"] = fmt.Sprintf("%q", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// responseBody is the body of a response.
type responseBody []byte

func (b responseBody) field(name string) string {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(b, &fields) // else the request that uses the field fails
	return strings.Trim(string(fields[name]), `"`)
}

func (w *world) send(line string) responseBody { return w.prepare(line)() }

// prepare returns the function that sends a request: "[consul|cold] METHOD PATH [BODY]", or "dns NAME".
// With cold it goes to a server that has cached nothing.
func (w *world) prepare(line string) func() responseBody {
	line = os.Expand(line, func(name string) string { return fmt.Sprint(w.values[name]) })
	handler := w.api
	switch first, rest, _ := strings.Cut(line, " "); {
	case first == "dns":
		conn, err := miekg.Dial("tcp", w.dnsAddr) // the server closes one that is idle for long
		w.check(err)
		return func() responseBody { return w.resolve(conn, rest) }
	case rest == wire.PathSession:
		return w.openSession
	case first == "consul":
		handler, line = w.consul, rest
	case first == "cold":
		server, err := api.New(api.Config{Node: w.node})
		w.check(err)
		handler, line = server.Handler(), rest
	}
	parts := append(strings.SplitN(line, " ", 3), "")
	r := httptest.NewRequest(parts[0], "https://localhost"+parts[1], strings.NewReader(parts[2]))
	r.Header = http.Header{"Authorization": {w.authorization}, "Content-Type": {wire.TypeJSON}}
	return func() responseBody {
		response := httptest.NewRecorder()
		if handler.ServeHTTP(response, r); response.Code >= 300 {
			w.t.Errorf("%s: %d %s", line, response.Code, response.Body)
		}
		return response.Body.Bytes()
	}
}

// resolve sends one query, and closes the connection.
func (w *world) resolve(conn *miekg.Conn, name string) responseBody {
	defer conn.Close()
	w.check(conn.SetDeadline(time.Now().Add(time.Minute)))
	w.check(conn.WriteMsg(new(miekg.Msg).SetQuestion(name, miekg.TypeA)))
	reply, err := conn.ReadMsgHeader(nil)
	w.check(err)
	return reply
}

// openSession opens a session and closes it.
func (w *world) openSession() responseBody {
	dialer := websocket.Dialer{Subprotocols: []string{wire.SessionJSON}}
	conn, response, err := dialer.Dial("ws://"+w.sessions.Listener.Addr().String()+wire.PathSession, http.Header{"Authorization": {w.authorization}})
	w.check(err)
	response.Body.Close()
	conn.Close()
	return nil
}
