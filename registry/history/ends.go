package history

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// pingedEndMS is the least age up to which the end records of pinged leases are kept, so
// that a monthly job is still missed at its next run. It is part of the rules.
const pingedEndMS = 40 * 24 * 60 * 60 * 1000

// The lists of end records; EndLists is their number. Each has the whole limits of count and size,
// so that short-lived children do not push out the others, and no other leases push out a dead job.
const (
	plainEnds = iota
	childEnds
	pingedEnds
	EndLists
)

// maxDetailBytes limits the details in one list of end records. It is part of the rules.
const maxDetailBytes = 256 << 20

// endOverhead is the weight of an end record without its strings. It is part of the rules.
const endOverhead = 512

// endBlock is a run of end records in a list, which a BlockFilter can skip.
type endBlock struct {
	summary
	last  *End
	added int // it is full at blockSize, even if some were removed
}

// endTable holds the kept end records, and keeps them in the digest and in the state DB.
type endTable struct {
	core         *core.State
	leases       *lease.Reader // children need the end record of their parent, see State.endOrphan in package registry
	unflushed    *unflushed
	declarations Declarations

	lists   [EndLists]endList
	made    int // end records added since old ones were last forgotten
	removed int // end records forgotten since the load
	byEpoch map[uint64]*End
	byKey   map[keyed]*End
	pinned  map[core.Identity]*endList // the list that has the pinned record of an id

	pinnedBytes int // the textSize of the pinned records
}

// endList is a list of end records, oldest first.
type endList struct {
	oldest, last *End
	due          *End // the oldest that is not pinned
	count        int  // without the pinned ones
	detailBytes  int  // likewise
	textBytes    int  // likewise, by textSize
	newest       map[core.Identity]*End
	shares       endShares
}

func newEndTable(shared *core.State, leases *lease.Reader, unflushed *unflushed, declarations Declarations) *endTable {
	t := &endTable{
		core:         shared,
		leases:       leases,
		unflushed:    unflushed,
		declarations: declarations,
		byEpoch:      make(map[uint64]*End),
		byKey:        make(map[keyed]*End),
		pinned:       make(map[core.Identity]*endList),
	}
	for i := range t.lists {
		t.lists[i].newest = make(map[core.Identity]*End)
		t.lists[i].shares.namespaces = make(map[string]*endShare)
	}
	return t
}

// weight returns what counts towards Limits.EndBytes.
func (l *endList) weight() uint64 { return uint64(l.count*endOverhead + l.textBytes) }

// overLimit reports whether the list has too many records, or too large ones.
func (l *endList) overLimit(limits *Limits) bool {
	if limits.EndBytes != 0 && l.weight() > limits.EndBytes {
		return true
	}
	return l.count > int(limits.EndMax) || l.detailBytes > maxDetailBytes
}

// newest returns the newest end record of an id, or nil.
func (t *endTable) newest(ns, id string) (newest *End) {
	for i := range t.lists {
		end := t.lists[i].newest[core.Identity{NS: ns, ID: id}]
		if end != nil && (newest == nil || end.Revision > newest.Revision) {
			newest = end
		}
	}
	return newest
}

// AddEnd keeps the end record of the lease that ended last.
func (s *Store) AddEnd(end *End) {
	end.ended = s.core.ClusterMS
	s.ForgetPinned(end.identity())
	s.ends.insert(end)
	s.unflushed.endAdded(end)
}

// insert adds an end record to its list, the indexes and the digest. It does not mark it for a flush.
func (t *endTable) insert(end *End) {
	t.core.Sum += end.digest()

	relations := end.Details.Relations()
	list := &t.lists[plainEnds]
	if relations.IsChild() {
		list = &t.lists[childEnds]
	} else if relations.Pinged {
		list = &t.lists[pingedEnds]
	}

	if earlier := list.newest[end.identity()]; earlier != nil {
		end.earlier = earlier.Epoch
	}
	if list.last == nil {
		list.oldest = end
	} else {
		list.last.next = end
	}

	if list.last == nil || list.last.block.added == blockSize {
		end.block = new(endBlock)
	} else {
		end.block = list.last.block
	}
	end.block.last = end
	end.block.added++
	end.previous = list.last
	list.last = end

	list.newest[end.identity()] = end
	t.byEpoch[end.Epoch] = end

	if end.pinned {
		t.pinned[end.identity()] = list
		t.pinnedBytes += end.textSize()
		return
	}

	list.due = cmp.Or(list.due, end)
	list.count++
	list.detailBytes += len(end.Details)
	list.textBytes += end.textSize()
	list.shares.add(end, end.queueName(&relations))
	t.made++
	if end.Key != "" {
		t.byKey[end.keyed()] = end
	}
}

// remove takes an end record out of its list. The record keeps its next pointer, for a Snapshot
// that has stopped at it.
func (t *endTable) remove(list *endList, end *End) {
	if end.previous == nil {
		list.oldest = end.next
	} else {
		end.previous.next = end.next
		end.block.summary = summary{} // the rest of the block may stay for long, and needs less memory
	}
	if end.next == nil {
		list.last = end.previous
	} else {
		end.next.previous = end.previous
	}
	if end.block.last == end {
		end.block.last = end.previous
	}
	end.previous = nil
	end.block = nil

	if list.newest[end.identity()] == end {
		delete(list.newest, end.identity())
	}
	delete(t.byEpoch, end.Epoch)

	if end.pinned {
		delete(t.pinned, end.identity())
		t.pinnedBytes -= end.textSize()
	} else {
		t.uncount(list, end)
	}
}

// uncount takes an end record out of the limits of its list, and frees its idempotency key.
func (t *endTable) uncount(list *endList, end *End) {
	for list.due != nil && (list.due == end || list.due.pinned) {
		list.due = list.due.next
	}

	list.shares.remove(end)
	list.count--
	t.removed++
	list.detailBytes -= len(end.Details)
	list.textBytes -= end.textSize()

	if end.Key != "" && t.byKey[end.keyed()] == end {
		delete(t.byKey, end.keyed())
	}
}

// forgetOld drops end records that are too old, too many or too large, in bounded steps.
// A step also drops the earlier end records of its id.
func (t *endTable) forgetOld(limits *Limits) {
	for i := range t.lists {
		list := &t.lists[i]
		age := limits.EndMS
		if i == pingedEnds {
			age = max(age, pingedEndMS)
		}

		for steps := ForgetFloor + 2*t.made; steps > 0 && list.due != nil; steps-- {
			old := list.due
			if t.core.ClusterMS-old.ended <= age {
				if !list.overLimit(limits) {
					break
				}
				if t.core.Rules >= core.EndShareRules {
					old = list.shares.victim()
				}
			}

			if !t.forgetWithEarlier(list, old) {
				break // skipping it could make it the newest end record of its id again
			}
			if i != pingedEnds {
				t.forgetPingedBefore(old)
			}
		}
	}

	t.made = 0
	t.unflushed.dropForgotten()
}

// forgetWithEarlier drops a record and the earlier records of its id in the list, so that none of
// them becomes the id's newest end again. If children still need one, it drops none and returns false.
// It pins the record instead if it is the newest end of a declared id.
func (t *endTable) forgetWithEarlier(list *endList, end *End) bool {
	for old := end; old != nil; old = t.before(old) {
		if t.core.Rules >= core.OrphanRules && t.leases.HasChildren(old.Epoch) {
			return false
		}
	}

	if t.declarations.IsDeclared(end.NS, end.ID) && t.newest(end.NS, end.ID) == end {
		t.pin(list, end)
		end = t.before(end)
	}

	for old := end; old != nil; old = t.before(old) {
		t.forget(list, old)
	}
	return true
}

// before returns the previous end record of the same id in the same list, or nil.
func (t *endTable) before(end *End) *End {
	if end.earlier == 0 {
		return nil
	}
	return t.byEpoch[end.earlier]
}

// forgetPingedBefore drops the end records of an id's pinged leases if end came after them all.
// Otherwise an old death of the job would become the id's newest end again.
func (t *endTable) forgetPingedBefore(end *End) {
	list := &t.lists[pingedEnds]
	for old := list.newest[end.identity()]; old != nil && old.Revision < end.Revision; old = t.before(old) {
		t.forget(list, old)
	}
}

// forget removes an end record from its list, the digest and the state DB.
func (t *endTable) forget(list *endList, end *End) {
	t.remove(list, end)
	t.core.Sum -= end.digest()
	if end.stored {
		t.unflushed.noteDeleted(record.KindEndRecord, end.Revision)
	}
	end.dirty = false
	end.stored = false
}
