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
		pingedIn: pingedIndex{},
		ends:     ends,
	}

	t.index.init(&t.slab, &t.groups)
	t.epochs.Hash = func(slot uint32) uint64 { return hashEpoch(t.At(slot).Epoch) }
	t.ids.Hash = func(slot uint32) uint64 {
		l := t.At(slot)
		return t.HashID(t.Group(l.Group).NS(), l.ID())
	}
}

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
	l.Granted = t.core.Wall
	l.Renewed = t.core.Wall
	l.Revision = t.core.Revision
	if l.IsPinged() {
		t.pingedAt[l.Epoch] = t.core.ClusterMS
		t.pingedIn.add(g.NS, l.Epoch)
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
		Epoch:  g.Epoch,
		Born:   g.Born,
		TTL:    g.TTL,
		Box:    g.Box,
		Port:   g.Spec.Port,
		State:  g.State,
		marks:  g.Spec.marks(),
		Packed: Pack(g.ID, g.Origin, &g.Spec),
	}
	t.packedBytes += len(l.Packed)
	return slot, l
}

// enter makes the lease in a slot findable by its epoch and its id, and adds it to the digest.
func (t *Table) enter(slot uint32) {
	l := t.At(slot)
	t.epochs.Insert(hashEpoch(l.Epoch), slot)
	t.ids.Insert(t.ids.Hash(slot), slot)
	t.core.Sum += t.digest(l) + l.digestRenewals()
}

// Remove removes a lease with the current revision. If the lease IsStored, the caller has to delete
// its record.
func (t *Table) Remove(slot uint32) {
	l := t.At(slot)
	g := t.Group(l.Group)
	ns, service := g.NS(), g.Service
	wasHeld := l.State == Held

	t.children.remove(l)
	t.children.unsettle(l.Epoch)
	t.markGroupChanged(g)
	t.core.Sum -= t.digest(l) + l.digestRenewals()
	if l.IsPinged() {
		delete(t.pingedAt, l.Epoch)
		t.pingedIn.remove(ns, l.Epoch)
	}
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

	t.setPacked(l, &to.Spec)
	l.marks = l.marks&^related | to.Spec.marks()
	l.setState(to.State, to.Resumes)
	l.Port = to.Spec.Port
	l.TTL = to.TTL
	l.Revision = t.core.Revision

	t.changeCount(l, l.State, 1)
	t.index.addLease(slot)
	t.core.Sum += t.digest(l)
	t.markChanged(l)
}

// Repack changes only Person.Writes, which no response shows. The lease and its group keep their revisions.
func (t *Table) Repack(slot uint32, to *Spec) {
	l := t.At(slot)
	t.core.Sum -= t.digest(l)
	t.setPacked(l, to)
	t.core.Sum += t.digest(l)
	t.unflushed.noteLease(l)
}

// setPacked replaces the packed string of a lease.
func (t *Table) setPacked(l *Live, to *Spec) {
	t.packedBytes -= len(l.Packed)
	l.Packed = Pack(l.ID(), l.Packed.Origin(), to)
	t.packedBytes += len(l.Packed)
}

// MarkContender makes IsContender true for the lease in a slot. The mark is in no record and in no digest.
func (t *Table) MarkContender(slot uint32) { t.At(slot).marks |= contends }

// SetState holds or releases a lease with the current revision. resumes is used with Held only.
func (t *Table) SetState(slot uint32, to, resumes State) {
	l := t.At(slot)
	t.core.Sum -= t.digest(l)
	t.moveLease(l, to)
	t.index.moveLease(slot, to)
	t.children.remove(l)

	l.setState(to, resumes)
	l.Revision = t.core.Revision

	t.children.add(l)
	t.children.unsettle(l.Epoch)
	t.core.Sum += t.digest(l)
	t.markChanged(l)
}

// Renew records a heartbeat. It takes no revision and changes no record; see AppendRenewals.
func (t *Table) Renew(l *Live, seq uint64, wall int64) {
	t.core.Sum -= l.digestRenewals()
	l.Seq = seq
	l.Renewals++
	l.Renewed = wall
	t.core.Sum += l.digestRenewals()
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

// digestRenewals hashes the fields of a lease that renewals change.
func (l *Live) digestRenewals() uint64 {
	return digest.Mix(digest.Mix(l.Epoch, l.Seq), digest.Mix(l.Renewals, uint64(l.Renewed)))
}

// digest hashes the other fields of a lease.
func (t *Table) digest(l *Live) uint64 {
	g := t.Group(l.Group)
	h := digest.MixString(l.Epoch, g.NS())
	h = digest.MixString(h, g.Service)
	h = digest.MixString(h, string(l.Packed))
	h = digest.Mix(h, uint64(l.Granted))
	h = digest.Mix(h, l.Revision)
	if l.IsPinged() {
		h = digest.Mix(h, t.pingedAt[l.Epoch])
	}

	smallFields := uint64(l.TTL)<<32 | uint64(l.Port)<<8 | uint64(l.Resumes())<<4 | uint64(l.State)
	return digest.Mix(h, smallFields)
}
