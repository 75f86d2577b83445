package wire

// Discard is the body of POST /v1/mailboxes/{id}/discard.
type Discard struct {
	IDs []string `json:"ids"` // of dead letters, at most MaxMessageIDs
}

// Discarded is the response to a Discard.
type Discarded struct {
	Discarded int    `json:"discarded"` // dead letters that this request deleted
	Revision  uint64 `json:"revision"`
}
