package query

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

func TestWhyGivesTheRealAgeOfAPingAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pinged := wire.Time(time.Now().UnixMilli() - 63_000)
		at := "Its last ping was at " + render.Time(pinged)
		l := &wire.Lease{Pinged: true, TTLMS: 20_000, ExpiresInMS: 11_500, RenewedAt: pinged}
		if got := explainRenewals(l); !strings.HasPrefix(got, at+", "+render.Milliseconds(63_000)+" ago.") {
			t.Errorf("a live job: %s", got)
		}
		for age, late := range map[int64]bool{20_200: false, 75_000: true} {
			c := &wire.Certificate{Pinged: true, Cause: "expired", TTLMS: 20_000, LastRenewalAgeMS: 20_200, LastRenewedAt: pinged, At: pinged + wire.Time(age)}
			got := strings.Join(explainEnd(c, false), " ")
			if !strings.Contains(got, at+", "+render.Milliseconds(age)+" before") || strings.Contains(got, "without a leader") != late {
				t.Errorf("an expiry after %d ms: %s", age, got)
			}
		}
	})
}
