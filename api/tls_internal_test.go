package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// SelfSigned returns the configurations of a server with a new certificate, and of a client
// that trusts it.
func SelfSigned(t testing.TB) (server, client *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	client = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	client.RootCAs.AddCert(leaf)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}}}, client
}

// WithFirstToken returns a configuration with a derived admin token, and its Authorization header.
func WithFirstToken(mode AccessMode) (c AccessConfig, authorization string) {
	token := wire.NewCredential(wire.Pin{1})
	token.ID = wire.FirstTokenID
	return AccessConfig{Mode: mode, FirstTokens: [][32]byte{token.Hash()}}, "Bearer " + token.Text()
}

// instantWithReplica is instant with a replica in which tokens are looked up.
type instantWithReplica struct {
	instant
	replica *registry.Replica
}

func (n instantWithReplica) View(f func(*registry.Replica, time.Duration)) { f(n.replica, 0) }
func (instantWithReplica) Status() Status                                  { return Status{Leader: "n1", StalenessKnown: true} }

// securedBeat returns a server that requires tokens, and a heartbeat that it accepts.
func securedBeat() (c Config, asked string) {
	access, authorization := WithFirstToken(AccessRequired)
	return Config{Node: instantWithReplica{replica: registry.NewReplica("n1")}, Access: access},
		strings.Replace(hotBeat, "\r\n", "\r\nAuthorization: "+authorization+"\r\n", 1)
}

func TestLoopChecksTokensWithoutAllocating(t *testing.T) {
	c, asked := securedBeat()
	c.Rates.Renewals = 1e6
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	_, here := net.Pipe()
	defer here.Close()
	l := s.newHotLoop(&conn{Conn: discard{here}, server: s, socket: new(socket)})
	each := testing.AllocsPerRun(1000, func() {
		l.held = copy(l.in[:], asked)
		if l.asked.read(l.in[:l.held], s.limits.MaxBody) != hot || l.answerRequest() != hot {
			t.Fatal("not answered")
		}
	})
	if each > 0 {
		t.Errorf("%v allocations for a heartbeat", each)
	}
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
