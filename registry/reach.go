package registry

import (
	"time"

	"github.com/rollcall/rollcall/registry/history"
)

// HistoryReach has the history.Reach of each kind of history that a replica trims itself.
type HistoryReach struct {
	Events, Ends, LastSeen, Tombstones history.Reach
}

// Reach returns how far back the history goes, in constant time. It takes the same arguments as
// FitTombstones, except that configured lacks the limits that a budget sets.
func (r *Replica) Reach(mono time.Duration, configured Retention, capacity uint64) HistoryReach {
	now := r.ClusterNow(mono)

	var reach HistoryReach
	reach.Events, reach.Ends = r.history.Reach(now, configured.History)

	if seenAt, count := r.presence.OldestLastSeen(); count > 0 {
		reach.LastSeen.AgeMS = now - seenAt
		reach.LastSeen.ByBudget = history.Fills(uint64(count), uint64(r.retention.LastSeen))
	}

	if endedAt, ok := r.mail.OldestTombstone(); ok {
		reach.Tombstones.AgeMS = now - endedAt
		limitedByDisk := capacity < configured.WithDefaults().Mail.TotalBytes
		reach.Tombstones.ByBudget = limitedByDisk && history.Fills(r.mail.TombstoneBytes(), r.mail.TombstoneShare(capacity))
	}
	return reach
}
