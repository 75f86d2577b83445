package wire

import "time"

// A request for an event stream may set HeaderKeepalive to "true". The node then sends the
// comment KeepaliveComment when it starts to wait for events, and after every KeepaliveEvery
// without other output.
//
// With the value KeepaliveBookmarks the stream also has a bookmark every KeepaliveEvery, even
// between events, so that the client always knows how old its data is.
const (
	HeaderKeepalive    = "Rollcall-Keepalive"
	KeepaliveComment   = "keepalive"
	KeepaliveBookmarks = "bookmarks"
	KeepaliveEvery     = 1500 * time.Millisecond
)
