package wire

// PathDrains is the path of kept drains.
const PathDrains = "/v1/drains"

// Drain keeps every lease of an id drained until it is deleted. A request has only Reason and Author.
type Drain struct {
	ID        string `json:"id,omitempty"`
	CreatedAt Time   `json:"created_at,omitempty"`
	Author    string `json:"author,omitempty"` // with a token, always its name
	Reason    string `json:"reason,omitempty"`
}

// Drains lists the kept drains of a namespace by id.
type Drains struct {
	Drains []Drain `json:"drains"`
}
