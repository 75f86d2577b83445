package clientsdk

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"

	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// Credentials are the token of a [Config] and the authorities that it trusts, for programs
// that open their own connections to the nodes. They are safe for concurrent use, and hold
// nothing that must be closed.
type Credentials struct{ source transport.Credentials }

// Credentials reads and checks the token, the CA certificates and the endpoints, as [New]
// does.
func (c Config) Credentials() (*Credentials, error) { return c.credentials(c.CACert) }

// credentials is Credentials with the CA file at caPath, or with none if that is "".
func (c Config) credentials(caPath string) (*Credentials, error) {
	switch {
	case c.Ticket != nil && (c.Token != "" || c.TokenFile != ""):
		return nil, errors.New("both a ticket and a token are given: with Config.Ticket, leave Token and TokenFile empty")
	case c.Token != "" && c.TokenFile != "":
		return nil, errors.New("both a token and a token file are given: set only one of " + EnvToken + " and " + EnvTokenFile)
	}

	cr := new(Credentials)
	err := cr.source.Load(transport.CredentialsConfig{
		Token: c.Token, TokenFile: c.TokenFile, CAFile: caPath,
		Endpoints: c.endpoints, Explain: explainCertificate, Log: c.withDefaults().Logger,
	})
	if err != nil {
		return nil, err
	}
	return cr, nil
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

// Format prints the configuration without its token.
func (c Config) Format(f fmt.State, verb rune) {
	type fields Config // has no methods
	if c.Token != "" {
		c.Token = transport.HiddenToken
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), fields(c))
}

// LogValue logs the configuration without its token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }
