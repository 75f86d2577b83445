package lease

import (
	"cmp"
	"iter"

	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/record"
)

// childKey is the position of a child in the child index.
type childKey struct {
	parent uint64
	held   byte // 1 if the child is held
	epoch  uint64
}

func childKeyOf(l *Live) childKey {
	return childKey{
		parent: l.Relations().Parent.Epoch,
		held:   record.Bit(l.State == Held, 1),
		epoch:  l.Epoch,
	}
}

func (k childKey) less(o childKey) bool {
	return cmp.Or(cmp.Compare(k.parent, o.parent), cmp.Compare(k.held, o.held), cmp.Compare(k.epoch, o.epoch)) < 0
}

// childIndex finds the children of a lease, and the children that have yet to follow their parent.
// It has no records. The leases determine which children are left, so every replica continues a
// cascade in the same way.
type childIndex struct {
	keys ordered.Set[childKey]
	// unsettled contains every parent that has ended and still has children, and every parent that
	// is held while a child is not, or the reverse. It may contain other parents too.
	unsettled ordered.Set[uint64]
}

func newChildIndex() childIndex {
	const degree = 32
	return childIndex{
		keys:      ordered.New(degree, childKey.less),
		unsettled: ordered.New(degree, cmp.Less[uint64]),
	}
}

// add indexes a lease if it is a child.
func (x *childIndex) add(l *Live) {
	if l.IsChild() {
		x.keys.ReplaceOrInsert(childKeyOf(l))
	}
}

// remove undoes add. The state of the lease must not have changed since.
func (x *childIndex) remove(l *Live) {
	if l.IsChild() {
		x.keys.Delete(childKeyOf(l))
	}
}

// first returns the first child of a parent at or after a key.
func (x *childIndex) first(from childKey) (childKey, bool) {
	k, ok := x.keys.Ceiling(from)
	return k, ok && k.parent == from.parent
}

// unsettle notes that a lease has ended, or was held or released.
func (x *childIndex) unsettle(epoch uint64) {
	if _, hasChildren := x.first(childKey{parent: epoch}); hasChildren {
		x.unsettled.ReplaceOrInsert(epoch)
	}
}

// addChild indexes a new or loaded lease if it is a child, and notes whether it has to follow its parent.
func (t *Table) addChild(l *Live) {
	if !l.IsChild() {
		return
	}

	key := childKeyOf(l)
	t.children.keys.ReplaceOrInsert(key)

	slot, alive := t.FindEpoch(key.parent)
	if !alive || (t.At(slot).State == Held) != (l.State == Held) {
		t.children.unsettled.ReplaceOrInsert(key.parent)
	}
}

// NextUnsettledChild returns a child whose parent has ended, or is held while the child is not, or
// the reverse. The oldest parent comes first. The caller has to end, hold or release that child.
func (t *Table) NextUnsettledChild() (slot uint32, ok bool) {
	for {
		parent, ok := t.children.unsettled.Min()
		if !ok {
			return 0, false
		}
		if key, found := t.unsettledChildOf(parent); found {
			return t.FindEpoch(key.epoch)
		}
		t.children.unsettled.Delete(parent)
	}
}

func (t *Table) unsettledChildOf(parent uint64) (childKey, bool) {
	slot, alive := t.FindEpoch(parent)
	if !alive {
		return t.children.first(childKey{parent: parent})
	}

	unlikeParent := record.Bit(t.At(slot).State != Held, 1)
	key, ok := t.children.first(childKey{parent: parent, held: unlikeParent})
	return key, ok && key.held == unlikeParent
}

// HasUnsettledChildren reports whether NextUnsettledChild may return a child.
func (r *Reader) HasUnsettledChildren() bool { return r.children.unsettled.Len() > 0 }

// HasChildren reports whether an epoch, which may have ended, has live children.
func (r *Reader) HasChildren(epoch uint64) bool {
	_, ok := r.children.first(childKey{parent: epoch})
	return ok
}

// VisitChildren visits the live children of an epoch until visit returns false.
func (r *Reader) VisitChildren(epoch uint64, visit func(slot uint32) bool) {
	r.children.keys.AscendRange(childKey{parent: epoch}, childKey{parent: epoch + 1}, func(k childKey) bool {
		slot, _ := r.FindEpoch(k.epoch)
		return visit(slot)
	})
}

// Children returns copies of the live children of an epoch. The table must not change meanwhile.
func (r *Reader) Children(epoch uint64) iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		r.VisitChildren(epoch, func(slot uint32) bool { return yield(r.Copy(slot)) })
	}
}

// ChildCount returns how many live children a lease has. It reads a count of the index, so its
// cost does not depend on the number of children.
func (r *Reader) ChildCount(l *Lease) int {
	if !r.HasChildren(l.Epoch) {
		return 0
	}
	return r.Count(r.SetOf(ByParent, l.NS, l.ID, ""))
}
