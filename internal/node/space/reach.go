package space

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// Reach returns how far back each kind of history goes. Only the leader can tell, because its settings are
// in force. oldestIncident is the age of the oldest ended incident.
func (t *Tracker) Reach(configured registry.Retention, oldestIncident time.Duration) []wire.Reach {
	var tombstoneWeight uint64
	s := t.readState(func(r *registry.Replica) { tombstoneWeight = r.Mail().TombstoneBytes() })
	capacity := tombstoneCapacity(t.voterBudgets(s), s, tombstoneWeight)

	var reach registry.HistoryReach
	t.cfg.Store.View(func(r *registry.Replica, mono time.Duration) { reach = r.Reach(mono, configured, capacity) })

	most := t.ForIncidents()
	incidents := history.Reach{
		AgeMS:    uint64(max(0, oldestIncident.Milliseconds())),
		ByBudget: history.Fills(s.Incidents.Disk, most.Disk) || history.Fills(s.Incidents.Memory, most.Memory),
	}

	return []wire.Reach{
		toWireReach(wire.HistoryEvents, reach.Events),
		toWireReach(wire.HistoryEndRecords, reach.Ends),
		toWireReach(wire.HistoryOfflineOwners, reach.LastSeen),
		toWireReach(wire.HistoryTombstones, reach.Tombstones),
		toWireReach(wire.HistoryEndedIncidents, incidents),
	}
}

func toWireReach(kind string, r history.Reach) wire.Reach {
	return wire.Reach{Kind: kind, AgeMS: int64(r.AgeMS), ByBudget: r.ByBudget}
}
