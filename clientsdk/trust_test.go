package clientsdk

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(name string) authority {
	a := authority{key: orPanic(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	a.cert = &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a.cert = orPanic(x509.ParseCertificate(a.sign(a.cert, a.key)))
	return a
}

func (a authority) sign(cert *x509.Certificate, key *ecdsa.PrivateKey) []byte {
	return orPanic(x509.CreateCertificate(rand.Reader, cert, a.cert, key.Public(), a.key))
}

func (a authority) token() string { return wire.NewCredential(wire.PinOf(a.cert)).Text() }

// issue returns a certificate for host that is valid for an hour around now + shift.
func (a authority) issue(host string, shift time.Duration, chain ...[]byte) tls.Certificate {
	key := orPanic(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	leaf := &x509.Certificate{NotBefore: time.Now().Add(shift - time.Hour), NotAfter: time.Now().Add(shift + time.Hour)}
	if ip := net.ParseIP(host); ip != nil {
		leaf.IPAddresses = []net.IP{ip}
	} else {
		leaf.DNSNames = []string{host}
	}
	return tls.Certificate{Certificate: append([][]byte{a.sign(leaf, key)}, chain...), PrivateKey: key}
}

// startServer serves on loopback, with TLS if there is a certificate.
func startServer(t *testing.T, h http.HandlerFunc, certs ...tls.Certificate) *url.URL {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if len(certs) == 0 {
		s.Start()
	} else {
		s.TLS = &tls.Config{Certificates: certs, NextProtos: []string{"h2", "http/1.1"}}
		s.StartTLS()
	}
	t.Cleanup(s.Close)
	return orPanic(url.Parse(s.URL))
}

// tunnelTo is a proxy that connects every request to one server.
func tunnelTo(server *url.URL) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		far := orPanic(net.Dial("tcp", server.Host))
		near, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(far, near); far.Close() }()
		_, _ = io.Copy(near, far)
		near.Close()
	}
}

func openClient(t *testing.T, config Config) *Client {
	t.Helper()
	config.DialTimeout, config.RequestTimeout = time.Minute, time.Minute
	c, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	c.transport.Proxy = http.ProxyURL(nil)
	t.Cleanup(func() { c.Close() })
	return c
}

func TestOnlyAVerifiedNodeGetsTheToken(t *testing.T) {
	const ip = "127.0.0.1"
	own, next, namesake, company := newAuthority("own"), newAuthority("next"), newAuthority("own"), newAuthority("company")
	caFile := newFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: company.cert.Raw})))
	rotating := next.issue(ip, 0, own.sign(next.cert, next.key), own.cert.Raw)
	for name, e := range map[string]struct {
		cert  tls.Certificate
		token string
		want  string
	}{
		"pinned":                   {own.issue(ip, 0, own.cert.Raw), own.token(), ""},
		"old pin in a rotation":    {rotating, own.token(), ""},
		"new pin in a rotation":    {rotating, next.token(), ""},
		"CA file beside the pin":   {company.issue(ip, 0), own.token(), ""},
		"other cluster":            {next.issue(ip, 0, next.cert.Raw), own.token(), "token repin"},
		"no pin":                   {own.issue(ip, 0, own.cert.Raw), "other", "set " + transport.EnvToken},
		"pinned CA has not signed": {namesake.issue(ip, 0, namesake.cert.Raw, own.cert.Raw), own.token(), transport.ErrForeignCA.Error()},
		"other address":            {own.issue("127.0.0.2", 0, own.cert.Raw), own.token(), "--allowed-hosts"},
		"other name by CA file":    {company.issue("n1", 0), own.token(), "--allowed-hosts"},
		"expired":                  {own.issue(ip, -3*time.Hour, own.cert.Raw), own.token(), "check the clock"},
		"not valid yet":            {own.issue(ip, 3*time.Hour, own.cert.Raw), own.token(), "check the clock"},
	} {
		t.Run(name, func(t *testing.T) {
			node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
				if e.want != "" || r.ProtoMajor != 1 || r.Header.Get("Authorization") != "Bearer "+e.token {
					t.Errorf("the node got %s %v", r.Proto, r.Header)
				}
				if r.URL.Path == wire.PathSession {
					orPanic(new(websocket.Upgrader).Upgrade(w, r, nil)).Close()
					return
				}
				w.Write([]byte("{}"))
			}, e.cert)
			for _, proxy := range []*url.URL{nil, startServer(t, tunnelTo(node)), startServer(t, tunnelTo(node), company.issue(ip, 0))} {
				c := openClient(t, Config{Endpoints: []string{node.Host}, Token: e.token, CACert: caFile, Session: true})
				c.transport.Proxy = http.ProxyURL(proxy)
				check := func(_ any, err error) {
					t.Helper()
					if (err == nil) != (e.want == "") || err != nil && (!transport.IsUntrusted(err) || !strings.Contains(err.Error(), e.want)) {
						t.Errorf("proxy %v: got %v, want %q", proxy, err, e.want)
					}
				}
				check(c.readAccess(t.Context()))
				if proxy == nil || proxy.Scheme == "http" { // gorilla/websocket has no HTTPS proxies
					only, _ := c.transport.Endpoints.Current()
					check(only.Dial(t.Context()))
				}
			}
		})
	}
}

func answerEmpty(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("{}")) }

func TestEachEndpointIsVerifiedByItsOwnName(t *testing.T) {
	ca := newAuthority("own")
	node := startServer(t, answerEmpty, ca.issue("n1", 0, ca.cert.Raw))
	c := openClient(t, Config{Endpoints: []string{"n1", "n2"}, Token: ca.token()})
	c.transport.Proxy = http.ProxyURL(startServer(t, tunnelTo(node)))
	c.transport.Endpoints.Position.Store(0)
	if _, err := c.readCluster(t.Context()); err != nil {
		t.Errorf("n1: %v", err)
	}
	c.transport.Endpoints.Position.Store(1)
	_, err := c.readCluster(t.Context())
	if !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("n2: %v", err)
	}
}

func TestTheTokenFileReplacesThePin(t *testing.T) {
	ca := newAuthority("next")
	node := startServer(t, answerEmpty, ca.issue("127.0.0.1", 0, ca.cert.Raw))
	file := newFile(t, newAuthority("old").token())
	c := openClient(t, Config{Endpoints: []string{node.Host}, TokenFile: file})
	if _, err := c.readAccess(t.Context()); !errors.Is(err, transport.ErrForeignCA) {
		t.Errorf("with the old pin: %v", err)
	}
	rewriteFile(t, file, ca.token())
	if _, err := c.readAccess(t.Context()); err != nil {
		t.Errorf("with the new pin: %v", err)
	}
}

func TestHTTPSToAPlainNodeIsExplained(t *testing.T) {
	node := startServer(t, answerEmpty)
	c := openClient(t, Config{Endpoints: []string{node.Host}, Token: pinnedToken(), Retry: Retry{Tries: 1}})
	_, err := c.CreateToken(t.Context(), wire.NewToken{})
	if !errors.Is(err, transport.ErrNotHTTPS) || strings.Contains(err.Error(), "may have been created") {
		t.Error(err)
	}
}

func TestTheTokenFollowsNoRedirectAndIsNotQuoted(t *testing.T) {
	var requests atomic.Int32
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(http.StatusTemporaryRedirect)
		w.Write([]byte(r.Header.Get("Authorization")))
	})
	c := openClient(t, Config{Endpoints: []string{node.String()}, Token: pinnedToken(), Session: true})
	if _, err := c.readAccess(t.Context()); err == nil || !strings.Contains(err.Error(), "Bearer "+transport.HiddenToken) {
		t.Error(err)
	}
	only, _ := c.transport.Endpoints.Current()
	if _, err := only.Dial(t.Context()); err == nil || requests.Load() != 2 {
		t.Errorf("%d requests, %v", requests.Load(), err)
	}
}
