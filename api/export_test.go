package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/session"
	"github.com/rollcall/rollcall/api/wire"
)

// Plain returns the configuration of a server without loops.
func Plain(c Config) Config {
	c.plain = true
	return c
}

// BytesInFlight returns what all budgets of the server hold.
func (s *Server) BytesInFlight() int {
	b := s.service.Budgets
	return b.Lists.Bytes() + b.Replies.Bytes() + b.Frames.Bytes() + b.Streams.Bytes()
}

// Budgets returns the budgets of the server.
func (s *Server) Budgets() budget.Set { return s.service.Budgets }

// SessionOps are the operations of a session.
var SessionOps = session.Ops

// ListedConns returns the size of the server's table of connections.
func (s *Server) ListedConns() int { return s.conns.Len() }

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

// PathHints returns the hint for each guess of the table of near misses.
func PathHints() map[string]string {
	hints := map[string]string{}
	for _, row := range pathHints {
		for _, guess := range row.guesses {
			hints[guess] = row.hint
		}
	}
	return hints
}

// ConsulPaths are the guesses that are sent to the port of the Consul API.
var ConsulPaths = consulPaths
