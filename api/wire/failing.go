package wire

// FailingTask is a background task of a node that keeps failing.
type FailingTask struct {
	Task    string `json:"task"`              // such as "snapshot"; later versions may add tasks
	Subject string `json:"subject,omitempty"` // such as the node to which a snapshot is sent
	Problem string `json:"problem"`           // continues a sentence that begins with the node's id
	Cause   string `json:"cause,omitempty"`   // the latest error; only for operators of all namespaces
	Cure    string `json:"cure"`
	SinceMS int64  `json:"since_ms"` // for how long it has failed
}
