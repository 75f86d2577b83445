package watch

import (
	"sync"

	"github.com/rollcall/rollcall/registry/history"
)

// Event is an event for one subscription. Its parts are shared and must not be changed.
type Event struct {
	*history.Event
	Raw    []byte // the encoded event, with leaves_filter if Leaves is true; see Everything and EncodeOwners
	Leaves bool   // the lease is still live, but does not match the filter any more

	// With ViewOwners, Online says that the owner of Lease has come online or has another status, and Offline that
	// the owner of Before has gone offline. Each is true only if the filter names that owner.
	Online, Offline bool

	owners *ownerEncodings // nil unless the event is in the ring and changes an owner's presence
}

// ownerEncodings has the encodings of an event by format, Online and Offline.
type ownerEncodings [2][2][2]struct {
	once sync.Once
	raw  []byte
}

// EncodeOwners encodes an event of ViewOwners, which has no Raw, in a binary or a text format.
// Subscriptions that see the same owners in an event share the result of one call of encode.
func (e *Event) EncodeOwners(binary bool, encode func() []byte) []byte {
	if e.owners == nil {
		return encode()
	}
	shared := &e.owners[bit(binary)][bit(e.Online)][bit(e.Offline)]
	shared.once.Do(func() { shared.raw = encode() })
	return shared.raw
}

func bit(set bool) int {
	if set {
		return 1
	}
	return 0
}

const leavesMember = `,"leaves_filter":true}`

// as returns the event as a subscription with this verdict gets it. If the lease leaves the
// filter, leaves_filter becomes the last member of the encoded object.
func (e Event) as(v verdict) Event {
	e.Leaves, e.Online, e.Offline = v.leaves, v.online, v.offline
	switch {
	case v.online || v.offline:
		e.Raw = nil
	case v.leaves && e.Raw != nil:
		raw := make([]byte, 0, len(e.Raw)+len(leavesMember))
		e.Raw = append(append(raw, e.Raw[:len(e.Raw)-1]...), leavesMember...)
	}
	return e
}
