//go:build deploy && linux

package conformance_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
)

// The operations that scenarios tell apart, named as in a WebSocket session.
const (
	register  = "register"
	heartbeat = "heartbeat"
	leave     = "leave"
	send      = "send"
	watch     = "watch"
)

// exchange is a request and its response, over either transport.
type exchange struct {
	op        string
	node      int
	arrived   time.Duration   // the client sent the request no later than this
	abandoned <-chan struct{} // closed when the client has closed the connection
	response
}

// response has the fields that grants, renewals and problems are recognized by.
type response struct {
	ID         string
	Epoch, Seq uint64
	Duplicate  bool
	Code       string // of a problem
}

// A filter delays a request or a response by blocking. It breaks the connection by returning false.
type filter func(exchange) (pass bool)

// proxy stands between one driver and a cluster, with one port for each node.
type proxy struct {
	cluster               *cluster
	onRequest, onResponse filter
	transport             http.Transport
	urls                  []string

	usedPort atomic.Int64 // of the last operation before the node's fault
	carried  atomic.Int64 // bytes from and to the driver
}

// meter counts the bytes of the connections that it accepts.
type meter struct {
	net.Listener
	bytes *atomic.Int64
}

type meteredConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (m meter) Accept() (net.Conn, error) {
	conn, err := m.Listener.Accept()
	return meteredConn{conn, m.bytes}, err
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func startProxy(t *testing.T, c *cluster, onRequest, onResponse filter) *proxy {
	p := &proxy{cluster: c, onRequest: onRequest, onResponse: onResponse}
	t.Cleanup(p.transport.CloseIdleConnections)
	for port := range nodes {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if websocket.IsWebSocketUpgrade(r) {
				p.serveSession(w, r, port)
			} else {
				p.serveRequest(w, r, port)
			}
		}))
		server.Listener = meter{server.Listener, &p.carried}
		server.Start()
		t.Cleanup(server.Close)
		p.urls = append(p.urls, server.URL)
	}
	return p
}

// route returns the node behind a port. Clients choose a port at random, yet a node's fault has
// to hit each of them. So all ports lead to the victim at first, and the one in use stays with it.
func (p *proxy) route(port int, op string) (node int) {
	if p.cluster.struck.Load() {
		return (p.cluster.victim + port - int(p.usedPort.Load()) + nodes) % nodes
	}
	if op == register || op == heartbeat || op == watch {
		p.usedPort.Store(int64(port))
	}
	return p.cluster.victim
}

func operationOf(r *http.Request) string {
	switch path := r.URL.Path; {
	case path == "/v1/watch":
		return watch
	case r.Method == http.MethodGet:
		return path
	case r.Method == http.MethodDelete:
		return leave
	case strings.HasSuffix(path, "/heartbeat"):
		return heartbeat
	case strings.HasSuffix(path, "/messages"):
		return send
	case strings.HasPrefix(path, "/v1/leases"):
		return register
	default:
		return path
	}
}

func (p *proxy) serveRequest(w http.ResponseWriter, r *http.Request, port int) {
	e := exchange{op: operationOf(r), arrived: now(), abandoned: r.Context().Done()}
	e.node = p.route(port, e.op)
	if _, err := buffer(&r.Body); err != nil || !p.onRequest(e) {
		panic(http.ErrAbortHandler)
	}
	forwarder := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.cluster.Nodes[e.node].HTTP})
	forwarder.Transport, forwarder.ErrorLog = &p.transport, log.New(io.Discard, "", 0)
	forwarder.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	forwarder.ModifyResponse = func(res *http.Response) error {
		if e.op != watch {
			body, err := buffer(&res.Body)
			if err != nil {
				return err
			}
			_ = json.Unmarshal(body, &e.response) // other responses need not fit
		}
		if !p.onResponse(e) {
			return http.ErrAbortHandler
		}
		return nil
	}
	forwarder.ServeHTTP(w, r)
}

// buffer reads a body, and replaces it with a copy.
func buffer(body *io.ReadCloser) ([]byte, error) {
	defer (*body).Close()
	data, err := io.ReadAll(*body)
	*body = io.NopCloser(bytes.NewReader(data))
	return data, err
}

// frame is a message of a session.
type frame struct {
	Op  string
	RID any
	response
}

func (p *proxy) serveSession(w http.ResponseWriter, r *http.Request, port int) {
	node, protocols := p.route(port, ""), []string{wire.SessionJSON}
	dialer := websocket.Dialer{Subprotocols: protocols, HandshakeTimeout: ttl}
	server, res, err := dialer.DialContext(r.Context(), "ws://"+p.cluster.Nodes[node].HTTP+r.RequestURI, nil)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer res.Body.Close()
	defer server.Close()
	client, err := (&websocket.Upgrader{Subprotocols: protocols}).Upgrade(w, r, nil)
	if err != nil {
		return
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var pending sync.Map // exchanges by rid
	go relay(client, server, cancel, func(f frame) bool {
		p.route(port, f.Op)
		e := exchange{op: f.Op, node: node, arrived: now(), abandoned: ctx.Done()}
		pending.Store(f.RID, e)
		return p.onRequest(e)
	})
	go relay(server, client, cancel, func(f frame) bool {
		request, _ := pending.LoadAndDelete(f.RID)
		e, isResponse := request.(exchange)
		e.response = f.response
		return !isResponse || p.onResponse(e)
	})
	<-ctx.Done()
}

// relay copies frames in one direction. As in TCP, a delayed frame delays those behind it.
func relay(from, to *websocket.Conn, done func(), pass func(frame) bool) {
	defer done()
	control := func(kind int) func(string) error {
		return func(data string) error { return to.WriteControl(kind, []byte(data), time.Time{}) }
	}
	from.SetPingHandler(control(websocket.PingMessage))
	from.SetPongHandler(control(websocket.PongMessage))
	for {
		var f frame
		kind, data, err := from.ReadMessage()
		if err != nil || json.Unmarshal(data, &f) != nil || !pass(f) || to.WriteMessage(kind, data) != nil {
			return
		}
	}
}
