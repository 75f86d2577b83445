package lease

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/digest"
)

// Attribute is the kind of property by which leases are indexed.
type Attribute uint8

// The attributes.
const (
	ByNamespace Attribute = iota + 1
	ByService
	ByTag
	ByMeta
	ByOwner
	ByParent
	ByUnready // the state is not Alive

	LastAttribute = ByUnready
)

// Set names the leases of a namespace that have one value of an attribute. It is a hash, so it may
// include other leases, and is valid for one Table only.
type Set uint32

// SetOf returns the set of an attribute. Only ByMeta has a value; ByNamespace and ByUnready have no key.
func (r *Reader) SetOf(kind Attribute, ns, key, value string) Set {
	return Set(r.index.hash(kind, ns, key, value))
}

// Count returns the number of leases in a set.
func (r *Reader) Count(set Set) int { return int(r.index.counts[uint32(set)]) }

// Visit visits the leases of a set, sorted by id, until visit returns false. It starts at id, or
// after id if beyond is true.
func (r *Reader) Visit(set Set, id string, beyond bool, visit func(slot uint32, id string) bool) {
	x := &r.index
	hash := uint32(set)
	place := func(p posting, known string) bool {
		if p.hash() != hash {
			return p.hash() < hash
		}
		c := x.compare(p, known, id)
		return c < 0 || c == 0 && beyond
	}

	x.ascend(place, func(p posting) bool {
		return p.hash() == hash && visit(p.slot(), x.id(p))
	})
}

// index finds the leases of a namespace, service, tag, meta pair, owner or parent, sorted by id. One tree
// holds all of them under hashes, so that an attribute that only one lease has takes no
// more memory than others. Two attributes may have the same hash, so callers have to check
// each lease that they find.
type index struct {
	order
	counts map[uint32]uint32 // postings of each hash
	seed   maphash.Seed      // so that nobody can choose ids that collide
	slab   *slab
	groups *groups

	postings int // the sum of counts
}

func (x *index) init(leases *slab, g *groups) {
	*x = index{
		counts: make(map[uint32]uint32),
		seed:   maphash.MakeSeed(),
		slab:   leases,
		groups: g,
	}
	x.order.id = x.id
}

// placeOf returns the place of a posting whose lease has that id. Postings are sorted by
// hash, then by id, and by slot if two namespaces have the same hash.
func (x *index) placeOf(p posting, id string) before {
	return func(q posting, known string) bool {
		if p.hash() != q.hash() {
			return q.hash() < p.hash()
		}
		if c := x.compare(q, known, id); c != 0 {
			return c < 0
		}
		return q.slot() < p.slot()
	}
}

// compare compares the id of a posting with another id. known is the id of the posting, or
// "" if it has to be looked up.
func (x *index) compare(p posting, known, id string) int {
	if known == "" {
		known = x.id(p)
	}
	return strings.Compare(known, id)
}

func (x *index) id(p posting) string { return x.slab.At(p.slot()).ID() }

// hash returns the hash of an attribute. It is valid in this process only.
func (x *index) hash(kind Attribute, ns, key, value string) uint32 {
	h := digest.Mix(maphash.String(x.seed, ns), uint64(kind))
	if key != "" {
		h = digest.Mix(h, maphash.String(x.seed, key))
	}
	if value != "" {
		h = digest.Mix(h, maphash.String(x.seed, value))
	}
	return uint32(h)
}

// eachHash calls f with the hash of every attribute of a lease.
func (x *index) eachHash(l *Live, f func(hash uint32)) {
	g := x.groups.Group(l.Group)
	f(x.hash(ByNamespace, g.NS(), "", ""))
	if g.Service != "" {
		f(x.hash(ByService, g.NS(), g.Service, ""))
	}
	if l.State != Alive {
		f(x.hash(ByUnready, g.NS(), "", ""))
	}

	l.Packed.Details().Attributes(func(kind Attribute, key, value string) bool {
		f(x.hash(kind, g.NS(), key, value))
		return true
	})
}

func (x *index) addLease(slot uint32) {
	l := x.slab.At(slot)
	id := l.ID()
	x.eachHash(l, func(h uint32) { x.addPosting(newPosting(h, slot), id) })
}

// removeLease removes a lease, which must not have changed since it was added.
func (x *index) removeLease(slot uint32) {
	l := x.slab.At(slot)
	id := l.ID()
	x.eachHash(l, func(h uint32) { x.removePosting(newPosting(h, slot), id) })
}

// moveLease indexes a lease under the state that it is about to get.
func (x *index) moveLease(slot uint32, to State) {
	l := x.slab.At(slot)
	ns := x.groups.Group(l.Group).NS()
	p := newPosting(x.hash(ByUnready, ns, "", ""), slot)
	if to != Alive {
		x.addPosting(p, l.ID())
		return
	}

	// Another attribute of the lease may have the same hash, and then still needs the posting.
	uses := 0
	x.eachHash(l, func(h uint32) {
		if h == p.hash() {
			uses++
		}
	})
	if uses == 1 {
		x.removePosting(p, l.ID())
	}
}

func (x *index) addPosting(p posting, id string) {
	if x.insert(p, x.placeOf(p, id)) {
		x.counts[p.hash()]++
		x.postings++
	}
}

func (x *index) removePosting(p posting, id string) {
	if !x.remove(p, x.placeOf(p, id)) {
		return
	}

	x.postings--
	x.counts[p.hash()]--
	if x.counts[p.hash()] == 0 {
		delete(x.counts, p.hash())
	}
}

// addAllLeases fills an empty index with all leases of the slab. It sorts the ids once instead of
// once for each attribute.
func (x *index) addAllLeases() {
	var postings []posting
	for _, n := range x.slotsByID() {
		x.eachHash(x.slab.At(n.slot), func(h uint32) { postings = append(postings, newPosting(h, n.slot)) })
	}
	postings = slices.Compact(sortByHash(postings))

	for _, p := range postings {
		x.counts[p.hash()]++
	}
	x.postings = len(postings)
	x.fillTree(postings)
}

// slotWithID pairs a slot with the id of its lease, so that sorting need not read leases.
type slotWithID struct {
	id   string
	slot uint32
}

// slotsByID returns all leases of the slab, sorted by id.
func (x *index) slotsByID() []slotWithID {
	all := make([]slotWithID, 0, x.slab.live)
	x.slab.Each(func(slot uint32, l *Live) { all = append(all, slotWithID{id: l.ID(), slot: slot}) })
	slices.SortFunc(all, func(a, b slotWithID) int {
		return cmp.Or(strings.Compare(a.id, b.id), cmp.Compare(a.slot, b.slot))
	})
	return all
}

// sortByHash sorts postings by hash, and keeps the order of postings with the same hash. It is
// a radix sort, since comparing millions takes seconds. It overwrites its argument.
func sortByHash(postings []posting) []posting {
	spare := make([]posting, len(postings))
	for shift := 32; shift < 64; shift += 8 {
		var starts [257]int
		for _, p := range postings {
			starts[1+int(byte(p>>shift))]++
		}

		for i := range 256 {
			starts[i+1] += starts[i]
		}

		for _, p := range postings {
			at := &starts[byte(p>>shift)]
			spare[*at] = p
			*at++
		}
		postings, spare = spare, postings
	}
	return postings
}
