// Package credentials resolves the endpoints, the token and the trusted authorities of a
// clientsdk.Config, for commands and tools that open their own connections to the nodes.
package credentials

import (
	"crypto/tls"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Credentials are safe for concurrent use, and hold nothing that must be closed.
type Credentials struct{ source *transport.Credentials }

// Of reads and checks the token, the CA certificates and the endpoints, as clientsdk.New does.
func Of(config clientsdk.Config) (*Credentials, error) {
	source, err := transport.LoadCredentials(transport.CredentialsConfig{
		Endpoints: config.Endpoints,
		Token:     config.Token,
		TokenFile: config.TokenFile,
		CAFile:    config.CACert,
		Log:       config.Logger,
	})
	if err != nil {
		return nil, err
	}
	return &Credentials{source}, nil
}

// Endpoints returns the base URLs of the nodes, each with its scheme. The token may be sent
// to these.
func (cr *Credentials) Endpoints() []string {
	list := make([]string, len(cr.source.Endpoints))
	for i, endpoint := range cr.source.Endpoints {
		list[i] = endpoint.String()
	}
	return list
}

// Token returns the current token, or "" if there is none.
func (cr *Credentials) Token() string { return cr.source.Current().Text }

// TLSConfig returns the configuration for connections to host, a name or an IP address
// without a port. The certificate must name that host, and be signed by the CA that the
// current token pins, or by one of Config.CACert or else of the system.
func (cr *Credentials) TLSConfig(host string) *tls.Config { return cr.source.TLSConfig(host) }
