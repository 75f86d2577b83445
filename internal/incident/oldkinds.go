package incident

import (
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/lease"
)

func oldKindOf(id string, l Lease) lease.Kind {
	return lease.KindOf(id, l.Service, lease.Marks{Pinged: l.Pinged, Contends: l.Contends, Addressed: l.Addressed, Owned: l.Owned})
}

// KindOf returns the kind of thing that a lease stands for. It is "" for a lease with an owner.
func KindOf(id string, l Lease) string {
	switch kind := oldKindOf(id, l); {
	case l.Owned:
		return ""
	case kind == lease.Contender:
		return thing.Lock
	case kind == lease.Machine:
		return thing.Machine
	case l.Pinged:
		return thing.Job
	}
	return thing.Instance
}

// Serves reports whether a lease is an instance of its service.
func Serves(id string, l Lease) bool { return oldKindOf(id, l).Serves(l.Service) }

// IsContender reports whether a lease holds a lock or waits for it.
func IsContender(id string, l Lease) bool { return oldKindOf(id, l) == lease.Contender }
