package secret

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"
)

// The errors of Peers.Verify wrap one of these.
var (
	ErrOtherSecret = errors.New("the certificate comes from another secret")
	ErrClock       = errors.New("the clocks differ too much")
	ErrNotPeer     = errors.New("the certificate is not for the peer port")
)

// PeerName is the node that a certificate for the peer port names.
type PeerName struct {
	Node        string
	Incarnation string
	ClusterID   string // empty until the node belongs to a cluster
}

// A peer's name is a URI, rollcall://peer?cluster=…&incarnation=…&node=…. It cannot be a
// DNS name, since the HTTP port signs the DNS names that clients ask for.
const (
	peerScheme = "rollcall"
	peerHost   = "peer"
)

// Peers signs the certificate of one node's peer port, and verifies the certificates of
// other nodes. It is safe for concurrent use.
type Peers struct {
	keys *Keys

	mu          sync.Mutex // guards the last certificate and the name in it
	name        PeerName
	certificate *tls.Certificate
}

// NewPeers returns the Peers of one node.
func (k *Keys) NewPeers() *Peers { return &Peers{keys: k} }

// Certificate returns a certificate for name that is valid at now.
func (p *Peers) Certificate(name PeerName, now time.Time) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if name == p.name && isFresh(p.certificate, now) {
		return p.certificate, nil
	}
	query := url.Values{"node": {name.Node}, "incarnation": {name.Incarnation}, "cluster": {name.ClusterID}}
	certificate, err := p.keys.signLeaf(&x509.Certificate{
		Subject:     pkix.Name{CommonName: "rollcall peer"},
		URIs:        []*url.URL{{Scheme: peerScheme, Host: peerHost, RawQuery: query.Encode()}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, now)
	if err != nil {
		return nil, err
	}
	p.name, p.certificate = name, certificate
	return certificate, nil
}

// Verify checks that one of the secrets has signed the first certificate of chain for
// the peer port, and returns the node that it names. It ignores intermediate CAs.
func (p *Peers) Verify(chain []*x509.Certificate, now time.Time) (PeerName, error) {
	if len(chain) == 0 {
		return PeerName{}, ErrNotPeer
	}
	leaf := chain[0]
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: p.keys.roots, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, // HTTP certificates lack it
	})
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case len(leaf.URIs) != 1 || leaf.URIs[0].Scheme != peerScheme || leaf.URIs[0].Host != peerHost:
		return PeerName{}, ErrNotPeer
	case isInvalid && invalid.Reason == x509.Expired:
		return PeerName{}, fmt.Errorf("%w: the certificate is valid from %s to %s, and was checked at %s", ErrClock,
			leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case err != nil:
		return PeerName{}, fmt.Errorf("%w: its issuer is %.64q, not %v", ErrOtherSecret, leaf.Issuer.CommonName, p.keys)
	}
	query := leaf.URIs[0].Query()
	return PeerName{Node: query.Get("node"), Incarnation: query.Get("incarnation"), ClusterID: query.Get("cluster")}, nil
}
