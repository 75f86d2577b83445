package registry

import (
	"time"

	"github.com/rollcall/rollcall/registry/history"
)

// HistoryReach has the Reach of each kind of history that a replica trims itself.
type HistoryReach struct {
	Events, Ends, LastSeen, Tombstones history.Reach
}

// Reach returns how far back the history goes, in constant time. The arguments are those of FitTombstones,
// but configured is without the limits of a budget.
func (r *Replica) Reach(mono time.Duration, configured Retention, capacity uint64) HistoryReach {
	now, most := r.ClusterNow(mono), configured.WithDefaults()
	var reach HistoryReach
	reach.Events, reach.Ends = r.history.Reach(now, configured.History)

	if seenAt, count := r.presence.OldestLastSeen(); count > 0 {
		reach.LastSeen.AgeMS = now - seenAt
		reach.LastSeen.ByBudget = history.Fills(uint64(count), uint64(r.retention.LastSeen))
	}

	if endedAt, some := r.mail.OldestTombstone(); some {
		reach.Tombstones.AgeMS = now - endedAt
		reach.Tombstones.ByBudget = capacity < most.Mail.TotalBytes && history.Fills(r.mail.TombstoneBytes(), r.mail.TombstoneShare(capacity))
	}
	return reach
}
