package registry

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// attribute is the kind of property by which leases are indexed.
type attribute uint8

const (
	byNamespace attribute = iota + 1
	byService
	byTag
	byMeta
	byOwner
	byParent
	byUnready // the state is not Alive
	byID      // only in a Sieve
	byPrefix  // the first 1, 2, 4, 8 and so on bytes of the id; only in a Sieve
	byType    // of the event; only in a Sieve

	lastAttribute = byType
)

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
}

func newIndex(leases *slab, g *groups) *index {
	x := &index{counts: make(map[uint32]uint32), seed: maphash.MakeSeed(), slab: leases, groups: g}
	x.order.id = x.id
	return x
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

func (x *index) id(p posting) string { return x.slab.at(p.slot()).packed.id() }

// hash returns the hash of an attribute. It is valid in this process only.
func (x *index) hash(kind attribute, ns, key, value string) uint32 {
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
func (x *index) eachHash(l *lease, f func(hash uint32)) {
	g := x.groups.at(l.group)
	f(x.hash(byNamespace, g.ns.name, "", ""))
	if g.service != "" {
		f(x.hash(byService, g.ns.name, g.service, ""))
	}
	if l.state != Alive {
		f(x.hash(byUnready, g.ns.name, "", ""))
	}
	l.packed.details().attributes(func(kind attribute, key, value string) bool {
		f(x.hash(kind, g.ns.name, key, value))
		return true
	})
}

func (x *index) addLease(slot uint32) {
	l := x.slab.at(slot)
	id := l.packed.id()
	x.eachHash(l, func(h uint32) { x.addPosting(newPosting(h, slot), id) })
}

// removeLease removes a lease, which must not have changed since it was added.
func (x *index) removeLease(slot uint32) {
	l := x.slab.at(slot)
	id := l.packed.id()
	x.eachHash(l, func(h uint32) { x.removePosting(newPosting(h, slot), id) })
}

// moveLease indexes a lease under the state that it is about to get.
func (x *index) moveLease(slot uint32, to LeaseState) {
	l := x.slab.at(slot)
	p := newPosting(x.hash(byUnready, x.groups.at(l.group).ns.name, "", ""), slot)
	if to != Alive {
		x.addPosting(p, l.packed.id())
		return
	}
	shared := 0 // another attribute of the lease may have the same hash, and needs the posting
	x.eachHash(l, func(h uint32) { shared += int(record.Bit(h == p.hash(), 1)) })
	if shared == 1 {
		x.removePosting(p, l.packed.id())
	}
}

func (x *index) addPosting(p posting, id string) {
	if x.insert(p, x.placeOf(p, id)) {
		x.counts[p.hash()]++
	}
}

func (x *index) removePosting(p posting, id string) {
	if !x.remove(p, x.placeOf(p, id)) {
		return
	}
	if x.counts[p.hash()]--; x.counts[p.hash()] == 0 {
		delete(x.counts, p.hash())
	}
}

// visitFrom visits the slots with that hash whose id is at least id, or with beyond greater than
// id, sorted by id.
func (x *index) visitFrom(hash uint32, id string, beyond bool, visit func(slot uint32, id string) bool) {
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

// addAllLeases fills an empty index with all leases of the slab. It sorts the ids once instead of
// once for each attribute.
func (x *index) addAllLeases() {
	var postings []posting
	for _, n := range x.slotsByID() {
		x.eachHash(x.slab.at(n.slot), func(h uint32) { postings = append(postings, newPosting(h, n.slot)) })
	}
	postings = slices.Compact(byHash(postings))
	for _, p := range postings {
		x.counts[p.hash()]++
	}
	x.fillTree(postings)
}

// entitled is a slot and the id of its lease, so that sorting need not read leases.
type entitled struct {
	id   string
	slot uint32
}

// slotsByID returns all leases of the slab, sorted by id.
func (x *index) slotsByID() []entitled {
	all := make([]entitled, 0, x.slab.live)
	x.slab.each(func(slot uint32, l *lease) { all = append(all, entitled{l.packed.id(), slot}) })
	slices.SortFunc(all, func(a, b entitled) int {
		return cmp.Or(strings.Compare(a.id, b.id), cmp.Compare(a.slot, b.slot))
	})
	return all
}

// byHash sorts postings by hash, and keeps the order of postings with the same hash. It is
// a radix sort, since comparing millions takes seconds. It overwrites its argument.
func byHash(postings []posting) []posting {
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

// posting says that the lease in a slot has an attribute. The hash of the attribute is in
// the upper 32 bits, the slot in the lower ones.
type posting uint64

func newPosting(hash, slot uint32) posting { return posting(hash)<<32 | posting(slot) }

func (p posting) hash() uint32 { return uint32(p >> 32) }
func (p posting) slot() uint32 { return uint32(p) }

// order is a B+ tree of postings. It does not know by what they are sorted: callers give a
// place as a predicate that is true for the postings before it. So concurrent readers can
// seek an id that no lease has, and an item takes eight bytes. google/btree compares items
// with items and would need sixteen.
type order struct {
	root *orderNode
	id   idOf
	// neighbor is the slot behind which a posting was last inserted. It is only a guess for the
	// next insert: leases with adjacent ids tend to have the same attributes.
	neighbor uint32
}

// idOf returns the id of the lease that a posting in the tree stands for.
type idOf func(posting) string

// before tells whether a posting is before the place that a caller seeks. id is the id of
// its lease, or "" if it has to be looked up.
type before func(p posting, id string) bool

// orderMax is the largest number of items in a node. A leaf has at most 1 KiB.
const orderMax = 128

// orderNode is a leaf or an inner node. An inner node has the first posting of each child
// and its id, so that a search reads no leases on its way down. These are always up to
// date: a posting that was removed must not be compared, since its slot may hold another
// lease.
type orderNode struct {
	items []posting
	kids  []*orderNode // nil in a leaf
	ids   []string     // of the items, nil in a leaf
}

// least returns the first posting below n, and its id.
func (n *orderNode) least(id idOf) (posting, string) {
	if n.kids == nil {
		return n.items[0], id(n.items[0])
	}
	return n.items[0], n.ids[0]
}

// addChild puts a child into an inner node, as its i-th.
func (n *orderNode) addChild(i int, kid *orderNode, id idOf) {
	p, name := kid.least(id)
	n.items = slices.Insert(n.items, i, p)
	n.kids = slices.Insert(n.kids, i, kid)
	n.ids = slices.Insert(n.ids, i, name)
}

// updateLeast copies the first posting of child i, which may have changed.
func (n *orderNode) updateLeast(i int, id idOf) {
	if n.items[i] != n.kids[i].items[0] {
		n.items[i], n.ids[i] = n.kids[i].least(id)
	}
}

// newParent returns an inner node with these children.
func newParent(kids []*orderNode, id idOf) *orderNode {
	n := new(orderNode)
	for i, kid := range kids {
		n.addChild(i, kid, id)
	}
	return n
}

// fillTree puts sorted postings into an empty tree.
func (o *order) fillTree(sorted []posting) {
	var row []*orderNode
	for leaf := range slices.Chunk(sorted, orderMax) {
		row = append(row, &orderNode{items: slices.Clone(leaf)})
	}
	for len(row) > 1 {
		row = o.newParents(row)
	}
	if len(row) == 1 {
		o.root = row[0]
	}
}

func (o *order) newParents(row []*orderNode) (above []*orderNode) {
	for kids := range slices.Chunk(row, orderMax) {
		above = append(above, newParent(kids, o.id))
	}
	return above
}

// insert adds p at its place and tells whether it was absent.
func (o *order) insert(p posting, place before) bool {
	if o.root == nil {
		o.root = &orderNode{}
	}
	split, added := o.root.insert(p, place, o)
	if split != nil {
		o.root = newParent([]*orderNode{o.root, split}, o.id)
	}
	return added
}

// insert returns the new right sibling of n if n had to be split.
func (n *orderNode) insert(p posting, place before, o *order) (split *orderNode, added bool) {
	if n.kids == nil {
		i := n.searchBehind(newPosting(p.hash(), o.neighbor), place)
		if i < len(n.items) && n.items[i] == p {
			return nil, false
		}
		if i > 0 && n.items[i-1].hash() == p.hash() {
			o.neighbor = n.items[i-1].slot()
		}
		n.items = slices.Insert(n.items, i, p)
		return n.split(i), true
	}
	i := n.child(n.search(place), p)
	below, added := n.kids[i].insert(p, place, o)
	n.updateLeast(i, o.id)
	if below == nil {
		return nil, added
	}
	n.addChild(i+1, below, o.id)
	return n.split(i + 1), added
}

// search returns the index of the first item of n that is not before a place.
func (n *orderNode) search(place before) int {
	low, high := 0, len(n.items)
	for low < high {
		if mid := (low + high) / 2; place(n.items[mid], n.name(mid)) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// searchBehind is search for a leaf, but it first tries the place behind a guess. That reads two
// leases instead of seven, each of which may miss the CPU's cache.
func (n *orderNode) searchBehind(guess posting, place before) int {
	i := slices.Index(n.items, guess) + 1
	if i > 0 && (i == len(n.items) || !place(n.items[i], "")) && place(guess, "") {
		return i
	}
	return n.search(place)
}

// name returns the id of item i, "" in a leaf.
func (n *orderNode) name(i int) string {
	if n.ids == nil {
		return ""
	}
	return n.ids[i]
}

// child returns the index of the child of n that has p or would have it. i is the result
// of search for the place of p.
func (n *orderNode) child(i int, p posting) int {
	if i > 0 && (i == len(n.items) || n.items[i] != p) {
		return i - 1
	}
	return i
}

// split divides a node that has too many items after an insert at i, and returns the new
// right half. It divides in the middle, but at the end if the node grew there, so that
// rising ids leave full nodes behind.
func (n *orderNode) split(i int) *orderNode {
	if len(n.items) <= orderMax {
		return nil
	}
	cut := len(n.items) / 2
	if i == len(n.items)-1 {
		cut = i
	}
	right := &orderNode{items: slices.Clone(n.items[cut:])}
	n.items = slices.Clone(n.items[:cut])
	if n.kids != nil {
		right.kids, right.ids = slices.Clone(n.kids[cut:]), slices.Clone(n.ids[cut:])
		n.kids, n.ids = slices.Clone(n.kids[:cut]), slices.Clone(n.ids[:cut])
	}
	return right
}

// remove takes p out and tells whether it was there.
func (o *order) remove(p posting, place before) bool {
	if o.root == nil || !o.root.remove(p, place, o.id) {
		return false
	}
	for len(o.root.kids) == 1 {
		o.root = o.root.kids[0]
	}
	return true
}

// remove finds p in its leaf by comparing the postings themselves, which is faster than to
// look up the id of a single one.
func (n *orderNode) remove(p posting, place before, id idOf) bool {
	if n.kids == nil {
		i := slices.Index(n.items, p)
		if i < 0 {
			return false
		}
		n.items = slices.Delete(n.items, i, i+1)
		return true
	}
	i := n.child(n.search(place), p)
	if !n.kids[i].remove(p, place, id) {
		return false
	}
	n.rebalance(i, id)
	return true
}

// rebalance repairs n after a posting below child i was removed. It updates the child's
// first posting, removes a child that is empty, and merges one that fits into its
// neighbour.
func (n *orderNode) rebalance(i int, id idOf) {
	if len(n.kids[i].items) == 0 {
		n.removeChild(i)
		return
	}
	n.updateLeast(i, id)
	if i == len(n.kids)-1 {
		i--
	}
	if i < 0 || len(n.kids[i].items)+len(n.kids[i+1].items) > orderMax/2 {
		return
	}
	left, right := n.kids[i], n.kids[i+1]
	left.items = append(left.items, right.items...)
	left.kids = append(left.kids, right.kids...)
	left.ids = append(left.ids, right.ids...)
	n.removeChild(i + 1)
}

func (n *orderNode) removeChild(i int) {
	n.items = slices.Delete(n.items, i, i+1)
	n.kids = slices.Delete(n.kids, i, i+1)
	n.ids = slices.Delete(n.ids, i, i+1)
}

// ascend calls yield with every posting from a place on until yield returns
// false.
func (o *order) ascend(from before, yield func(posting) bool) {
	if o.root != nil {
		o.root.ascend(from, yield)
	}
}

func (n *orderNode) ascend(from before, yield func(posting) bool) bool {
	i := n.search(from)
	if n.kids == nil {
		return eachPosting(n.items[i:], yield)
	}
	i = max(0, i-1)
	return n.kids[i].ascend(from, yield) && n.visitChildren(i+1, yield)
}

// visitChildren visits the postings below n, beginning with its child i.
func (n *orderNode) visitChildren(i int, yield func(posting) bool) bool {
	for _, kid := range n.kids[i:] {
		if !kid.visitChildren(0, yield) {
			return false
		}
	}
	return n.kids != nil || eachPosting(n.items, yield)
}

func eachPosting(items []posting, yield func(posting) bool) bool {
	for _, p := range items {
		if !yield(p) {
			return false
		}
	}
	return true
}
