package alert

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestKilledHolderOfPerRequestLocksGivesOneWarning(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		ids := numbered("order-%d:req@web-1-0123456789", 60)
		for _, id := range ids {
			w.put(wire.Lease{ID: id, TTLMS: 10_000})
		}
		w.start()
		time.Sleep(time.Minute)
		for _, id := range ids {
			w.end(expiry, id)
			time.Sleep(50 * time.Millisecond)
		}
		w.checkContains(w.expect(soon, "lock client on web-1 abandoned requests"),
			"lock client on web-1 abandoned 60 requests: they held or waited for locks such as order-0. contender on web-1 (lock order-0) expired at")

		w.kill()
		w.start()
		w.expect(4 * time.Minute)
		w.expect(2*time.Minute, "lock client on web-1 stopped abandoning requests")
	})
}

func TestAlertmanagerGetsAbandonedRequestsAsAWarning(t *testing.T) {
	const id = "order-1:req@web-1-0123456789"
	inWorld(t, Alertmanager, func(w *world) {
		w.put(wire.Lease{ID: id, TTLMS: 10_000})
		w.start()
		w.end(expiry, id)
		w.expectFiring(time.Minute, "RollcallInstanceDied "+id+" default warning")
		w.expectFiring(5 * time.Minute)
	})
}
