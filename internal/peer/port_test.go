package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/internal/peer/peertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const cluster = "c1"

func identity(node string) Identity {
	return Identity{Node: node, Incarnation: "00000000000000" + node, ClusterID: cluster}
}

// open opens a port on the network, and closes it at the end of the test.
func open(t testing.TB, network Network, id Identity) *Port {
	t.Helper()
	p, err := Open(Config{
		Network:  network,
		Addr:     "127.0.0.1:0",
		Identity: func() Identity { return id },
		Logger:   slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// pair opens two ports on one network in memory.
func pair(t testing.TB) (*peertest.Memory, *Port, *Port) {
	m := peertest.NewMemory()
	return m, open(t, m.Host("h1"), identity("n1")), open(t, m.Host("h2"), identity("n2"))
}

// echo sends every frame back.
func echo(_ Identity, s *Stream) {
	for {
		typ, id, payload, err := s.Read()
		if err != nil || s.Write(typ, id, payload) != nil {
			return
		}
	}
}

func echoCall(_ context.Context, from Identity, body []byte) (any, error) {
	return map[string]any{"from": from.ServerID(), "body": json.RawMessage(body)}, nil
}

// raw opens a connection without a hello, on which the test writes its own bytes.
func raw(t testing.TB, network Network, addr string) net.Conn {
	t.Helper()
	conn, err := network.Dial(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestOpenNamesAnOccupiedPort(t *testing.T) {
	n1 := open(t, TCP{}, identity("n1"))
	_, err := Open(Config{Addr: n1.Addr(), Identity: func() Identity { return identity("n2") }})
	var op *net.OpError
	if !errors.As(err, &op) || op.Addr.String() != n1.Addr() {
		t.Errorf("got %v", err)
	}
}

func TestOpenNeedsAnIdentity(t *testing.T) {
	if _, err := Open(Config{Addr: "127.0.0.1:0"}); err == nil {
		t.Error("opened")
	}
}

// failingListener fails a few times before it accepts connections.
type failingListener struct {
	net.Listener
	failures int
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, errors.New("too many open files")
	}
	return l.Listener.Accept()
}

func TestAcceptSurvivesFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := peertest.NewMemory()
		listener, err := m.Host("h1").Listen(":1")
		if err != nil {
			t.Fatal(err)
		}
		p := newPort(Config{
			Network:  m.Host("h1"),
			Identity: func() Identity { return identity("n1") },
			Logger:   slog.New(slog.DiscardHandler),
		}, &failingListener{listener, 9})
		p.HandleCall("echo", echoCall)
		p.running.Go(p.acceptConns)
		defer p.Close()
		n2 := open(t, m.Host("h2"), identity("n2"))
		start := time.Now()
		if err := n2.Call(t.Context(), "h1:1", "", "echo", 1, nil); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took == 0 || took > 3*time.Second {
			t.Errorf("accepted again after %v", took)
		}
	})
}

func TestCloseTwice(t *testing.T) {
	_, n1, _ := pair(t)
	if err := errors.Join(n1.Close(), n1.Close()); err != nil {
		t.Error(err)
	}
}

// TestAPortCheckIsLoggedForDebugging: a load balancer connects and hangs up.
func TestAPortCheckIsLoggedForDebugging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		network := peertest.NewMemory()
		p, err := Open(Config{
			Network: network.Host("h1"), Addr: "h1:7701", Identity: func() Identity { return identity("n1") },
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"", "GET / HTTP/1.0\r\n\r\n"} {
			conn := raw(t, network.Host("h2"), "h1:7701")
			if text != "" {
				_, _ = conn.Write([]byte(text))
			}
			_ = conn.Close()
		}
		synctest.Wait()
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		if text := log.String(); strings.Count(text, "level=DEBUG") != 2 || strings.Count(text, "\n") != 2 {
			t.Errorf("logged:\n%s", text)
		}
	})
}

func say(t *testing.T, conn net.Conn, word string) {
	t.Helper()
	if _, err := conn.Write([]byte(word)); err != nil {
		t.Fatal(err)
	}
}
