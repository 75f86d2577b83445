//go:build e2e || e2e_docker

package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"
	"testing"
)

// webTransport sends https requests with the CA and the token that trustNode has named for
// their node, so that all helpers work on a secured cluster, too.
type webTransport struct{ plain *http.Transport }

// trustedNodes maps a host:port to its trustedNode.
var trustedNodes sync.Map

type trustedNode struct {
	transport *http.Transport
	token     string // for requests without the key Authorization in their header
}

func (w webTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	value, ok := trustedNodes.Load(req.URL.Host)
	if !ok || req.URL.Scheme != "https" {
		return w.plain.RoundTrip(req)
	}
	node := value.(trustedNode)
	if _, given := req.Header["Authorization"]; !given {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+node.token)
	}
	return node.transport.RoundTrip(req)
}

// trustNode sets the CA and the token for https requests to addr until the test ends.
func trustNode(t *testing.T, addr, caPEM, token string) {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 4_096, TLSClientConfig: trustCA(t, caPEM)}
	trustedNodes.Store(addr, trustedNode{transport, token})
	t.Cleanup(func() {
		trustedNodes.Delete(addr)
		transport.CloseIdleConnections()
	})
}

func trustCA(t *testing.T, caPEM string) *tls.Config {
	t.Helper()
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(caPEM)) {
		t.Fatalf("no certificate in %q", caPEM)
	}
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
}

// bearer returns the header of a request with this token, or with none.
func bearer(token string) http.Header {
	if token == "" {
		return http.Header{"Authorization": nil}
	}
	return http.Header{"Authorization": {"Bearer " + token}}
}
