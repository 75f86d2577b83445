package lease

import "slices"

// posting says that the lease in a slot has an attribute. The hash of the attribute is in
// the upper 32 bits, the slot in the lower ones.
type posting uint64

func newPosting(hash, slot uint32) posting { return posting(hash)<<32 | posting(slot) }

func (p posting) hash() uint32 { return uint32(p >> 32) }
func (p posting) slot() uint32 { return uint32(p) }

// order is a B+ tree of postings. It does not know their sort order: callers give a
// place as a predicate that is true for the postings before it. So concurrent readers can
// seek an id that no lease has, and an item takes eight bytes. google/btree compares items
// with items and would need sixteen.
type order struct {
	root *orderNode
	id   idOf
	// neighbor is the slot after which a posting was last inserted. It is only a guess for the
	// next insert: leases with adjacent ids tend to have the same attributes.
	neighbor uint32
}

// idOf returns the id of the lease that a posting in the tree stands for.
type idOf func(posting) string

// before reports whether a posting is before the place that a caller seeks. id is the id of
// its lease, or "" if it has to be looked up.
type before func(p posting, id string) bool

// orderMax is the largest number of items in a node. A leaf has at most 1 KiB.
const orderMax = 128

// orderNode is a leaf or an inner node. An inner node has the first posting of each child
// and its id, so that a search reads no leases on its way down. These are always up to
// date: a posting that was removed must not be compared, since its slot may hold another
// lease.
type orderNode struct {
	items    []posting
	children []*orderNode // nil in a leaf
	ids      []string     // of the items, nil in a leaf
}

// least returns the first posting below n, and its id.
func (n *orderNode) least(id idOf) (posting, string) {
	if n.children == nil {
		return n.items[0], id(n.items[0])
	}
	return n.items[0], n.ids[0]
}

// addChild puts a child into an inner node, as its i-th.
func (n *orderNode) addChild(i int, node *orderNode, id idOf) {
	p, leastID := node.least(id)
	n.items = slices.Insert(n.items, i, p)
	n.children = slices.Insert(n.children, i, node)
	n.ids = slices.Insert(n.ids, i, leastID)
}

// updateLeast copies the first posting of child i, which may have changed.
func (n *orderNode) updateLeast(i int, id idOf) {
	if n.items[i] != n.children[i].items[0] {
		n.items[i], n.ids[i] = n.children[i].least(id)
	}
}

// newParent returns an inner node with these children.
func newParent(children []*orderNode, id idOf) *orderNode {
	n := new(orderNode)
	for i, node := range children {
		n.addChild(i, node, id)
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
	for children := range slices.Chunk(row, orderMax) {
		above = append(above, newParent(children, o.id))
	}
	return above
}

// insert adds p at its place and reports whether it was absent.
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
	if n.children == nil {
		i := n.searchAfter(newPosting(p.hash(), o.neighbor), place)
		if i < len(n.items) && n.items[i] == p {
			return nil, false
		}
		if i > 0 && n.items[i-1].hash() == p.hash() {
			o.neighbor = n.items[i-1].slot()
		}
		n.items = slices.Insert(n.items, i, p)
		return n.split(i), true
	}

	i := n.childIndex(n.search(place), p)
	below, added := n.children[i].insert(p, place, o)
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
		mid := (low + high) / 2
		if place(n.items[mid], n.idAt(mid)) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// searchAfter is search for a leaf, but it first tries the place after a guess. That reads two
// leases instead of seven, each of which may miss the CPU's cache.
func (n *orderNode) searchAfter(guess posting, place before) int {
	i := slices.Index(n.items, guess) + 1
	if i > 0 {
		nextIsBefore := i < len(n.items) && place(n.items[i], "")
		if !nextIsBefore && place(guess, "") {
			return i
		}
	}
	return n.search(place)
}

// idAt returns the id of item i, "" in a leaf.
func (n *orderNode) idAt(i int) string {
	if n.ids == nil {
		return ""
	}
	return n.ids[i]
}

// childIndex returns the index of the child of n that has p or would have it. i is the result
// of search for the place of p.
func (n *orderNode) childIndex(i int, p posting) int {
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
	if n.children != nil {
		right.children = slices.Clone(n.children[cut:])
		right.ids = slices.Clone(n.ids[cut:])
		n.children = slices.Clone(n.children[:cut])
		n.ids = slices.Clone(n.ids[:cut])
	}
	return right
}

// remove deletes p and reports whether it was present.
func (o *order) remove(p posting, place before) bool {
	if o.root == nil || !o.root.remove(p, place, o.id) {
		return false
	}

	for len(o.root.children) == 1 {
		o.root = o.root.children[0]
	}
	return true
}

// remove finds p in its leaf by comparing the postings themselves, which is faster than looking
// up even one id.
func (n *orderNode) remove(p posting, place before, id idOf) bool {
	if n.children == nil {
		i := slices.Index(n.items, p)
		if i < 0 {
			return false
		}
		n.items = slices.Delete(n.items, i, i+1)
		return true
	}

	i := n.childIndex(n.search(place), p)
	if !n.children[i].remove(p, place, id) {
		return false
	}
	n.rebalance(i, id)
	return true
}

// rebalance repairs n after a posting below child i was removed. It updates the child's
// first posting, removes a child that is empty, and merges one that fits into its
// neighbor.
func (n *orderNode) rebalance(i int, id idOf) {
	if len(n.children[i].items) == 0 {
		n.removeChild(i)
		return
	}
	n.updateLeast(i, id)

	if i == len(n.children)-1 {
		i--
	}
	if i < 0 || len(n.children[i].items)+len(n.children[i+1].items) > orderMax/2 {
		return
	}

	left, right := n.children[i], n.children[i+1]
	left.items = append(left.items, right.items...)
	left.children = append(left.children, right.children...)
	left.ids = append(left.ids, right.ids...)
	n.removeChild(i + 1)
}

func (n *orderNode) removeChild(i int) {
	n.items = slices.Delete(n.items, i, i+1)
	n.children = slices.Delete(n.children, i, i+1)
	n.ids = slices.Delete(n.ids, i, i+1)
}

// ascend calls yield with every posting at or after a place, until yield returns false.
func (o *order) ascend(from before, yield func(posting) bool) {
	if o.root != nil {
		o.root.ascend(from, yield)
	}
}

func (n *orderNode) ascend(from before, yield func(posting) bool) bool {
	i := n.search(from)
	if n.children == nil {
		return eachPosting(n.items[i:], yield)
	}

	i = max(0, i-1)
	return n.children[i].ascend(from, yield) && n.visitChildren(i+1, yield)
}

// visitChildren visits the postings below n, beginning with its child i.
func (n *orderNode) visitChildren(i int, yield func(posting) bool) bool {
	for _, node := range n.children[i:] {
		if !node.visitChildren(0, yield) {
			return false
		}
	}
	return n.children != nil || eachPosting(n.items, yield)
}

func eachPosting(items []posting, yield func(posting) bool) bool {
	for _, p := range items {
		if !yield(p) {
			return false
		}
	}
	return true
}
