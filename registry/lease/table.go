// Package lease declares leases and their end records, and holds the live leases. It finds a lease by
// its epoch or its id, lists leases by attribute, and counts them by namespace and service. It also
// knows the children of each lease, and the holds of protection.
//
// Every change goes through a method of [Table], which updates the indexes, the counts, the digest
// and the list of unflushed records together. Package registry decides which changes happen, and
// emits their events. Other packages get a [Reader].
package lease

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
)

// Table holds the live leases. Call Init before any other method, and do not copy it afterwards.
type Table struct {
	Reader
	unflushed unflushed
	loading   loading
}

// Init prepares an empty table. Its owner holds it by value, which saves each heartbeat a pointer to follow.
func (t *Table) Init(shared *core.State, ends EndRecords) {
	t.Reader = Reader{
		core:     shared,
		groups:   newGroups(),
		idSeed:   maphash.MakeSeed(),
		children: newChildIndex(),
		holds:    make(map[holdScope]*Hold),
		pingedAt: make(map[uint64]uint64),
		ends:     ends,
	}

	t.index.init(&t.slab, &t.groups)
	t.epochs.Hash = func(slot uint32) uint64 { return hashEpoch(t.At(slot).Epoch) }
	t.ids.Hash = func(slot uint32) uint64 {
		l := t.At(slot)
		return t.HashID(t.Group(l.Group).NS(), l.ID())
	}
}

func hashEpoch(epoch uint64) uint64 { return digest.Mix(epoch, digest.SeedC) }

// HashID returns the hash of an id. It is valid for this table only.
func (r *Reader) HashID(ns, id string) uint64 {
	return digest.Mix(maphash.String(r.idSeed, ns), maphash.String(r.idSeed, id))
}

// FindEpoch returns the slot of a live epoch.
func (r *Reader) FindEpoch(epoch uint64) (uint32, bool) {
	if epoch == 0 {
		return 0, false
	}
	// Not Find, since every heartbeat comes here.
	return r.epochs.Finder(hashEpoch(epoch))(func(slot uint32) bool { return r.At(slot).Epoch == epoch })
}

// FindID returns the slot of the lease that holds an id.
func (r *Reader) FindID(ns, id string) (uint32, bool) {
	return r.ids.Find(r.HashID(ns, id), func(slot uint32) bool {
		l := r.At(slot)
		return l.ID() == id && r.Group(l.Group).NS() == ns
	})
}

// Live returns the lease of an epoch that is known to be live.
func (r *Reader) Live(epoch uint64) *Live {
	slot, _ := r.FindEpoch(epoch)
	return r.At(slot)
}

// PrefetchEpoch reads the cell at which FindEpoch begins. It returns the slot in that cell plus one,
// or 0 if the cell is free.
func (r *Reader) PrefetchEpoch(epoch uint64) uint32 { return r.epochs.Prefetch(hashEpoch(epoch)) }

// PrefetchID is PrefetchEpoch for a result of HashID.
func (r *Reader) PrefetchID(hash uint64) uint32 { return r.ids.Prefetch(hash) }

// ParentOf returns the slot of the parent of a lease, if it has a live one.
func (r *Reader) ParentOf(l *Live) (slot uint32, ok bool) {
	if !l.IsChild() {
		return 0, false
	}
	return r.FindEpoch(l.Relations().Parent.Epoch)
}

// TimedBy returns the slot whose deadline applies to a lease: its own, or its parent's.
func (r *Reader) TimedBy(slot uint32) uint32 {
	if l := r.At(slot); l.FollowsParent() {
		if parent, alive := r.ParentOf(l); alive {
			return parent
		}
	}
	return slot
}

// Pings returns the cluster time of the last ping of each pinged lease, by epoch. The caller must not
// change the map.
func (r *Reader) Pings() map[uint64]uint64 { return r.pingedAt }

// Grant describes a new lease.
type Grant struct {
	NS, ID string
	Origin Origin
	Spec   Spec
	Epoch  uint64
	TTL    uint32 // milliseconds
	State  State
	Born   Moment
	Box    MailboxLink
}

// Add adds a lease with the current revision and time, and returns its slot. Neither its epoch nor
// its id may be live.
func (t *Table) Add(g *Grant) uint32 {
	slot, l := t.place(g)
	l.Granted, l.Renewed, l.Revision = t.core.Wall, t.core.Wall, t.core.Revision
	if l.IsPinged() {
		t.pingedAt[l.Epoch] = t.core.ClusterMS
	}
	t.countLease(g.NS, g.Spec.Service, l)
	t.enter(slot)
	t.index.addLease(slot)
	t.addChild(l)
	t.markChanged(l)
	return slot
}

// place puts a lease into a free slot.
func (t *Table) place(g *Grant) (uint32, *Live) {
	slot := t.takeSlot()
	l := t.At(slot)
	*l = Live{
		Packed: Pack(g.ID, g.Origin, &g.Spec), Epoch: g.Epoch, Born: g.Born, TTL: g.TTL,
		marks: g.Spec.marks(), Port: g.Spec.Port, State: g.State, Box: g.Box,
	}
	t.packedBytes += len(l.Packed)
	return slot, l
}

// enter makes the lease in a slot findable by its epoch and its id, and adds it to the digest.
func (t *Table) enter(slot uint32) {
	l := t.At(slot)
	t.epochs.Insert(hashEpoch(l.Epoch), slot)
	t.ids.Insert(t.ids.Hash(slot), slot)
	t.core.Sum += t.digest(l) + l.digestBeats()
}

// Remove removes a lease with the current revision. If the lease IsStored, the caller has to delete
// its record.
func (t *Table) Remove(slot uint32) {
	l := t.At(slot)
	g := t.Group(l.Group)
	ns, service, wasHeld := g.NS(), g.Service, l.State == Held

	t.children.remove(l)
	t.children.unsettle(l.Epoch)
	t.markGroupChanged(g)
	t.core.Sum -= t.digest(l) + l.digestBeats()
	delete(t.pingedAt, l.Epoch)
	t.index.removeLease(slot)
	t.epochs.Remove(hashEpoch(l.Epoch), slot)
	t.ids.Remove(t.ids.Hash(slot), slot)
	t.uncountLease(l)
	t.packedBytes -= len(l.Packed)
	t.releaseSlot(slot)

	if wasHeld {
		t.DropEmptyHolds(ns, service)
	}
}

// Rewrite gives a lease the Spec, the TTL and the state of a changed copy, with the current revision.
// The copy must have the same service, owner and parent.
func (t *Table) Rewrite(slot uint32, to *Lease) {
	l := t.At(slot)
	t.core.Sum -= t.digest(l)
	t.index.removeLease(slot)
	t.changeCount(l, l.State, -1) // not moveLease: the meta of a child decides whether it is an instance
	t.repack(l, &to.Spec)
	l.marks = l.marks&^related | to.Spec.marks()
	l.setState(to.State, to.Resumes)
	l.Port, l.TTL, l.Revision = to.Spec.Port, to.TTL, t.core.Revision
	t.changeCount(l, l.State, 1)
	t.index.addLease(slot)
	t.core.Sum += t.digest(l)
	t.markChanged(l)
}

// Repack changes only Person.Writes, which no response shows. The lease and its group keep their revisions.
func (t *Table) Repack(slot uint32, to *Spec) {
	l := t.At(slot)
	t.core.Sum -= t.digest(l)
	t.repack(l, to)
	t.core.Sum += t.digest(l)
	t.unflushed.noteLease(l)
}

// SetState holds or releases a lease with the current revision. resumes is used with Held only.
func (t *Table) SetState(slot uint32, to, resumes State) {
	l := t.At(slot)
	t.core.Sum -= t.digest(l)
	t.moveLease(l, to)
	t.index.moveLease(slot, to)
	t.children.remove(l)
	l.setState(to, resumes)
	t.children.add(l)
	t.children.unsettle(l.Epoch)
	l.Revision = t.core.Revision
	t.core.Sum += t.digest(l)
	t.markChanged(l)
}

// Renew records a heartbeat. It takes no revision and changes no record; see AppendRenewals.
func (t *Table) Renew(l *Live, seq uint64, wall int64) {
	t.core.Sum -= l.digestBeats()
	l.Seq = seq
	l.Renewals++
	l.Renewed = wall
	t.core.Sum += l.digestBeats()
}

// Ping renews a pinged lease. It counts as the next seq, so that an expiry that was decided before it
// has no effect. Unlike a heartbeat it is not replayed, but changes the record of the lease.
func (t *Table) Ping(l *Live, wall int64) {
	t.Prolong(l)
	t.Renew(l, l.Seq+1, wall)
}

// Prolong starts the TTL of a pinged lease over, and leaves the time of its last renewal as it is.
func (t *Table) Prolong(l *Live) {
	t.core.Sum -= t.digest(l)
	t.pingedAt[l.Epoch] = t.core.ClusterMS
	t.core.Sum += t.digest(l)
	t.unflushed.noteLease(l)
}

// digestBeats hashes the fields of a lease that renewals change.
func (l *Live) digestBeats() uint64 {
	return digest.Mix(digest.Mix(l.Epoch, l.Seq), digest.Mix(l.Renewals, uint64(l.Renewed)))
}

// digest hashes the other fields of a lease.
func (t *Table) digest(l *Live) uint64 {
	g := t.Group(l.Group)
	h := digest.MixString(digest.MixString(l.Epoch, g.NS()), g.Service)
	h = digest.MixString(h, string(l.Packed))
	h = digest.Mix(digest.Mix(h, uint64(l.Granted)), l.Revision)
	if l.IsPinged() {
		h = digest.Mix(h, t.pingedAt[l.Epoch])
	}
	return digest.Mix(h, uint64(l.TTL)<<32|uint64(l.Port)<<8|uint64(l.Resumes())<<4|uint64(l.State))
}
