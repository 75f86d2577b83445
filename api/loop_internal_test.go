package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
)

const hotBeat = "POST /v1/leases/web-000001/heartbeat HTTP/1.1\r\nHost: 127.0.0.1:7700\r\nContent-Type: application/json\r\nContent-Length: 32\r\n\r\n" + `{"epoch":1700000000000,"seq":17}`

const hotGrant = "PUT /v1/leases/web-000001 HTTP/1.1\r\nHost: 127.0.0.1:7700\r\nContent-Type: application/json\r\nContent-Length: 104\r\n\r\n" + someRegistration

const someRegistration = `{"service":"web","address":"10.0.0.5","port":8080,"tags":["v2","eu"],"meta":{"zone":"a"},"ttl_ms":10000}`

// panicking is a node that fails in an unforeseen way.
type panicking struct{ *backendtest.Node }

func (panicking) Renew(Renewal, func(RenewalResult)) { panic("on purpose") }

// TestPanicInALoop: it is logged, answered, and ends that connection alone.
func TestPanicInALoop(t *testing.T) {
	var log bytes.Buffer
	addr := serveTCP(t, Config{Node: panicking{backendtest.New(0)}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for range 2 {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, hotBeat+hotBeat); err != nil {
			t.Fatal(err)
		}
		said, err := io.ReadAll(c)
		if err != nil && !errors.Is(err, net.ErrClosed) && !strings.Contains(err.Error(), "reset") {
			t.Fatal(err)
		}
		if !bytes.HasPrefix(said, []byte("HTTP/1.1 500 ")) || !bytes.Contains(said, []byte("\r\nConnection: close\r\n")) || bytes.Contains(said, []byte("on purpose")) {
			t.Errorf("the answer: %s", said)
		}
	}
	if strings.Count(log.String(), "panic: on purpose") != 2 {
		t.Errorf("the log: %s", log.String())
	}
}

func serveTCP(t testing.TB, c Config) (addr string) {
	t.Helper()
	return serveTCPWith(t, c, ListenerConfig{})
}

func serveTCPWith(t testing.TB, c Config, port ListenerConfig) (addr string) {
	t.Helper()
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h, ended := s.HTTPServer(), make(chan error, 1)
	go func() { ended <- h.Serve(s.Listener(l, port)) }()
	t.Cleanup(func() {
		if err := errors.Join(s.Close(context.Background()), h.Close()); err != nil {
			t.Error(err)
		}
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// exchangeTCP measures a request over loopback, the client's two calls of the
// system counted in. Its answer ends with the first brace that closes.
func exchangeTCP(b *testing.B, c Config, asked string) {
	b.Helper()
	conn, err := net.Dial("tcp", serveTCP(b, c))
	if err != nil {
		b.Fatal(err)
	}
	exchangeOn(b, conn, asked)
}

// exchangeOn measures a request on a connection, which it closes.
func exchangeOn(b *testing.B, conn net.Conn, asked string) {
	b.Helper()
	defer conn.Close()
	in, request := bufio.NewReader(conn), []byte(asked)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := conn.Write(request); err != nil {
			b.Fatal(err)
		}
		if _, err := in.ReadSlice('}'); err != nil {
			b.Fatal(err)
		}
		if _, err := in.Discard(in.Buffered()); err != nil {
			b.Fatal(err)
		}
	}
}

// securedBeat returns a server that requires tokens, and a heartbeat that it accepts.
func securedBeat() (c Config, asked string) {
	access, authorization := WithFirstToken(AccessRequired)
	return Config{Node: backendtest.New(0), Access: access},
		strings.Replace(hotBeat, "\r\n", "\r\nAuthorization: "+authorization+"\r\n", 1)
}

func BenchmarkHeartbeatOverTCP(b *testing.B) {
	exchangeTCP(b, Config{Node: backendtest.New(0)}, hotBeat)
}

// BenchmarkHeartbeatSecured is BenchmarkHeartbeatOverTCP with TLS and a token.
func BenchmarkHeartbeatSecured(b *testing.B) {
	c, asked := securedBeat()
	own, trust := SelfSigned(b)
	conn, err := tls.Dial("tcp", serveTCPWith(b, c, ListenerConfig{TLS: own}), trust)
	if err != nil {
		b.Fatal(err)
	}
	exchangeOn(b, conn, asked)
}

func BenchmarkHeartbeatByPackageHTTP(b *testing.B) {
	exchangeTCP(b, Config{Node: backendtest.New(0), plain: true}, hotBeat)
}

func BenchmarkRegistrationOverTCP(b *testing.B) {
	exchangeTCP(b, Config{Node: backendtest.New(0)}, hotGrant)
}

func BenchmarkRegistrationByPackageHTTP(b *testing.B) {
	exchangeTCP(b, Config{Node: backendtest.New(0), plain: true}, hotGrant)
}
