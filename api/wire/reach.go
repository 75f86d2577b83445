package wire

// The values of Reach.Kind.
const (
	HistoryEvents         = "events"
	HistoryEndRecords     = "end_records"
	HistoryOfflineOwners  = "offline_owners"
	HistoryTombstones     = "tombstones"
	HistoryEndedIncidents = "ended_incidents"
)

// Reach says how far back one kind of history goes.
type Reach struct {
	Kind  string `json:"kind"`
	AgeMS int64  `json:"age_ms"` // of its oldest record; 0 if there is none
	// ByBudget says that a voter's disk or memory limits it, and no setting.
	ByBudget bool `json:"by_budget,omitempty"`
}
