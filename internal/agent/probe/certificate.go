package probe

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// RunWithExpiry is Run. It also returns the first expiry in the chains of all its connections if that is
// within p.TLSWarnDays, and otherwise the zero time.
func (n Network) RunWithExpiry(ctx context.Context, p *catalog.Probe, timeout time.Duration) (Result, time.Time) {
	var mu sync.Mutex // a handshake can outlive its request
	var first time.Time
	n.onHandshake = func(state tls.ConnectionState) error {
		mu.Lock()
		defer mu.Unlock()
		if at := expiryOf(state); p.TLSWarnDays > 0 && time.Until(at).Hours() < 24*float64(p.TLSWarnDays) && (first.IsZero() || at.Before(first)) {
			first = at
		}
		return nil
	}
	result := n.Run(ctx, p, timeout)
	mu.Lock()
	defer mu.Unlock()
	return result, first
}

// expiryOf returns when the last of the verified chains expires. Without verification, the chain has the
// server's certificate and the issuers that it sent.
func expiryOf(state tls.ConnectionState) (last time.Time) {
	chains := state.VerifiedChains
	if chains == nil {
		chain := slices.Clone(state.PeerCertificates[:1]) // a client always gets one
		for _, c := range state.PeerCertificates[1:] {
			if bytes.Equal(c.RawSubject, chain[len(chain)-1].RawIssuer) {
				chain = append(chain, c)
			}
		}
		chains = append(chains, chain)
	}
	for _, chain := range chains {
		if at := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter; at.After(last) {
			last = at
		}
	}
	return last
}
