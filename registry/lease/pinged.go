package lease

import (
	"iter"
	"maps"
	"strings"
)

// pingedIndex has the epochs of the pinged leases, by namespace. No inner map is empty.
type pingedIndex map[string]map[uint64]struct{}

func (x pingedIndex) add(ns string, epoch uint64) {
	if x[ns] == nil {
		x[strings.Clone(ns)] = map[uint64]struct{}{} // the name may share the memory of a record
	}
	x[ns][epoch] = struct{}{}
}

func (x pingedIndex) remove(ns string, epoch uint64) {
	delete(x[ns], epoch)
	if len(x[ns]) == 0 {
		delete(x, ns)
	}
}

// PingedIn returns the epochs of the pinged leases of a namespace, in no particular order.
func (r *Reader) PingedIn(ns string) iter.Seq[uint64] { return maps.Keys(r.pingedIn[ns]) }
