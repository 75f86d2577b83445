package clientsdk

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Reasons why there is no TLS connection to an endpoint. errors.Is finds them in the error
// of a call.
var (
	ErrForeignCA       = errors.New("the certificate of the node is signed by a foreign CA")
	ErrCertificateTime = errors.New("the certificate of the node is not valid at this time")
	ErrNotHTTPS        = errors.New("the node does not speak HTTPS")
)

// TLSConfig returns the configuration for connections to host, a name or an IP address
// without a port. The certificate must name that host, and be signed by the CA that the
// current token pins, or by one of Config.CACert or else of the system.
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
	return explainCertificate(err, !pin.IsZero())
}

// explainCertificate adds to the error of a verification what the user can do about it.
func explainCertificate(err error, pinned bool) error {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case isInvalid && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: check the clock of this machine, which shows %s, and the node's clock, or renew the node's --tls-cert (%w)",
			ErrCertificateTime, time.Now().UTC().Format(time.RFC3339), err)
	case isInvalid:
		return err
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("%w: use one of the certificate's names, or add this one to the node's --allowed-hosts or --tls-cert", err)
	case pinned:
		return fmt.Errorf("%w: the token belongs to another cluster, or the secret was replaced and the token needs rollcall token repin; for a certificate of your own CA set %s (%w)",
			ErrForeignCA, EnvCACert, err)
	}
	return fmt.Errorf("%w: set %s to a token of this cluster, or %s to a file with its CA (%w)", ErrForeignCA, EnvToken, EnvCACert, err)
}

// explainNotHTTPS says what to do if err means that a TLS handshake was answered in plain
// HTTP. It returns other errors as they are.
func explainNotHTTPS(err error) error {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	if ok && string(record.RecordHeader[:]) == "HTTP/" || errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: start it with --secret-file, or use http:// and no token (%w)", ErrNotHTTPS, http.ErrSchemeMismatch)
	}
	return err
}
