package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Plain returns the configuration of a server without loops.
func Plain(c Config) Config {
	c.plain = true
	return c
}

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
