package wire

// The statuses of a person. Responses leave StatusOnline out.
const (
	StatusOnline    = "online"
	StatusAway      = "away"
	StatusBusy      = "busy"
	StatusInvisible = "invisible"
)

// StatusChoice sets the status of a device's owner, for all its devices and later visits.
type StatusChoice struct {
	Status string `json:"status"`
	// AgeMS is how long ago the person chose. A later choice on another device stays in force.
	AgeMS int64 `json:"age_ms,omitempty"`
	// Seq orders the choices of one device: unless it is 0, it must exceed the last, or the choice is ignored.
	Seq uint64 `json:"seq,omitempty"`
}
