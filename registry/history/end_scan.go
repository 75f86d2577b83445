package history

// EndScan is an unfinished scan of the kept end records.
type EndScan struct {
	Filter *BlockFilter // nil for none
	list   int          // index in certificates.lists
	next   uint64       // epoch of the next record, 0 for the oldest
	from   uint64       // its revision
}

// ScanEnds visits the next end records. If the record at which it stopped was forgotten, it skips
// those that it has visited of that list.
func (r *Reader) ScanEnds(sc *EndScan, visit func(c *End, isChild bool)) (more bool) {
	c := r.ends.byEpoch[sc.next]
	if c == nil {
		c = r.ends.lists[sc.list].oldest
	}
	var checked *endBlock
	for left := scanStep; c != nil && left > 0; c, left = c.next, left-1 {
		if b := c.block; b != checked && b.added == blockSize && sc.Filter != nil {
			out, spent := sc.Filter.rulesOut(b, &b.summary)
			if checked, left = b, left-spent; out {
				c = b.last
				continue
			}
		}
		if c.Revision >= sc.from {
			visit(c, sc.list == childEnds)
		}
	}
	if c != nil {
		sc.next, sc.from = c.Epoch, max(sc.from, c.Revision)
		return true
	}
	*sc = EndScan{Filter: sc.Filter, list: sc.list + 1}
	return sc.list < len(r.ends.lists)
}

// scanStep is how many end records or events one step of a scan reads.
const scanStep = 1024
