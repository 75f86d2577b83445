package clientsdk

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// Reasons why there is no TLS connection to an endpoint. errors.Is finds them in the error
// of a call.
var (
	ErrForeignCA       = errors.New("the certificate of the node is signed by a foreign CA")
	ErrCertificateTime = errors.New("the certificate of the node is not valid at this time")
	ErrNotHTTPS        = transport.ErrNotHTTPS
)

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
