package wire

import "time"

// PathBans is the path of kicks and bans.
const PathBans = "/v1/bans"

// MaxBanLife is how far ahead Ban.Until may be.
const MaxBanLife = 366 * 24 * time.Hour

// Ban refuses tickets of an owner. It is the body and the response of POST /v1/bans.
type Ban struct {
	Owner string `json:"owner"`
	Room  string `json:"room,omitempty"` // only this room; "" is the whole namespace
	// Until refuses all tickets before that time. Without it the ban is a kick, and a new ticket works.
	Until Time `json:"until,omitempty"`
	// IssuedBefore refuses the tickets whose claim iat is not later, also after Until. In a request,
	// 0 is the present.
	IssuedBefore Time   `json:"issued_before,omitempty"`
	Reason       string `json:"reason,omitempty"` // shown to the owner; up to MaxReason bytes
}

// Bans is the response to GET /v1/bans.
type Bans struct {
	Bans       []Ban  `json:"bans"` // by owner and room
	NextCursor string `json:"next_cursor,omitempty"`
}
