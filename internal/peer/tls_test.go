package peer

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/peer/peertest"
	"github.com/rollcall/rollcall/internal/secret"
)

func keysOf(t *testing.T, secrets ...string) *secret.Keys {
	t.Helper()
	keys, err := secret.Parse([]byte(strings.Join(secrets, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// loggedPort is a port that echoes calls and streams, and keeps its warnings.
type loggedPort struct {
	*Port
	logMu sync.Mutex
	text  strings.Builder
}

func (p *loggedPort) Write(b []byte) (int, error) {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	return p.text.Write(b)
}

// expectWarning checks that the log is one line with part, or empty if part is.
func (p *loggedPort) expectWarning(t *testing.T, part string) {
	t.Helper()
	synctest.Wait()
	p.logMu.Lock()
	defer p.logMu.Unlock()
	if text := p.text.String(); !strings.Contains(text, part) || strings.Count(text, "\n") != min(len(part), 1) {
		t.Errorf("want %q in the log of %s:\n%s", part, p.identity().Node, text)
	}
}

func openLogged(t *testing.T, network Network, node string, c Config) *loggedPort {
	t.Helper()
	p := new(loggedPort)
	c.Network, c.Addr, c.Logger = network, "127.0.0.1:0", slog.New(slog.NewTextHandler(p, nil))
	if c.Identity == nil {
		c.Identity = func() Identity { return identity(node) }
	}
	var err error
	if p.Port, err = Open(c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	p.HandleCall("echo", echoCall)
	p.HandleStream(echo)
	return p
}

// The steps lead from no secret to one, and on to another.
func TestNeighbouringStepsWorkTogether(t *testing.T) {
	a, b := secret.New(), secret.New()
	steps := []Config{
		{},
		{Keys: keysOf(t, a), Mode: secret.Permit},
		{Keys: keysOf(t, a), Mode: secret.Prefer},
		{Keys: keysOf(t, a)},
		{Keys: keysOf(t, a, b)},
		{Keys: keysOf(t, b, a)},
		{Keys: keysOf(t, b)},
	}
	for i := range steps {
		for j := max(i-1, 0); j < min(i+2, len(steps)); j++ {
			synctest.Test(t, func(t *testing.T) {
				m := peertest.NewMemory()
				n1, n2 := openLogged(t, m.Host("h1"), "n1", steps[i]), openLogged(t, m.Host("h2"), "n2", steps[j])
				transport(t, n2.Port)
				s, err := n1.DialStream(t.Context(), n2.Addr(), "")
				err = errors.Join(err, n1.Call(t.Context(), n2.Addr(), "", "echo", 1, nil), appendEntries(transport(t, n1.Port), n2.Port, identity("n2")))
				if err != nil {
					t.Fatalf("step %d to %d: %v", i, j, err)
				}
				defer s.Close()
				if _, encrypted := s.conn.(*secureConn); encrypted != (i >= 2) {
					t.Errorf("step %d to %d: encrypted is %v", i, j, encrypted)
				}
				time.Sleep(2 * helloTimeout)
				sent := bytes.Repeat([]byte("frame"), 60_000)
				if err := s.Write(1, 1, sent); err != nil {
					t.Fatal(err)
				}
				if _, _, got, err := s.Read(); err != nil || !bytes.Equal(got, sent) {
					t.Errorf("step %d to %d: %d bytes, %v", i, j, len(got), err)
				}
				n1.expectWarning(t, "")
				n2.expectWarning(t, "")
			})
		}
	}
}

func TestBothSidesLogWhyTheyRefuse(t *testing.T) {
	a, b := secret.New(), secret.New()
	keys := keysOf(t, a)
	wrongBy := func(days int) Config {
		return Config{Keys: keys, wallClock: func() time.Time { return time.Now().AddDate(0, 0, days) }}
	}
	foreign := func() Identity { return Identity{Node: "n2", Incarnation: "x", ClusterID: "c2"} }
	for name, test := range map[string]struct {
		other            Config
		ownLog, otherLog string
	}{
		"another secret":  {Config{Keys: keysOf(t, b)}, "has another secret", "has another secret"},
		"skipped step":    {Config{Keys: keysOf(t, b, a)}, "has another secret", "has another secret"},
		"no secret":       {Config{}, "a peer has no secret", "this node has no secret"},
		"permit":          {Config{Keys: keys, Mode: secret.Permit}, "is in --secret-mode permit", "this node is in --secret-mode permit"},
		"another cluster": {Config{Keys: keys, Identity: foreign}, "another cluster", "another cluster"},
		"clock behind":    {wrongBy(-2), "set the clocks", "set the clocks"},
		"clock far ahead": {wrongBy(400), "set the clocks", "set the clocks"},
	} {
		for _, direction := range []string{"in", "out"} {
			if name == "permit" && direction == "out" {
				continue // permit accepts TLS
			}
			t.Run(name+"/"+direction, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := peertest.NewMemory()
					own, other := openLogged(t, m.Host("h1"), "n1", Config{Keys: keys}), openLogged(t, m.Host("h2"), "n2", test.other)
					from, to := own, other
					if direction == "in" {
						from, to = other, own
					}
					for range 3 {
						if from.Call(t.Context(), to.Addr(), "", "echo", 1, nil) == nil {
							t.Error("the call was answered")
						}
					}
					own.expectWarning(t, test.ownLog)
					other.expectWarning(t, test.otherLog)
					if left := own.conns.count() + other.conns.count(); left != 0 {
						t.Errorf("%d connections are left", left)
					}
				})
			})
		}
	}
}

// `rollcall cluster recover` has no secret, and learns from the refusal that a voter lives.
func TestARefusalOfPlainTextNamesTheNode(t *testing.T) {
	n1, n2 := open(t, TCP{}, identity("n1")), openLogged(t, TCP{}, "n2", Config{Keys: keysOf(t, secret.New())})
	err := n1.Call(t.Context(), n2.Addr(), "", "echo", 1, nil)
	if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.By != identity("n2") || !strings.Contains(refused.Reason, "--secret-file") {
		t.Errorf("got %v", err)
	}
	if _, said := n2.KnownRules(identity("n1").ServerID()); said {
		t.Error("the hello was decoded")
	}
}

func TestTheCertificateFollowsTheClusterID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, keys := peertest.NewMemory(), keysOf(t, secret.New())
		var id atomic.Pointer[Identity]
		id.Store(&Identity{Node: "n2", Incarnation: identity("n2").Incarnation})
		n1 := openLogged(t, m.Host("h1"), "n1", Config{Keys: keys})
		n2 := openLogged(t, m.Host("h2"), "n2", Config{Keys: keys, Identity: func() Identity { return *id.Load() }})
		for _, joined := range []bool{false, true} {
			for from, to := range map[*loggedPort]*loggedPort{n1: n2, n2: n1} {
				if err := from.Call(t.Context(), to.Addr(), "", "echo", 1, nil); err != nil {
					t.Error(err)
				}
				if _, err := from.DialStream(t.Context(), to.Addr(), ""); (err == nil) != joined {
					t.Errorf("joined %v: %v", joined, err)
				}
				to.expectWarning(t, "")
			}
			id.Store(new(identity("n2")))
		}
	})
}

// serveOnce passes the first connection at h3:1 to serve.
func serveOnce(t *testing.T, m *peertest.Memory, serve func(net.Conn)) {
	t.Helper()
	listener, err := m.Host("h3").Listen(":1")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer listener.Close()
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			serve(conn)
		}
	}()
}

// The other side is a mock that claims to be n3 and checks nothing.
func TestOnlyTheCertificateOfTheHelloIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys, n3 := keysOf(t, secret.New()), secret.PeerName(identity("n3"))
		with := func(c *tls.Certificate, err error) *tls.Config {
			if err != nil {
				t.Fatal(err)
			}
			return &tls.Config{Certificates: []tls.Certificate{*c}}
		}
		signed := func(k *secret.Keys, name secret.PeerName) *tls.Config {
			return with(k.NewPeers().Certificate(name, time.Now()))
		}
		configs := map[string]*tls.Config{
			"right":           signed(keys, n3),
			"TLS 1.2":         signed(keys, n3),
			"another key":     signed(keys, n3),
			"another secret":  signed(keysOf(t, secret.New()), n3),
			"another node":    signed(keys, secret.PeerName(identity("n4"))),
			"another cluster": signed(keys, secret.PeerName{Node: n3.Node, Incarnation: n3.Incarnation, ClusterID: "c2"}),
			"HTTP":            with(keys.HTTPConfig(nil).GetCertificate(&tls.ClientHelloInfo{ServerName: "n3"})),
			"none":            {},
		}
		configs["TLS 1.2"].MaxVersion = tls.VersionTLS12
		configs["another key"].Certificates[0].PrivateKey = configs["right"].Certificates[0].PrivateKey
		for name, config := range configs {
			config.InsecureSkipVerify = true
			m := peertest.NewMemory()
			n1 := openLogged(t, m.Host("h1"), "n1", Config{Keys: keys})
			a, err := exchangeHello(tls.Client(raw(t, m.Host("h3"), n1.Addr()), config), hello{kindStream, helloBody{From: identity("n3")}})
			if a.accepted != (name == "right") {
				t.Errorf("%s, as dialler: %+v, %v", name, a, err)
			}
			serveOnce(t, m, func(conn net.Conn) {
				conn = tls.Server(conn, config)
				encoded, _ := answer{true, answerBody{From: identity("n3")}}.append(nil)
				_, _ = conn.Write(encoded)
				_, _ = io.Copy(io.Discard, conn)
			})
			if _, err := n1.DialStream(t.Context(), "h3:1", ""); (err == nil) != (name == "right") {
				t.Errorf("%s, as acceptor: %v", name, err)
			}
			if _, said := n1.KnownRules(identity("n3").ServerID()); said != (name == "right") {
				t.Errorf("%s: rules were noted: %v", name, said)
			}
		}
	})
}

func TestAVersionWithoutTLSIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := peertest.NewMemory()
		n1 := openLogged(t, m.Host("h1"), "n1", Config{Keys: keysOf(t, secret.New()), Mode: secret.Prefer})
		serveOnce(t, m, func(conn net.Conn) { _, _ = readHello(conn) })
		if n1.Call(t.Context(), "h3:1", "", "echo", 1, nil) == nil {
			t.Error("the call was answered")
		}
		n1.expectWarning(t, "upgrade it")
	})
}

func TestClosingTLSDoesNotWaitForThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, c := peertest.NewMemory(), Config{Keys: keysOf(t, secret.New())}
		n1, n2 := openLogged(t, m.Host("h1"), "n1", c), openLogged(t, m.Host("h2"), "n2", c)
		conn, _, err := n1.dial(t.Context(), kindStream, n2.Addr(), "")
		if err != nil {
			t.Fatal(err)
		}
		m.Cut("h1", "h2")
		conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := conn.Write(make([]byte, 2*peertest.BufferSize)); err == nil {
			t.Fatal("the connection's buffer is not full")
		}
		start := time.Now()
		conn.Close()
		if took := time.Since(start); took != 0 || n1.conns.count() != 0 {
			t.Errorf("Close took %v and left %d connections", took, n1.conns.count())
		}
	})
}
