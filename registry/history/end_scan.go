package history

// scanStep is how many end records or events one step of a scan reads.
const scanStep = 1024

// EndScan is an unfinished scan of the kept end records.
type EndScan struct {
	Filter *BlockFilter // nil for none
	list   int          // index in endTable.lists
	next   uint64       // epoch of the next record, 0 for the oldest
	from   uint64       // its revision
}

// ScanEnds visits the next end records, and reports whether more follow. If the record at which it
// stopped was forgotten, it starts the list over and skips the records that it has visited.
func (r *Reader) ScanEnds(scan *EndScan, visit func(end *End, isChild bool)) (more bool) {
	end := r.ends.byEpoch[scan.next]
	if end == nil {
		end = r.ends.lists[scan.list].oldest
	}

	var checked *endBlock
	for left := scanStep; end != nil && left > 0; end, left = end.next, left-1 {
		if b := end.block; b != checked && b.added == blockSize && scan.Filter != nil {
			out, spent := scan.Filter.rulesOut(b, &b.summary)
			checked = b
			left -= spent
			if out {
				end = b.last
				continue
			}
		}

		if end.Revision >= scan.from {
			visit(end, scan.list == childEnds)
		}
	}

	if end != nil {
		scan.next = end.Epoch
		scan.from = max(scan.from, end.Revision)
		return true
	}
	*scan = EndScan{Filter: scan.Filter, list: scan.list + 1}
	return scan.list < len(r.ends.lists)
}
