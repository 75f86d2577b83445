package probe

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

func TestOnlyTheChainInUseExpires(t *testing.T) {
	issued := func(subject, issuer string, until int64) *x509.Certificate {
		return &x509.Certificate{RawSubject: []byte(subject), RawIssuer: []byte(issuer), NotAfter: time.Unix(until, 0)}
	}
	leaf, issuer, old, stray := issued("web", "ca", 9), issued("ca", "root", 5), issued("ca", "old root", 2), issued("other", "root", 1)
	for name, state := range map[string]tls.ConnectionState{
		"verified":   {PeerCertificates: []*x509.Certificate{leaf, old}, VerifiedChains: [][]*x509.Certificate{{leaf, old}, {leaf, issuer}}},
		"unverified": {PeerCertificates: []*x509.Certificate{leaf, stray, issuer}},
	} {
		if got := expiryOf(state); !got.Equal(issuer.NotAfter) {
			t.Errorf("%s: the chain expires at %d, want 5", name, got.Unix())
		}
	}
}

func TestAWarningNeedsTLS(t *testing.T) {
	for p, valid := range map[*catalog.Probe]bool{
		{HTTP: "https://web", TLSWarnDays: 14}:            true,
		{TCP: "web:443", TCPUseTLS: true, TLSWarnDays: 1}: true,
		{HTTP: "https://web", TLSWarnDays: -1}:            false,
		{TCP: "web:443", TLSWarnDays: 1}:                  false,
		{Args: []string{"true"}, TLSWarnDays: 1}:          false,
	} {
		if err := Validate(p); (err == nil) != valid {
			t.Errorf("%+v: %v", p, err)
		}
	}
}
