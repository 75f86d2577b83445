package params

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
)

// Whatever the query is, an accepted ping keeps the limits.
func FuzzPing(f *testing.F) {
	for _, seed := range []string{"ttl=25h&service=cron&tag=a&meta.k=", "ttl=4294968", "ttl=1.5w&exit=7&reason=%ff", "failed=true&port="} {
		f.Add(seed)
	}
	limits := backend.Limits{MinTTL: wire.MinTTL, MaxPingTTL: time.Hour * 1000}
	f.Fuzz(func(t *testing.T, raw string) {
		q, err := ParseQuery(raw, OfPing, "")
		c := q.Ping("ns", "job", limits)
		if err != nil || q.Err() != nil {
			return
		}
		if ttl := time.Duration(c.TTL) * time.Millisecond; q.Values.Has(pingTTL) && (ttl < limits.MinTTL || ttl > limits.MaxPingTTL) {
			t.Errorf("a TTL of %v", ttl)
		}
		if c.Reason != wire.FitReason(c.Reason) || c.Reason != "" && !c.Failed {
			t.Errorf("failed %t, reason %q", c.Failed, c.Reason)
		}
	})
}
