package presence

import (
	"github.com/rollcall/rollcall/registry/lease"
)

// Presence says whether an owner has a device, and is not invisible.
type Presence struct {
	Online   bool
	LastSeen int64        // Unix milliseconds; 0 while the owner is online, or if it is not known
	Status   lease.Status // with Online
}

// Of returns the presence of an owner.
func (r *Reader) Of(ns, name string) Presence { return r.presenceOf(r.Find(ns, name)) }

func (r *Reader) presenceOf(o *Owner) Presence {
	if len(o.Devices) > 0 {
		if status := r.statusAt(o.Devices[0]); status != lease.StatusInvisible {
			return Presence{Online: true, Status: status}
		}
	}
	return Presence{LastSeen: o.LastSeen()}
}

// OwnerTraits describes an owner.
type OwnerTraits struct {
	Presence
	// IsDevice says that its name is also the id of its lease, or was when it was last seen. Other owners are people.
	IsDevice bool
	Devices  int         // 0 while it is invisible
	Oldest   lease.Lease // of those devices
}

// OwnerTraits describes an owner, or returns false if the owner is not listed.
func (r *Reader) OwnerTraits(ns, name string) (OwnerTraits, bool) {
	o := r.Find(ns, name)
	traits := OwnerTraits{Presence: r.Of(ns, name), IsDevice: o.IsDevice()}
	if traits.Online {
		slot, _ := r.leases.FindEpoch(o.Devices[0])
		traits.Devices = len(o.Devices)
		traits.Oldest = r.leases.Copy(slot)
	}
	return traits, traits.Online || traits.LastSeen != 0
}

// OwnerQuery selects a page of owners.
type OwnerQuery struct {
	NS, Prefix      string
	After           string // only names after this one
	Online, Offline bool   // the kinds to list, as Presence tells them apart
	Limit           int
}

// ListedOwner is an item of a page of owners.
type ListedOwner struct {
	Name string
	Presence
}

// Owners returns the selected owners, by name. An offline owner is listed as long as it
// has a Presence.LastSeen. The work is proportional to the limit.
func (r *Reader) Owners(q OwnerQuery) []ListedOwner {
	owners := mergeOwners(r.selectOwners(q, false), r.selectOwners(q, true), q.Limit)

	listed := make([]ListedOwner, len(owners))
	for i, o := range owners {
		listed[i] = ListedOwner{Name: o.name, Presence: r.presenceOf(o)}
	}
	return listed
}

// OwnersOfKind returns the names that Owners would for only the devices, or only the people; see OwnerTraits.IsDevice.
func (r *Reader) OwnersOfKind(q OwnerQuery, devices bool) (names []string) {
	for _, o := range r.selectOwners(q, devices) {
		names = append(names, o.name)
	}
	return names
}

func (r *Reader) selectOwners(q OwnerQuery, devices bool) []*Owner {
	var online, offline []*Owner
	if q.Online {
		online = r.listedOwners(q.NS, q.Prefix, q.After, devices, true, q.Limit)
	}
	if q.Offline {
		offline = r.listedOwners(q.NS, q.Prefix, q.After, devices, false, q.Limit)
	}
	return mergeOwners(online, offline, q.Limit)
}

// mergeOwners returns the first owners of two lists that are sorted by name.
func mergeOwners(a, b []*Owner, limit int) []*Owner {
	merged := make([]*Owner, max(0, min(len(a)+len(b), limit)))
	for i := range merged {
		if len(a) == 0 || len(b) > 0 && b[0].name < a[0].name {
			a, b = b, a
		}
		merged[i] = a[0]
		a = a[1:]
	}
	return merged
}

// CountOwners counts the listed devices, or the listed people, of a namespace.
func (r *Reader) CountOwners(ns string, devices bool) (online, offline int) {
	online = r.listed[listOf{ns, listingOf(devices, true)}]
	offline = r.listed[listOf{ns, listingOf(devices, false)}]
	return online, offline
}

// OwnerLeases returns how many leases an owner has.
func (r *Reader) OwnerLeases(ns, name string) int { return r.Find(ns, name).Leases }

// Devices returns the devices of an owner, oldest first.
func (r *Reader) Devices(ns, name string) []lease.Lease {
	var devices []lease.Lease
	for _, epoch := range r.Find(ns, name).Devices {
		slot, _ := r.leases.FindEpoch(epoch)
		devices = append(devices, r.leases.Copy(slot))
	}
	return devices
}
