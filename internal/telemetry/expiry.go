package telemetry

import (
	"cmp"
	"sort"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// Expired tokens have a bound of their own, so that they do not crowd out valid ones.
const (
	maxValidTokens   = 100
	maxExpiredTokens = 20
	keepExpiredToken = 24 * time.Hour
)

var (
	tokenExpiry = describe("token_expiry_timestamp_seconds", "When a token expires, by its id: the 100 that expire next, and the last 20 that expired within 24 hours. Revoked tokens are left out.", "token")
	tlsExpiry   = describe("tls_certificate_expiry_timestamp_seconds", "When the first certificate in the served chain of --tls-cert expires; the label is tls-cert. Absent without that setting, since a node renews the certificates that it derives from the secret.", "certificate")
)

// Expiry is a collector of the times at which credentials expire.
type Expiry struct {
	View        View
	Certificate func() time.Time // of --tls-cert; nil without one
}

// Describe implements prometheus.Collector.
func (Expiry) Describe(ch chan<- *prometheus.Desc) { send(ch, tokenExpiry, tlsExpiry) }

// Collect implements prometheus.Collector.
func (e Expiry) Collect(ch chan<- prometheus.Metric) {
	var tokens []policy.TokenExpiry
	e.View(func(r *registry.Replica, _ time.Duration) { tokens = r.Policy().TokenExpiries() })
	for _, t := range nearest(tokens, time.Now()) {
		ch <- gauge(tokenExpiry, float64(t.At)/1000, t.ID)
	}
	if e.Certificate != nil {
		ch <- gauge(tlsExpiry, float64(e.Certificate().Unix()), "tls-cert")
	}
}

// nearest returns the tokens that expired last and those that expire next. It sorts its argument.
func nearest(tokens []policy.TokenExpiry, now time.Time) []policy.TokenExpiry {
	sorting.Func(tokens, func(a, b policy.TokenExpiry) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.ID, b.ID))
	})
	firstAfter := func(t time.Time) int {
		return sort.Search(len(tokens), func(i int) bool { return tokens[i].At > t.UnixMilli() })
	}
	recent, valid := firstAfter(now.Add(-keepExpiredToken)), firstAfter(now)
	return tokens[max(recent, valid-maxExpiredTokens):min(len(tokens), valid+maxValidTokens)]
}
