package wheel

// node returns the node of an item that was linked before.
func (w *Wheel) node(item uint32) *node { return &w.nodes[item>>chunkBits][item%chunkSize] }

// link appends an item to a list. It must not be in another one.
func (w *Wheel) link(item uint32, to int) {
	for int(item>>chunkBits) >= len(w.nodes) {
		w.nodes = append(w.nodes, nil)
	}
	if w.nodes[item>>chunkBits] == nil {
		w.nodes[item>>chunkBits] = new([chunkSize]node)
	}

	n, l := w.node(item), &w.lists[to]
	n.list = uint16(to) + 1
	n.prev = l.tail
	n.next = 0
	if l.tail == 0 {
		l.head = item + 1
	} else {
		w.node(l.tail - 1).next = item + 1
	}
	l.tail = item + 1

	if to < firedList {
		w.length++
	}
	if to < levelSize {
		w.bits |= 1 << to
	}
}

// unlink removes an item from its list.
func (w *Wheel) unlink(item uint32) {
	n := w.node(item)
	from := int(n.list) - 1
	l := &w.lists[from]

	if n.prev == 0 {
		l.head = n.next
	} else {
		w.node(n.prev - 1).next = n.next
	}
	if n.next == 0 {
		l.tail = n.prev
	} else {
		w.node(n.next - 1).prev = n.prev
	}
	n.list = 0

	if from < firedList {
		w.length--
	}
	if from < levelSize && l.head == 0 {
		w.bits &^= 1 << from
	}
}
