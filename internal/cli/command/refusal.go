package command

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/secret"
)

// Refusal explains why a node and this program do not accept each other. Doctor makes
// a finding of it.
type Refusal struct {
	Check  string // name of doctor's check
	Found  string // a sentence about the node, without its subject
	Advice string
}

// AdviceNewToken is the advice for a token that is no longer valid.
const AdviceNewToken = "ask an admin for a new one: rollcall token create"

// advicePlainText is the advice for a secured node that was asked in plain text. The usual
// cause is a missing token, since a token makes HTTPS the default.
const advicePlainText = "set ROLLCALL_TOKEN or --token-file (sudo drops the variable) to a token that begins with " + wire.TokenPrefix +
	", and write https:// in --addr or ROLLCALL_ADDR if the address has a scheme; rollcall secret show admin-token prints the first token"

// explainPlainText returns the refusal of a request in plain text.
func explainPlainText() *Refusal {
	advice := advicePlainText
	if token := strings.TrimSpace(os.Getenv(transport.EnvToken)); strings.HasPrefix(token, wire.TokenPrefix) {
		advice = "write https:// in place of http:// in --addr or ROLLCALL_ADDR"
	} else if token != "" {
		advice = "ROLLCALL_TOKEN is set, but not to a token of rollcall, which begins with " + wire.TokenPrefix +
			": replace it with one from rollcall token create, and write https:// in --addr or ROLLCALL_ADDR if the address has a scheme"
	}
	return &Refusal{"tls", "takes only HTTPS", advice}
}

// refusalsByReason are the refusals that nodes send.
var refusalsByReason = map[string]*Refusal{
	wire.ReasonNoToken: {
		"token", "requires a token, and none is set",
		"set ROLLCALL_TOKEN or ROLLCALL_TOKEN_FILE; rollcall secret show admin-token prints the first token, rollcall token create makes others",
	},
	wire.ReasonUnknownToken: {
		"token", "does not know the token",
		"check that ROLLCALL_TOKEN or ROLLCALL_TOKEN_FILE has a whole token of this cluster",
	},
	wire.ReasonExpiredToken: {"token", "says that the token has expired", AdviceNewToken},
	wire.ReasonRevokedToken: {"token", "says that the token was revoked", AdviceNewToken},
}

var refusalWithoutTLS = &Refusal{
	"secret", "speaks plain HTTP, so it runs without the secret",
	"start the node with --secret-file; if the cluster is meant to have no secret, write http:// in --addr or ROLLCALL_ADDR",
}

// ExplainRefusal returns nil unless err is about a token, a certificate or TLS.
func ExplainRefusal(err error) *Refusal {
	if failed, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return explainCertificate(failed)
	}
	if errors.Is(err, transport.ErrNotHTTPS) {
		return refusalWithoutTLS
	}
	if ReasonOf(err) == wire.ReasonPlainText {
		return explainPlainText()
	}
	return refusalsByReason[ReasonOf(err)]
}

func explainCertificate(err *tls.CertificateVerificationError) *Refusal {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired && invalid.Cert != nil {
		minute := func(t time.Time) string { return render.Minute(wire.Time(t.UnixMilli())) }
		return &Refusal{
			"clocks", fmt.Sprintf("has a certificate that is valid from %s to %s, but the clock of this machine says %s",
				minute(invalid.Cert.NotBefore), minute(invalid.Cert.NotAfter), minute(time.Now())),
			"synchronize the clocks of this machine and of the node with NTP; if both are right, renew the node's --tls-cert",
		}
	}
	if name, ok := errors.AsType[x509.HostnameError](err); ok {
		return &Refusal{
			"tls", "has a certificate that does not name " + name.Host,
			"use a name that the certificate has, or add this one to the node's --allowed-hosts or --tls-cert",
		}
	}
	return &Refusal{
		"tls", "has a certificate of a foreign CA, which neither the token nor ROLLCALL_CACERT names",
		"set ROLLCALL_TOKEN to a token of this cluster, or ROLLCALL_CACERT to its CA; after a change of the secret: rollcall token repin; " +
			"if other nodes are accepted, this one has another secret",
	}
}

// ReasonOf returns the reason of the problem in err, or "".
func ReasonOf(err error) string {
	if problem, ok := errors.AsType[*wire.Problem](err); ok {
		return problem.Reason
	}
	return ""
}

// credentialPattern matches a token, a ping key or a secret, also one that is cut off. Its group is the
// part that is not secret.
var credentialPattern = regexp.MustCompile(`\b(` + secret.Prefix + `|(?:` + wire.TokenPrefix + `|` + wire.PingKeyPrefix + `)[a-z0-9]+_)[a-z2-7]{20,}\w*`)

// hideCredentials cuts tokens and secrets out of a message. Errors quote arguments, and
// people give a token where the name of its file belongs.
func hideCredentials(text string) string { return credentialPattern.ReplaceAllString(text, "${1}…") }
