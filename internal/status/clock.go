package status

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/registry/history"
)

// clockSlackMS is by how much a wall clock must have stepped back for earlier times to be corrected.
const clockSlackMS = 2000

// clock says where the wall clock may have stepped back, by revision.
type clock []clockStep

type clockStep struct {
	revision uint64
	offset   int64 // the least distance from cluster time to wall time, from that revision on
}

func newClock(c *history.Snapshot) clock {
	steps, last := clock{{math.MaxUint64, c.Wall - int64(c.ClusterMS)}}, int64(0)
	note := func(first bool, revision uint64, record func() (clusterMS uint64, wall int64)) {
		clusterMS, wall := record()
		offset := wall - int64(clusterMS)
		if first || offset < last-clockSlackMS {
			steps = append(steps, clockStep{revision, offset})
		}
		last = offset
	}
	for _, list := range c.Ends {
		for i, e := range list {
			note(i == 0, e.Revision, e.Time)
		}
	}
	for i, e := range c.Events {
		note(i == 0, e.Revision, e.Time)
	}
	slices.SortFunc(steps, func(a, b clockStep) int { return cmp.Compare(a.revision, b.revision) })
	for i := len(steps) - 2; i >= 0; i-- {
		steps[i].offset = min(steps[i].offset, steps[i+1].offset)
	}
	return steps
}

// correct returns the time of a record. Where the wall clock stepped back, it believes the later
// clock, and keeps the distances that the cluster time has.
func (c clock) correct(revision uint64, clusterMS, wall int64) int64 {
	i := sort.Search(len(c), func(i int) bool { return c[i].revision >= revision })
	if corrected := clusterMS + c[i].offset; wall > corrected+clockSlackMS {
		return corrected
	}
	return wall
}
