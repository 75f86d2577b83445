package wire

import "time"

// A request for an event stream may set HeaderKeepalive to "true". The node then sends the
// comment KeepaliveComment when it starts to wait for events, and after every KeepaliveEvery
// without other output. It is a header because older nodes refuse unknown query parameters.
const (
	HeaderKeepalive  = "Rollcall-Keepalive"
	KeepaliveComment = "keepalive"
	KeepaliveEvery   = 1500 * time.Millisecond
)
