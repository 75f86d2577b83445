package presence

import (
	"slices"
	"strings"
	"unicode"
)

// An owner is a device if its name is also the id of its lease, and a person otherwise. It stays what it was while it
// is offline. The service of a device's own lease groups devices, and any other service with owners is a room.

// IsDevice reports whether the owner is a device.
func (o *Owner) IsDevice() bool { return o.isDevice }

// wasSeenAsPerson reports whether the owner has a last-seen time, and was no device then.
func (o *Owner) wasSeenAsPerson() bool { return o.WasSeen() && !o.seen.isDevice }

// RecallDevice notes that the own lease of an owner ended with a revision. That makes it a device, unless it has
// returned since.
func (t *Table) RecallDevice(o *Owner, revision uint64) {
	if len(o.Devices) == 0 && o.seen.revision == revision {
		o.isDevice = true
		t.relist(o)
	}
}

// IsPerson reports whether an owner is known to be a person. It goes by the devices of the owner, or else by
// its last-seen time. It cannot use Owner.IsDevice, which is no part of the replicated state.
func (r *Reader) IsPerson(ns, owner string) bool {
	o := r.Find(ns, owner)
	if len(o.Devices) == 0 {
		return o.wasSeenAsPerson()
	}

	isProgram := func(device uint64) bool { return !r.leases.Live(device).IsPersonal() }
	return !slices.ContainsFunc(o.Devices, isProgram)
}

// WasDevice reports whether an owner's id was its own name when it was last seen.
func (r *Reader) WasDevice(ns, owner string) bool {
	o := r.Find(ns, owner)
	return o.WasSeen() && !o.wasSeenAsPerson()
}

// SeemsPerson is IsPerson with a guess for an owner that the cluster has never seen. That one counts as a
// person if a ticket has written to it, or if its namespace has people and no device with a similar name.
// No command may depend on it.
func (r *Reader) SeemsPerson(ns, owner string, hasMailFromTicket bool) bool {
	if o := r.Find(ns, owner); o.WasSeen() || len(o.Devices) > 0 {
		return r.IsPerson(ns, owner)
	}
	if hasMailFromTicket {
		return true
	}

	online, offline := r.CountOwners(ns, false)
	return online+offline > 0 && !r.hasSimilarDevice(ns, owner)
}

// hasSimilarDevice reports whether the name of a device begins with the same letters as another name, up to
// the first character that is no letter.
func (r *Reader) hasSimilarDevice(ns, name string) bool {
	end := strings.IndexFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
	if end <= 0 {
		return false
	}

	q := OwnerQuery{NS: ns, Prefix: name[:end], Online: true, Offline: true, Limit: 1}
	return len(r.OwnersOfKind(q, true)) > 0
}
