package presence

import (
	"strings"

	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
)

// listing says in which list an owner is. The lists are derived, and no part of the digest.
type listing uint8

const (
	unlisted listing = iota // offline and never seen, which must look like an unknown owner
	peopleOnline
	peopleOffline
	devicesOnline
	devicesOffline
	listings
)

func listingOf(devices, online bool) listing {
	switch {
	case devices && online:
		return devicesOnline
	case devices:
		return devicesOffline
	case online:
		return peopleOnline
	}
	return peopleOffline
}

// listOf is the part of a list that belongs to a namespace.
type listOf struct {
	ns string
	listing
}

func newNameOrder() ordered.Set[*Owner] {
	return ordered.New(32, func(a, b *Owner) bool {
		if a.ns != b.ns {
			return a.ns < b.ns
		}
		return a.name < b.name
	})
}

// noteStatus records the status that the devices of an owner have.
func (t *Table) noteStatus(o *Owner, status lease.Status) {
	o.invisible = status == lease.StatusInvisible
	t.relist(o)
}

// relist must follow every change of an owner's devices, status or last-seen time.
func (t *Table) relist(o *Owner) {
	to := unlisted
	if online := len(o.Devices) > 0 && !o.invisible; online || o.LastSeen() != 0 {
		to = listingOf(o.isDevice, online)
	}
	if to == o.listed {
		return
	}

	if o.listed != unlisted {
		t.lists[o.listed].Delete(o)
		from := listOf{o.ns, o.listed}
		t.listed[from]--
		if t.listed[from] == 0 {
			delete(t.listed, from)
		}
	}

	o.listed = to
	if to != unlisted {
		t.lists[to].ReplaceOrInsert(o)
		t.listed[listOf{o.ns, to}]++
	}
}

// listedOwners returns, in order, up to limit online or offline devices or people of a namespace whose names have a
// prefix and come after a name.
func (r *Reader) listedOwners(ns, prefix, after string, devices, online bool, limit int) (owners []*Owner) {
	first := &Owner{ns: ns, name: max(prefix, after+"\x00")}
	r.lists[listingOf(devices, online)].AscendGreaterOrEqual(first, func(o *Owner) bool {
		if len(owners) >= limit || o.ns != ns || !strings.HasPrefix(o.name, prefix) {
			return false
		}
		owners = append(owners, o)
		return true
	})
	return owners
}
