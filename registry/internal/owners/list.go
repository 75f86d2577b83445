package owners

import (
	"strings"

	"github.com/rollcall/rollcall/registry/internal/ordered"
)

// Invisible is the status of an owner who has a device, and yet counts as offline.
const Invisible = 3

// listing says in which list an owner is. The lists are derived, and no part of the digest.
type listing uint8

const (
	unlisted listing = iota // offline and never seen, which must look like an unknown owner
	listedOnline
	listedOffline
	listings
)

func newNameOrder() ordered.Set[*Owner] {
	return ordered.New(32, func(a, b *Owner) bool {
		if a.ns != b.ns {
			return a.ns < b.ns
		}
		return a.name < b.name
	})
}

// NoteStatus records the status that the devices of an owner have.
func (t *Table) NoteStatus(o *Owner, status uint8) {
	o.invisible = status == Invisible
	t.relist(o)
}

// relist must follow every change of an owner's devices, status or sighting.
func (t *Table) relist(o *Owner) {
	to := unlisted
	if len(o.Devices) > 0 && !o.invisible {
		to = listedOnline
	} else if o.LastSeen() != 0 {
		to = listedOffline
	}
	if to == o.listed {
		return
	}
	if o.listed != unlisted {
		t.lists[o.listed].Delete(o)
	}
	if o.listed = to; to != unlisted {
		t.lists[to].ReplaceOrInsert(o)
	}
}

// Names returns, in order, up to limit online or offline owners of a namespace whose names have a
// prefix and come after a name.
func (t *Table) Names(ns, prefix, after string, online bool, limit int) (names []string) {
	list := t.lists[listedOffline]
	if online {
		list = t.lists[listedOnline]
	}
	list.AscendGreaterOrEqual(&Owner{ns: ns, name: max(prefix, after+"\x00")}, func(o *Owner) bool {
		if len(names) >= limit || o.ns != ns || !strings.HasPrefix(o.name, prefix) {
			return false
		}
		names = append(names, o.name)
		return true
	})
	return names
}
