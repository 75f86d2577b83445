// Package wheel is a hierarchical timing wheel for numbered items. It does not read a clock:
// the caller gives the time in ticks, which may have any length. An item takes 16 bytes, and
// the caller limits the work of each call.
package wheel

import "math/bits"

const (
	levelBits = 6
	levelSize = 1 << levelBits
	levels    = 5

	firedList  = levels * levelSize
	parkedList = firedList + 1
	aheadList  = parkedList + 1
	lists      = aheadList + 1

	chunkBits = 10
	chunkSize = 1 << chunkBits
)

// Horizon is how many ticks ahead an item can be scheduled. An item with a later time is
// scheduled at the horizon. That is half of what the levels span, so that no item is put into
// a list that is being emptied.
const Horizon = 1 << (levels*levelBits - 1)

// node is the place of an item in a list. Its time is kept modulo 2^32, which is unambiguous
// within the horizon.
type node struct {
	at         uint32
	next, prev uint32 // item + 1, 0 for none
	list       uint16 // number of its list + 1, 0 for none
}

// list is the first and the last item (each + 1) of a queue, which is linked by nodes.
type list struct{ head, tail uint32 }

// Wheel keeps items until their time. An item is a small number, since memory grows with the
// highest one. Each item is either scheduled, fired, parked, or not in the wheel. A Wheel is
// not safe for concurrent use.
type Wheel struct {
	now    int64
	nodes  []*[chunkSize]node
	lists  [lists]list
	bits   uint64 // one bit for each list of the lowest level that is not empty
	length int    // scheduled items
	behind int    // how many levels still have a list for now that has to be emptied
}

// New returns an empty wheel that stands at tick now.
func New(now int64) *Wheel { return &Wheel{now: now} }

// Now returns the tick that the wheel has reached.
func (w *Wheel) Now() int64 { return w.now }

// Len returns the number of scheduled items.
func (w *Wheel) Len() int { return w.length }

// Schedule makes an item fire at tick at, whether or not it was in the wheel before. If that
// time has passed, the item fires at the next tick.
func (w *Wheel) Schedule(item uint32, at int64) {
	w.Cancel(item)
	w.placeItem(item, min(max(at, w.now+1), w.now+Horizon))
}

// Cancel removes an item, whether it is scheduled, fired, parked or not in the wheel.
func (w *Wheel) Cancel(item uint32) {
	if int(item>>chunkBits) < len(w.nodes) && w.nodes[item>>chunkBits] != nil && w.node(item).list != 0 {
		w.unlink(item)
	}
}

// Park puts an item into the list of parked items, where it stays until the caller takes it.
func (w *Wheel) Park(item uint32) {
	w.Cancel(item)
	w.link(item, parkedList)
}

// ParkAhead is Park for an item that is to be taken before all those of Park.
func (w *Wheel) ParkAhead(item uint32) {
	w.Cancel(item)
	w.link(item, aheadList)
}

// Fired removes and returns the item that fired first.
func (w *Wheel) Fired() (item uint32, ok bool) { return w.popFirst(firedList) }

// Parked removes and returns the item that was parked first, by ParkAhead or else by Park.
func (w *Wheel) Parked() (item uint32, ok bool) {
	item, ok = w.popFirst(aheadList)
	if ok {
		return item, true
	}
	return w.popFirst(parkedList)
}

func (w *Wheel) popFirst(from int) (item uint32, ok bool) {
	head := w.lists[from].head
	if head == 0 {
		return 0, false
	}
	w.unlink(head - 1)
	return head - 1, true
}

// Advance moves the wheel towards tick to. Items whose time comes are fired, in the order of
// their ticks. It takes at most work steps, each of which moves one item or skips up to 64
// ticks. If it returns false, the wheel has not arrived, and Advance has to be called again.
func (w *Wheel) Advance(to int64, work int) (arrived bool) {
	for ; work > 0; work-- {
		switch {
		case w.behind > 0:
			w.moveOne()
		case w.now >= to:
			return true
		case w.length == 0:
			w.now = to
		default:
			w.advanceToNext(to)
		}
	}
	return w.behind == 0 && w.now >= to
}

// advanceToNext moves now to the next tick at which a list may have to be emptied, at most to.
func (w *Wheel) advanceToNext(to int64) {
	w.now = min(to, w.now+w.quietTicks())
	w.behind = 1
	for w.behind < levels && w.now&(1<<(levelBits*w.behind)-1) == 0 {
		w.behind++
	}
}

// quietTicks returns the number of ticks until an item fires, or until items have to be moved from
// a higher level to lower ones.
func (w *Wheel) quietTicks() int64 {
	passed := w.now & (levelSize - 1)
	if ahead := w.bits >> passed >> 1; ahead != 0 {
		return int64(bits.TrailingZeros64(ahead)) + 1
	}
	return levelSize - passed
}

// moveOne moves one item out of the list for now in the highest level that is behind. The item
// goes to a lower level, or from the lowest level to the fired items.
func (w *Wheel) moveOne() {
	level := w.behind - 1
	item, ok := w.popFirst(level*levelSize + digitOf(w.now, level))
	switch {
	case !ok:
		w.behind--
	case level == 0:
		w.link(item, firedList)
	default:
		ahead := int32(w.node(item).at - uint32(w.now))
		w.placeItem(item, w.now+int64(ahead))
	}
}

// placeItem puts a scheduled item into a list. Its level is that of the highest digit in which
// its time differs from now, and the list is emptied when now reaches that digit.
func (w *Wheel) placeItem(item uint32, at int64) {
	level := 0
	if apart := uint64(at ^ w.now); apart != 0 {
		level = min((bits.Len64(apart)-1)/levelBits, levels-1)
	}
	w.link(item, level*levelSize+digitOf(at, level))
	w.node(item).at = uint32(at)
}

func digitOf(tick int64, level int) int {
	return int(tick>>(levelBits*level)) & (levelSize - 1)
}
