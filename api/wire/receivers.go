package wire

// PathReceivers is the path of the receivers that get the alerts of a namespace.
const PathReceivers = "/v1/receivers"

// Receivers is the response to GET /v1/receivers.
type Receivers struct {
	Receivers []Receiver `json:"receivers"` // by name
	// Unknown says that the leader has not published its settings, as one of an earlier release never does. The list
	// then has the names of all recent receivers, whichever namespaces they take.
	Unknown bool `json:"unknown,omitempty"`
}

// Receiver is a destination of alerts, without its address.
type Receiver struct {
	Name     string `json:"name"`
	Format   string `json:"format,omitempty"`   // absent if it is unknown
	Severity string `json:"severity,omitempty"` // set if it takes only that severity
	Filtered bool   `json:"filtered,omitempty"` // it takes only some of the namespace's incidents, or may do so
	Failing  bool   `json:"failing,omitempty"`
}
