package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// TLSConfig returns the configuration for connections to host. It trusts the pinned CA and the CA file.
func (cr *Credentials) TLSConfig(host string) *tls.Config {
	host, _, _ = strings.Cut(host, "%") // a certificate has no IPv6 zone
	return &tls.Config{
		ServerName: host,
		MinVersion: tls.VersionTLS12,
		// crypto/tls needs the roots before the handshake, but the pinned one arrives in it. So
		// verifyChain makes all checks in its place. It cannot take the host from the state of
		// the connection, which has none for an IP address.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if err := cr.verifyChain(host, state.PeerCertificates); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
			}
			return nil
		},
	}
}

// verifyChain checks the certificates that host has sent, its own first. A CA is public, so
// its presence proves nothing: signatures must lead from it to the first certificate.
func (cr *Credentials) verifyChain(host string, chain []*x509.Certificate) error {
	if host == "" || len(chain) == 0 {
		return errors.New("the host or its certificate is missing")
	}
	cr.refresh(0) // costs far less than the handshake
	pin := cr.token.Load().pin
	options := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	hasPinned := false
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
		if !pin.IsZero() && cert.IsCA && wire.PinOf(cert) == pin {
			options.Roots.AddCert(cert)
			hasPinned = true
		}
	}
	_, pinErr := chain[0].Verify(options)
	if pinErr == nil {
		return nil
	}
	options.Roots = cr.ca.roots()
	_, err := chain[0].Verify(options)
	if err == nil {
		return nil
	}
	if hasPinned {
		err = pinErr
	}
	return cr.explain(err, !pin.IsZero())
}
