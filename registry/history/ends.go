package history

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// pingedEndMS is the least age up to which the certificates of pinged leases are kept, so
// that a monthly job is still missed at its next run. It is part of the rules.
const pingedEndMS = 40 * 24 * 60 * 60 * 1000

// The lists of certificates. Each has the whole limits of count and size, so that short-lived
// children do not push out the others, and no other leases push out a dead job.
const (
	plainEnds = iota
	childEnds
	pingedEnds
	EndLists
)

// maxDetailBytes limits the details in one list of certificates. It is part of the rules.
const maxDetailBytes = 256 << 20

// endOverhead is the weight of a certificate without its strings. It is part of the rules.
const endOverhead = 512

// ForgetFloor is how many certificates, and how many events, one entry may forget in
// addition to twice those that it makes. So a shorter retention takes effect in steps, none
// of which takes long.
const ForgetFloor = 1000

// End is a kept Certificate, with the fields by which it is found and forgotten.
type End struct {
	lease.EndRecord
	Key     string // idempotency key of the ended epoch
	ended   uint64 // cluster time
	Granted int64  // wall time; 0 below FleetRules
	Drained bool   // see Grant.Continues
	pinned  bool   // see end_declared.go

	dirty  bool // the next Flush writes it
	stored bool // the durable image has it

	previous, next *End // in its list
	block          *endBlock
	earlier        uint64 // epoch of the id's previous certificate in its list, which may be forgotten

	queue        *endQueue
	older, newer *End // in its queue
}

// endBlock is a run of certificates in a list, which a Sieve can skip.
type endBlock struct {
	summary
	last  *End
	added int // it is full at blockSize, even if some were removed
}

// keyed is an Idempotency-Key with the id for which it was used.
type keyed struct {
	core.Identity
	key string
}

// endTable holds the kept end records, and keeps them in the digest and in the durable image.
type endTable struct {
	core         *core.State
	leases       *lease.Reader // children need the end record of their parent, see endOrphan
	unflushed    *unflushed
	declarations Declarations

	lists   [EndLists]endList
	made    int // certificates added since old ones were last forgotten
	removed int // certificates forgotten since the load
	byEpoch map[uint64]*End
	byKey   map[keyed]*End
	pinned  map[core.Identity]*endList // the list that has the pinned record of an id

	pinnedBytes int // the textSize of the pinned records
}

// endList is a list of certificates, oldest first.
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
	k := &endTable{
		core: shared, leases: leases, unflushed: unflushed, declarations: declarations,
		byEpoch: make(map[uint64]*End), byKey: make(map[keyed]*End), pinned: make(map[core.Identity]*endList),
	}
	for i := range k.lists {
		k.lists[i].newest = make(map[core.Identity]*End)
		k.lists[i].shares.namespaces = make(map[string]*endShare)
	}
	return k
}

func (c *End) identity() core.Identity { return core.Identity{NS: c.NS, ID: c.ID} }
func (c *End) keyed() keyed            { return keyed{c.identity(), c.Key} }

// textSize returns the length of the strings that a record shares with no other. It is part of the rules.
func (c *End) textSize() int { return len(c.ID) + len(c.Key) + len(c.Details) + len(c.Reason) }

// weight returns what counts towards Retention.EndBytes.
func (l *endList) weight() uint64 { return uint64(l.count*endOverhead + l.textBytes) }

// overLimit reports whether the list has too many records, or too large ones.
func (l *endList) overLimit(keep *Limits) bool {
	if keep.EndBytes != 0 && l.weight() > keep.EndBytes {
		return true
	}
	return l.count > int(keep.EndMax) || l.detailBytes > maxDetailBytes
}

func (c *End) digest() uint64 {
	h := digest.MixString(digest.MixString(digest.MixString(c.Epoch, c.NS), c.ID), c.Service)
	h = digest.MixString(digest.MixString(h, c.Leader), c.Key)
	for _, v := range [...]uint64{
		c.Revision, uint64(c.At), uint64(c.Cause), c.Term, c.LastSeq, c.LastRenewalAgeMS,
		uint64(c.TTL), c.OverdueMS, c.Missed, uint64(c.LeaderStallMS), c.ended,
	} {
		h = digest.Mix(h, v)
	}
	if c.RenewedAt != 0 {
		h = digest.Mix(h, uint64(c.RenewedAt))
	}
	if c.EvictedBy != "" {
		h = digest.MixString(h, c.EvictedBy)
	}
	if c.Details != "" {
		h = digest.Mix(digest.MixString(h, string(c.Details)), uint64(c.Port)<<1|uint64(record.Bit(c.WithParent, 1)))
	}
	if c.Failed {
		h = digest.MixString(h, c.Reason)
	}
	if c.Drained {
		h = digest.Mix(h, 1)
	}
	if c.Granted != 0 {
		h = digest.Mix(h, uint64(c.Granted))
	}
	if c.pinned {
		h = digest.Mix(h, 2)
	}
	return h
}

// newest returns the newest certificate of an id, or nil.
func (k *endTable) newest(ns, id string) (newest *End) {
	for i := range k.lists {
		if c := k.lists[i].newest[core.Identity{NS: ns, ID: id}]; c != nil && (newest == nil || c.Revision > newest.Revision) {
			newest = c
		}
	}
	return newest
}

// AddEnd keeps the end record of the lease that ended last.
func (s *Store) AddEnd(c *End) {
	c.ended = s.core.ClusterMS
	s.ForgetPinned(c.identity())
	s.ends.insert(c)
	s.unflushed.endAdded(c)
}

// insert is add for a certificate that need not be flushed.
func (k *endTable) insert(c *End) {
	k.core.Sum += c.digest()
	list, ties := &k.lists[plainEnds], c.Details.Relations()
	if ties.IsChild() {
		list = &k.lists[childEnds]
	} else if ties.Pinged {
		list = &k.lists[pingedEnds]
	}
	if earlier := list.newest[c.identity()]; earlier != nil {
		c.earlier = earlier.Epoch
	}
	if list.last == nil {
		list.oldest = c
	} else {
		list.last.next = c
	}
	if list.last == nil || list.last.block.added == blockSize {
		c.block = new(endBlock)
	} else {
		c.block = list.last.block
	}
	c.block.last = c
	c.block.added++
	c.previous, list.last = list.last, c
	list.newest[c.identity()] = c
	k.byEpoch[c.Epoch] = c
	if c.pinned {
		k.pinned[c.identity()] = list
		k.pinnedBytes += c.textSize()
		return
	}
	list.due = cmp.Or(list.due, c)
	list.count++
	list.detailBytes += len(c.Details)
	list.textBytes += c.textSize()
	list.shares.add(c, c.queueName(&ties))
	k.made++
	if c.Key != "" {
		k.byKey[c.keyed()] = c
	}
}

// remove takes a certificate out of its list. It still leads to the next one.
func (k *endTable) remove(list *endList, c *End) {
	if c.previous == nil {
		list.oldest = c.next
	} else {
		c.previous.next = c.next
		c.block.summary = summary{} // the rest of the block may stay for long, and needs less memory
	}
	if c.next == nil {
		list.last = c.previous
	} else {
		c.next.previous = c.previous
	}
	if c.block.last == c {
		c.block.last = c.previous
	}
	c.previous, c.block = nil, nil
	if list.newest[c.identity()] == c {
		delete(list.newest, c.identity())
	}
	delete(k.byEpoch, c.Epoch)
	if c.pinned {
		delete(k.pinned, c.identity())
		k.pinnedBytes -= c.textSize()
	} else {
		k.uncount(list, c)
	}
}

// uncount takes a certificate out of the limits of its list, and frees its idempotency key.
func (k *endTable) uncount(list *endList, c *End) {
	for list.due != nil && (list.due == c || list.due.pinned) {
		list.due = list.due.next
	}
	list.shares.remove(c)
	list.count--
	k.removed++
	list.detailBytes -= len(c.Details)
	list.textBytes -= c.textSize()
	if c.Key != "" && k.byKey[c.keyed()] == c {
		delete(k.byKey, c.keyed())
	}
}

// forgetOld drops certificates that are too old, too many or too large, in bounded steps.
// A step also drops the earlier certificates of its id.
func (k *endTable) forgetOld(keep *Limits) {
	for i := range k.lists {
		list, age := &k.lists[i], keep.EndMS
		if i == pingedEnds {
			age = max(age, pingedEndMS)
		}
		for steps := ForgetFloor + 2*k.made; steps > 0 && list.due != nil; steps-- {
			old := list.due
			if k.core.ClusterMS-old.ended <= age {
				if !list.overLimit(keep) {
					break
				}
				if k.core.Rules >= core.EndShareRules {
					old = list.shares.victim()
				}
			}
			if !k.forgetWithEarlier(list, old) {
				break // skipping it could make it the newest end record of its id again
			}
			if i != pingedEnds {
				k.forgetPingedBefore(old)
			}
		}
	}
	k.made = 0
	k.unflushed.dropForgotten()
}

// forgetWithEarlier drops c and the earlier certificates of its id in the list, so that none of
// them becomes the id's newest end again. If children still need one, it drops none and returns false.
// It pins c instead if that is the newest end of a declared id.
func (k *endTable) forgetWithEarlier(list *endList, c *End) bool {
	for old := c; old != nil; old = k.before(old) {
		if k.core.Rules >= core.OrphanRules && k.leases.HasChildren(old.Epoch) {
			return false
		}
	}
	if k.declarations.IsDeclared(c.NS, c.ID) && k.newest(c.NS, c.ID) == c {
		k.pin(list, c)
		c = k.before(c)
	}
	for old := c; old != nil; old = k.before(old) {
		k.forget(list, old)
	}
	return true
}

// before returns the previous certificate of c's id in its list, or nil.
func (k *endTable) before(c *End) *End {
	if c.earlier == 0 {
		return nil
	}
	return k.byEpoch[c.earlier]
}

// forgetPingedBefore drops the certificates of an id's pinged leases if c came after them all.
// Otherwise an old death of the job would become the id's newest end again.
func (k *endTable) forgetPingedBefore(c *End) {
	list := &k.lists[pingedEnds]
	for old := list.newest[c.identity()]; old != nil && old.Revision < c.Revision; old = k.before(old) {
		k.forget(list, old)
	}
}

func (k *endTable) forget(list *endList, c *End) {
	k.remove(list, c)
	k.core.Sum -= c.digest()
	if c.stored {
		k.unflushed.noteDeleted(record.KindEndRecord, c.Revision)
	}
	c.dirty, c.stored = false, false
}
