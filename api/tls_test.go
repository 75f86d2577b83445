package api_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// httpsPort is a server with TLS, on loopback or on pipes.
type httpsPort struct {
	t     *testing.T
	node  *node
	api   *api.Server
	http  *http.Server
	inner net.Listener
	trust *tls.Config

	mu     sync.Mutex // guards log and dialed
	log    strings.Builder
	dialed []net.Conn
}

func listenOnPipes() net.Listener { return &pipes{make(chan net.Conn), make(chan struct{})} }

func listenOnLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func serveHTTPS(t *testing.T, inner net.Listener, c api.Config, allowPlain bool) *httpsPort {
	t.Helper()
	own, trust := api.SelfSigned(t)
	p := &httpsPort{t: t, node: newNode(), inner: inner, trust: trust}
	p.node.run(t)
	c.Node, c.Logger = p.node, slog.New(slog.NewTextHandler(p, nil))
	var err error
	if p.api, err = api.New(c); err != nil {
		t.Fatal(err)
	}
	p.http = p.api.HTTPServer()
	ended := make(chan error, 1)
	go func() {
		ended <- p.http.Serve(p.api.Listener(inner, api.ListenerConfig{TLS: own, AllowPlain: allowPlain}))
	}()
	t.Cleanup(func() {
		p.mu.Lock()
		for _, conn := range p.dialed {
			conn.Close()
		}
		p.mu.Unlock()
		p.shutDown()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	return p
}

// shutDown stops the server as a node does.
func (p *httpsPort) shutDown() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := errors.Join(p.api.Close(ctx), p.http.Shutdown(ctx)); err != nil {
		p.t.Error(err)
	}
}

// Write takes the server's log.
func (p *httpsPort) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(b)
}

func (p *httpsPort) countLogged(text string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Count(p.log.String(), text)
}

func (p *httpsPort) dialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	dial := new(net.Dialer).DialContext
	if own, ok := p.inner.(interface {
		dial(context.Context, string, string) (net.Conn, error)
	}); ok {
		dial = own.dial
	}
	conn, err := dial(ctx, "tcp", p.inner.Addr().String())
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dialed = append(p.dialed, conn)
	}
	return conn, err
}

func (p *httpsPort) dialPlain() net.Conn {
	p.t.Helper()
	conn, err := p.dialContext(p.t.Context(), "", "")
	if err != nil {
		p.t.Fatal(err)
	}
	return conn
}

func (p *httpsPort) dialTLS(protocols ...string) net.Conn {
	p.t.Helper()
	config := p.trust.Clone()
	config.NextProtos = protocols
	conn := tls.Client(p.dialPlain(), config)
	if err := conn.Handshake(); err != nil {
		p.t.Fatal(err)
	}
	return conn
}

func (p *httpsPort) newClient(transport http.RoundTripper) *client {
	return &client{t: p.t, base: "https://" + p.inner.Addr().String(), http: &http.Client{Transport: transport}}
}

// clientOn returns a client that speaks HTTP/1.1 on one connection.
func (p *httpsPort) clientOn(conn net.Conn) *client {
	return p.newClient(&soleConn{conn, bufio.NewReader(conn)})
}

// http2Client returns a client that speaks only HTTP/2, and buffers little of an answer.
func (p *httpsPort) http2Client() *client {
	var only http.Protocols
	only.SetHTTP2(true)
	return p.newClient(&http.Transport{
		DialContext: p.dialContext, TLSClientConfig: p.trust.Clone(), Protocols: &only,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10},
	})
}

func sendText(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
}

func TestConnectionsWithTLSMove(t *testing.T) {
	p := serveHTTPS(t, listenOnLoopback(t), api.Config{}, true)
	for id, dial := range map[string]func() net.Conn{
		"alpn": func() net.Conn { return p.dialTLS("http/1.1") }, "no-alpn": func() net.Conn { return p.dialTLS() }, "plain": p.dialPlain,
	} {
		conn := dial()
		c := p.clientOn(conn)
		g := c.register(id, "{}")
		c.beat(id, g.Epoch, 1).is(200)
		c.do("GET", "/v1/alive", "").is(200)
		c.beat(id, g.Epoch, 2).is(200) // package http answers it, and gives the connection back
		c.beat(id, g.Epoch, 3).is(200)
		if got := p.node.beats.Swap(0); got != 2 {
			t.Errorf("%s: loops answered %d heartbeats, want 2", id, got)
		}
		sendText(t, conn, "nonsense\r\n\r\n")
		if said, _ := io.ReadAll(conn); !strings.Contains(string(said), string(wire.CodeInvalidRequest)) {
			t.Errorf("%s: the answer to nonsense: %s", id, said)
		}
	}
}

func TestPlainTextIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		for range 5 {
			problem := p.clientOn(p.dialPlain()).do("PUT", "/v1/leases/a", "{}").refuses(wire.CodeInvalidRequest)
			if problem.Reason != wire.ReasonPlainText || !strings.Contains(problem.Detail, "https://") {
				t.Errorf("the problem: %+v", problem)
			}
		}
		p.clientOn(p.dialTLS()).do("GET", "/v1/leases/a", "").is(404)
		if n := p.countLogged("plain text"); n != 1 {
			t.Errorf("logged %d times, want once", n)
		}
	})
}

func TestRefusedCertificateIsLogged(t *testing.T) {
	p := serveHTTPS(t, listenOnLoopback(t), api.Config{}, false)
	_, foreign := api.SelfSigned(t)
	raw := p.dialPlain()
	if err := tls.Client(raw, foreign).Handshake(); err == nil {
		t.Fatal("the client trusts a foreign certificate")
	}
	_, _ = io.Copy(io.Discard, raw) // the server logs before it closes
	if p.countLogged("a client refused the TLS handshake") != 1 {
		t.Error("the refusal is not in the log")
	}
}

func TestHandshakesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		for _, c := range []struct {
			sent     string
			shutDown bool
			want     time.Duration
		}{{"", false, 5 * time.Second}, {"\x16\x03", false, 10 * time.Second}, {"\x16\x03", true, 0}} {
			conn, start := p.dialPlain(), time.Now()
			sendText(t, conn, c.sent)
			if c.shutDown {
				p.shutDown()
			}
			if _, _ = io.Copy(io.Discard, conn); time.Since(start) != c.want {
				t.Errorf("%+v: closed after %v", c, time.Since(start))
			}
		}
	})
}

// TestWaitsOverHTTP2: a stream, a long poll and an upload outlast the timeouts of short
// requests, and shutting down ends a stream in good order.
func TestWaitsOverHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		c := p.http2Client()
		after := fmt.Sprintf("?after=%d", c.register("a", "{}").Revision)
		start := time.Now()
		if r := c.do("GET", wire.PathWatch+after+"&wait_ms=200000", "").is(200); r.ProtoMajor != 2 || time.Since(start) < 200*time.Second {
			t.Errorf("a long poll over %s ended after %v", r.Proto, time.Since(start))
		}

		body, upload := io.Pipe()
		go func() {
			defer upload.Close()
			for range 4 {
				time.Sleep(20 * time.Second)
				_, _ = io.WriteString(upload, "r") // the node's copy is checked below
			}
		}()
		resp, err := c.http.Post(c.base+wire.PathRestore, wire.TypeBackup, body)
		if err != nil || resp.StatusCode != 200 || p.node.restored != "rrrr" {
			t.Fatalf("a slow restore: %v, %v", resp, err)
		}
		resp.Body.Close()

		f := c.watch(after)
		for range 12 {
			f.bookmark()
		}
		g := c.register("b", "{}")
		if e, _ := f.next(); e.id != fmt.Sprint(g.Revision) {
			t.Errorf("the event: %+v", e)
		}
		if err := p.api.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := io.ReadAll(f.in); err != nil {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestBackupAndShutdownOverHTTP2(t *testing.T) {
	p := serveHTTPS(t, listenOnLoopback(t), api.Config{}, false)
	p.node.backup, p.node.restoring = strings.Repeat("b", 3<<20), make(chan struct{})
	c := p.http2Client()
	backup := c.do("GET", wire.PathSnapshot, "").is(200).body
	var stopping sync.WaitGroup
	stopping.Go(func() {
		<-p.node.restoring
		p.shutDown()
	})
	c.send("POST", wire.PathRestore, backup, header("Content-Type", wire.TypeBackup)).is(200)
	if stopping.Wait(); p.node.restored != p.node.backup {
		t.Errorf("%d of %d bytes came back", len(p.node.restored), len(p.node.backup))
	}
}

func TestStreamsOfHTTP2AreBounded(t *testing.T) {
	p := serveHTTPS(t, listenOnLoopback(t), api.Config{}, false)
	c := p.http2Client()
	for _, step := range []struct{ watches, conns int }{{250, 1}, {1, 2}} {
		for range step.watches {
			c.watch("?after=0")
		}
		if len(p.dialed) != step.conns {
			t.Fatalf("%+v: %d connections", step, len(p.dialed))
		}
	}
}

// TestClientsThatDoNotReadDelayNoClose: the last record of TLS cannot be sent to them.
func TestClientsThatDoNotReadDelayNoClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		p.http2Client().watch("?after=0")
		for i := range 100 { // their events fill the window of the watch
			p.clientOn(p.dialTLS()).register(fmt.Sprint("a", i), `{"meta":{"k":"`+strings.Repeat("v", 200)+`"}}`)
		}
		synctest.Wait()
		start := time.Now()
		if err := p.api.Close(t.Context()); err != nil || time.Since(start) != time.Second {
			t.Errorf("closed after %v, want the second that a last write gets: %v", time.Since(start), err)
		}
	})
}

func TestSessionAndStreamOverTLS(t *testing.T) {
	p := serveHTTPS(t, listenOnLoopback(t), api.Config{}, false)
	f := p.clientOn(p.dialTLS()).watch("?after=0")
	dialer := websocket.Dialer{NetDialContext: p.dialContext, TLSClientConfig: p.trust, Subprotocols: []string{wire.SessionJSON}}
	ws, _, err := dialer.Dial("wss://"+p.inner.Addr().String()+wire.PathSession, nil)
	if err != nil {
		t.Fatal(err)
	}
	session := &testSession{t: t, ws: ws}
	session.send(object{"op": "register", "rid": 1, "id": "a"})
	if answer := session.nextFrame(); answer["op"] != "ok" {
		t.Fatalf("the answer: %v", answer)
	}
	if e, _ := f.next(); !strings.Contains(e.data, `"id":"a"`) {
		t.Errorf("the event: %+v", e)
	}
	var stopping sync.WaitGroup
	stopping.Go(p.shutDown)
	for err == nil { // the node announces that it goes
		_, _, err = ws.ReadMessage()
	}
	ws.Close()
	if stopping.Wait(); !websocket.IsCloseError(err, websocket.CloseGoingAway) {
		t.Errorf("the session ended with %v", err)
	}
}
