package wire

// PathReceivers is the path of the receivers that get the alerts of a namespace.
const PathReceivers = "/v1/receivers"

// Receivers is the response to GET /v1/receivers.
type Receivers struct {
	Receivers []Receiver `json:"receivers"` // by name
	// Unknown says that the leader has not published its settings yet. The list is then empty.
	Unknown bool `json:"unknown,omitempty"`
}

// Receiver is a destination of alerts, without its address.
type Receiver struct {
	Name     string `json:"name"`
	Format   string `json:"format,omitempty"`
	Severity string `json:"severity,omitempty"` // set if it takes only that severity
	Filtered bool   `json:"filtered,omitempty"` // it takes only some of the namespace's incidents
	Failing  bool   `json:"failing,omitempty"`
}
