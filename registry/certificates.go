package registry

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// The limits of certificates until a Serve sets others.
const (
	defaultCertificateMS  = 24 * 60 * 60 * 1000
	defaultCertificateMax = 100_000
)

// pingedCertificateMS is the least age up to which the certificates of pinged leases are kept, so
// that a monthly job is still missed at its next run. It is part of the rules.
const pingedCertificateMS = 40 * 24 * 60 * 60 * 1000

// The lists of certificates. Each has the whole limits of count and size, so that short-lived
// children do not push out the others, and no other leases push out a dead job.
const (
	plainEnds = iota
	childEnds
	pingedEnds
	endLists
)

// maxDetailBytes limits the details in one list of certificates. It is part of the rules.
const maxDetailBytes = 256 << 20

// certificateOverhead is the weight of a certificate without its strings. It is part of the rules.
const certificateOverhead = 512

// forgetFloor is how many certificates, and how many events, one entry may forget in
// addition to twice those that it makes. So a shorter retention takes effect in steps, none
// of which takes long.
const forgetFloor = 1000

// certificate is a kept Certificate, with the fields by which it is found and forgotten.
type certificate struct {
	lease.EndRecord
	key     string // idempotency key of the ended epoch
	ended   uint64 // cluster time
	granted int64  // wall time; 0 below FleetRules
	drained bool   // see Grant.Continues
	pinned  bool   // see end_declared.go

	dirty  bool // the next Flush writes it
	stored bool // the durable image has it

	previous, next *certificate // in its list
	block          *endBlock
	earlier        uint64 // epoch of the id's previous certificate in its list, which may be forgotten

	queue        *endQueue
	older, newer *certificate // in its queue
}

// endBlock is a run of certificates in a list, which a Sieve can skip.
type endBlock struct {
	summary
	last  *certificate
	added int // it is full at blockSize, even if some were removed
}

// keyed is an Idempotency-Key with the id for which it was used.
type keyed struct {
	core.Identity
	key string
}

// certificates holds the kept end records, and keeps them in the digest and in the durable image. It has
// no package of its own, because results point into its records to a Certificate.
type certificates struct {
	core       *core.State
	leases     *lease.Reader // children need the end record of their parent, see endOrphan
	image      *image
	isDeclared func(ns, id string) bool

	lists   [endLists]certificateList
	made    int // certificates added since old ones were last forgotten
	removed int // certificates forgotten since the load
	byEpoch map[uint64]*certificate
	byKey   map[keyed]*certificate
	pinned  map[core.Identity]*certificateList // the list that has the pinned record of an id
	loading []*certificate

	pinnedBytes int // the textSize of the pinned records
}

// certificateList is a list of certificates, oldest first.
type certificateList struct {
	oldest, last *certificate
	due          *certificate // the oldest that is not pinned
	count        int          // without the pinned ones
	detailBytes  int          // likewise
	textBytes    int          // likewise, by textSize
	newest       map[core.Identity]*certificate
	shares       endShares
}

func newCertificates(shared *core.State, leases *lease.Reader, unflushed *image, isDeclared func(ns, id string) bool) *certificates {
	k := &certificates{
		core: shared, leases: leases, image: unflushed, isDeclared: isDeclared,
		byEpoch: make(map[uint64]*certificate), byKey: make(map[keyed]*certificate), pinned: make(map[core.Identity]*certificateList),
	}
	for i := range k.lists {
		k.lists[i].newest = make(map[core.Identity]*certificate)
		k.lists[i].shares.namespaces = make(map[string]*endShare)
	}
	return k
}

func (c *certificate) identity() core.Identity { return core.Identity{NS: c.NS, ID: c.ID} }
func (c *certificate) keyed() keyed            { return keyed{c.identity(), c.key} }

// textSize returns the length of the strings that a record shares with no other. It is part of the rules.
func (c *certificate) textSize() int { return len(c.ID) + len(c.key) + len(c.Details) + len(c.Reason) }

// weight returns what counts towards Retention.CertificateBytes.
func (l *certificateList) weight() uint64 { return uint64(l.count*certificateOverhead + l.textBytes) }

// overLimit reports whether the list has too many records, or too large ones.
func (l *certificateList) overLimit(keep *Retention) bool {
	if keep.CertificateBytes != 0 && l.weight() > keep.CertificateBytes {
		return true
	}
	return l.count > int(keep.CertificateMax) || l.detailBytes > maxDetailBytes
}

func (c *certificate) digest() uint64 {
	h := digest.MixString(digest.MixString(digest.MixString(c.Epoch, c.NS), c.ID), c.Service)
	h = digest.MixString(digest.MixString(h, c.Leader), c.key)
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
	if c.drained {
		h = digest.Mix(h, 1)
	}
	if c.granted != 0 {
		h = digest.Mix(h, uint64(c.granted))
	}
	if c.pinned {
		h = digest.Mix(h, 2)
	}
	return h
}

// ofEpoch returns the kept certificate of an epoch of that id, or nil.
func (k *certificates) ofEpoch(ns, id string, epoch uint64) *certificate {
	c := k.byEpoch[epoch]
	if c == nil || c.NS != ns || c.ID != id {
		return nil
	}
	return c
}

// newest returns the newest certificate of an id, or nil.
func (k *certificates) newest(ns, id string) (newest *certificate) {
	for i := range k.lists {
		if c := k.lists[i].newest[core.Identity{NS: ns, ID: id}]; c != nil && (newest == nil || c.Revision > newest.Revision) {
			newest = c
		}
	}
	return newest
}

// add appends the certificate of the lease that ended last.
func (k *certificates) add(c *certificate) {
	k.forgetPinned(c.identity())
	k.insert(c)
	k.image.certificateAdded(c)
}

// insert is add for a certificate that need not be flushed.
func (k *certificates) insert(c *certificate) {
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
	if c.key != "" {
		k.byKey[c.keyed()] = c
	}
}

// remove takes a certificate out of its list. It still leads to the next one.
func (k *certificates) remove(list *certificateList, c *certificate) {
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
func (k *certificates) uncount(list *certificateList, c *certificate) {
	for list.due != nil && (list.due == c || list.due.pinned) {
		list.due = list.due.next
	}
	list.shares.remove(c)
	list.count--
	k.removed++
	list.detailBytes -= len(c.Details)
	list.textBytes -= c.textSize()
	if c.key != "" && k.byKey[c.keyed()] == c {
		delete(k.byKey, c.keyed())
	}
}

// forgetOld drops certificates that are too old, too many or too large, in bounded steps.
// A step also drops the earlier certificates of its id.
func (k *certificates) forgetOld(keep *Retention) {
	for i := range k.lists {
		list, age := &k.lists[i], keep.CertificateMS
		if i == pingedEnds {
			age = max(age, pingedCertificateMS)
		}
		for steps := forgetFloor + 2*k.made; steps > 0 && list.due != nil; steps-- {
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
	k.image.dropForgotten()
}

// forgetWithEarlier drops c and the earlier certificates of its id in the list, so that none of
// them becomes the id's newest end again. If children still need one, it drops none and returns false.
// It pins c instead if that is the newest end of a declared id.
func (k *certificates) forgetWithEarlier(list *certificateList, c *certificate) bool {
	for old := c; old != nil; old = k.before(old) {
		if k.core.Rules >= core.OrphanRules && k.leases.HasChildren(old.Epoch) {
			return false
		}
	}
	if k.isDeclared(c.NS, c.ID) && k.newest(c.NS, c.ID) == c {
		k.pin(list, c)
		c = k.before(c)
	}
	for old := c; old != nil; old = k.before(old) {
		k.forget(list, old)
	}
	return true
}

// before returns the previous certificate of c's id in its list, or nil.
func (k *certificates) before(c *certificate) *certificate {
	if c.earlier == 0 {
		return nil
	}
	return k.byEpoch[c.earlier]
}

// forgetPingedBefore drops the certificates of an id's pinged leases if c came after them all.
// Otherwise an old death of the job would become the id's newest end again.
func (k *certificates) forgetPingedBefore(c *certificate) {
	list := &k.lists[pingedEnds]
	for old := list.newest[c.identity()]; old != nil && old.Revision < c.Revision; old = k.before(old) {
		k.forget(list, old)
	}
}

func (k *certificates) forget(list *certificateList, c *certificate) {
	k.remove(list, c)
	k.core.Sum -= c.digest()
	if c.stored {
		k.image.recordLost(record.KindEndRecord, c.Revision)
	}
	c.dirty, c.stored = false, false
}

// load adds the record of a revision. It is in no list before loaded.
func (k *certificates) load(revision uint64, r *reader) error {
	c := r.certificateRecord()
	if err := r.err(); err != nil {
		return err
	}
	switch revision {
	case c.Revision:
	case c.Epoch:
		return fmt.Errorf("end record of epoch %d has the key format of an older, unsupported build: %w", c.Epoch, record.ErrInconsistent)
	default:
		return fmt.Errorf("end record of epoch %d: %w", c.Epoch, record.ErrInconsistent)
	}
	k.loading = append(k.loading, c)
	return nil
}

// loaded ends a load. Call it after lease.Table.Loaded.
func (k *certificates) loaded(live *lease.Table) error {
	list := k.loading
	slices.SortFunc(list, func(a, b *certificate) int { return cmp.Compare(a.Revision, b.Revision) })
	for i, c := range list {
		_, alive := live.FindEpoch(c.Epoch)
		if alive || c.Revision > k.core.Revision || c.ended > k.core.ClusterMS || i > 0 && list[i-1].Revision == c.Revision {
			return fmt.Errorf("end record of epoch %d: %w", c.Epoch, record.ErrInconsistent)
		}
		k.insert(c)
	}
	k.made, k.loading = 0, nil
	return nil
}

// Certificate returns the newest certificate of an id that is kept.
func (s *State) Certificate(ns, id string) (lease.EndRecord, bool) {
	c := s.certificates.newest(ns, id)
	if c == nil {
		return lease.EndRecord{}, false
	}
	return c.EndRecord, true
}

// EndRecordOf returns the certificate of an ended epoch.
func (s *State) EndRecordOf(epoch uint64) (lease.EndRecord, bool) {
	c := s.certificates.byEpoch[epoch]
	if c == nil {
		return lease.EndRecord{}, false
	}
	return c.EndRecord, true
}
