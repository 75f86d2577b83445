// Package presence keeps the owners of leases: their devices, their rooms, when they were last seen, and
// the status that they have chosen. It also keeps the status, the profile and the meta of one person
// alike on all leases of that person, through a [LeaseWriter].
//
// An owner exists while it has a live lease or a last-seen time. Its leases and devices follow from the
// lease table, and are added again after a load. The [Table] keeps last-seen times and choices in the
// digest and in the state DB. Other packages get a [Reader].
package presence

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Owner is a person who has live leases, or whose last-seen time is kept. Only the Table writes its fields.
type Owner struct {
	Leases   int
	Devices  []uint64 // epochs, rising
	ns, name string
	seen     lastSeen
	choice   choice

	invisible bool // as long as it has a device
	isDevice  bool
	listed    listing
	ownGroup  uint32 // 1 + the group of its own lease, or 0; see kinds.go
}

type identity struct{ ns, name string }

// Reader reads the owners of a Table. Its methods may run concurrently.
type Reader struct {
	core     *core.State
	leases   *lease.Reader
	byName   map[identity]*Owner
	groups   []group        // by the number of a group of leases
	online   map[string]int // by namespace: owners with a device
	lastSeen lastSeenIndex
	lists    [listings]ordered.Set[*Owner] // by namespace and name
	listed   map[listOf]int                // the sizes of those lists in each namespace
	present  int                           // owners with leases
}

// Table holds the owners of all namespaces.
type Table struct {
	Reader
	writer LeaseWriter
	entry  entryWork

	unflushedLastSeen, unflushedChoices record.Changes
}

// LeaseWriter changes live leases, and emits an event for each change.
type LeaseWriter interface {
	// Update replaces a lease by a changed copy, with the current revision.
	Update(before *lease.Lease, after lease.Lease)
	// SetProfile changes the profile of a lease as its holder would, with a revision of its own.
	SetProfile(ns, id string, epoch uint64, to lease.Person)
}

// New returns an empty table.
func New(shared *core.State, leases *lease.Reader, writer LeaseWriter) *Table {
	r := Reader{
		core:   shared,
		leases: leases,
		byName: make(map[identity]*Owner),
		online: make(map[string]int),
		lastSeen: lastSeenIndex{
			all:            newLastSeenOrder(),
			byNamespace:    make(map[string]ordered.Set[*Owner]),
			maxInNamespace: maxNamespaceLastSeen,
			max:            MaxLastSeen,
		},
		lists:  [listings]ordered.Set[*Owner]{nil, newNameOrder(), newNameOrder(), newNameOrder(), newNameOrder()},
		listed: make(map[listOf]int),
	}
	return &Table{Reader: r, writer: writer}
}

// entryWork is what the commands of the current entry leave to EndEntry.
type entryWork struct {
	unsettled       []*Owner // whose status may have to change, possibly more than once
	changedMembers  []member // see MarkChanged
	changedProfiles []*Owner // see AdoptProfile
	steps           int      // leases that LeasesOf has visited
}

// EndEntry makes the leases of each changed owner agree on profile, meta and status. Then it drops some
// of the last-seen times that are too old, or exceed a limit. The limit 0 is none.
func (t *Table) EndEntry(maxLastSeen uint32) {
	t.spreadProfiles()
	t.resyncMembers()
	t.settleStatuses()
	t.forgetLastSeen(maxLastSeen)
}

// nobody stands for an unknown owner. It is never changed.
var nobody = new(Owner)

// Len returns the number of owners.
func (r *Reader) Len() int { return len(r.byName) }

// Find returns an owner. For an unknown one it returns a zero Owner, which is only for reading.
func (r *Reader) Find(ns, name string) *Owner {
	if o := r.byName[identity{ns, name}]; o != nil {
		return o
	}
	return nobody
}

// ensure returns an owner, which it adds if it is unknown. The caller then has to add a lease of it.
func (t *Table) ensure(ns, name string) *Owner {
	o := t.byName[identity{ns, name}]
	if o == nil {
		o = &Owner{ns: ns, name: strings.Clone(name)} // name may be part of a large packed string
		t.byName[identity{o.ns, o.name}] = o
	}
	return o
}

func (t *Table) dropIfUnused(o *Owner) {
	if o.Leases == 0 && o.seen.revision == 0 {
		t.changeChoice(o, choice{})
		delete(t.byName, identity{o.ns, o.name})
	}
}

// AddLease counts a lease of a namespace whose relations have an owner.
func (t *Table) AddLease(ns string, l *lease.Live, relations *lease.Relations) {
	o := t.ensure(ns, relations.Owner)
	if o.Leases == 0 {
		t.present++
	}
	o.Leases++
	t.joinGroup(o, l, relations)

	if relations.IsDevice() {
		i, _ := slices.BinarySearch(o.Devices, l.Epoch)
		o.Devices = slices.Insert(o.Devices, i, l.Epoch)
		if len(o.Devices) == 1 {
			t.online[ns]++
		}
		o.isDevice = o.ownGroup != 0
		t.noteStatus(o, relations.Person.Status)
	}
}

// RemoveLease undoes AddLease. An owner who loses one of several devices becomes unsettled.
func (t *Table) RemoveLease(ns string, l *lease.Live, relations *lease.Relations) {
	o := t.Find(ns, relations.Owner)
	o.Leases--
	if o.Leases == 0 {
		t.present--
	}
	t.leaveGroup(o, l, relations)

	if i, isDevice := slices.BinarySearch(o.Devices, l.Epoch); isDevice {
		t.removeDevice(ns, o, i)
	}
	t.dropIfUnused(o)
}

// removeDevice removes the device at index i of an owner's Devices.
func (t *Table) removeDevice(ns string, o *Owner, i int) {
	o.Devices = slices.Delete(o.Devices, i, i+1)
	if len(o.Devices) > 0 {
		o.isDevice = o.ownGroup != 0
		t.relist(o)
		t.unsettle(o)
		return
	}

	o.Devices = nil
	t.relist(o)

	t.online[ns]--
	if t.online[ns] == 0 {
		delete(t.online, ns)
	}
}

// unsettle notes that the status of an owner may have to change.
func (t *Table) unsettle(o *Owner) { t.entry.unsettled = append(t.entry.unsettled, o) }
