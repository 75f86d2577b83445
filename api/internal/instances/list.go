package instances

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/scan"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/top"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// describedAtOnce is how many ids are described in one view.
const describedAtOnce = 4

// Query asks for one page of the ids of a namespace.
type Query struct {
	query.Selection
	States        []status.InstanceState // none for all
	SinceMS       int64                  // start of the periods; ids that left before it are not listed
	Offset, Limit int
	// Keep is nil, or says which of the selected ids count.
	Keep func(id string, spec *lease.Spec) bool

	spec lease.Spec // memory to reuse
}

// entry is an id with its place in the list.
type entry struct {
	id   string
	rank int64 // the negated time of a death, and else the state
}

func compareEntries(a, b *entry) int {
	if a.rank != b.rank {
		return cmp.Compare(a.rank, b.rank)
	}
	return scan.CompareNatural(a.id, b.id)
}

// List returns a page of ids, those that need attention first. The caller sets Window.Until.
func List(s *scan.Scan, q *Query) wire.Instances {
	list := wire.Instances{Window: wire.Window{Since: wire.Time(q.SinceMS)}, Instances: []wire.Instance{}, States: map[string]int{}}
	var counts [status.Left + 1]int
	best := top.New(q.Offset, q.Limit, compareEntries)
	var most int
	s.Repeat(func(r *registry.Replica, _ time.Duration) bool {
		if at := r.History().LastDropped(); at > q.SinceMS {
			list.Window.KeptSince = wire.Time(at)
		}
		most = r.Query().IDCount()
		return false
	})
	best.Reserve(most)
	isRecent := func(b *query.Brief) bool {
		return status.InstanceStateOf(b.Standing) != status.Left || b.EndedAt >= q.SinceMS
	}
	s.EachID(&query.IDScan{Selection: q.Selection, WantsEnd: isRecent}, func(b *query.Brief) {
		state := status.InstanceStateOf(b.Standing)
		if !isRecent(b) || !q.keeps(b) {
			return
		}
		counts[state]++
		if !q.lists(state) || q.listsUnderParent(b, state) {
			return
		}
		list.Total++
		if state <= status.Evicted {
			best.Add(entry{b.ID, -b.EndedAt})
		} else {
			best.Add(entry{b.ID, int64(state)})
		}
	})
	for state, n := range counts {
		list.States[status.InstanceState(state).String()] = n
	}
	var page []entry
	s.Do(func() { page = best.Page() })
	describePage(s, q, page, &list)
	return list
}

func (q *Query) keeps(b *query.Brief) bool {
	if q.Keep == nil {
		return true
	}

	b.Spec(&q.spec)
	return q.Keep(b.ID, &q.spec)
}

func (q *Query) lists(s status.InstanceState) bool {
	return len(q.States) == 0 || slices.Contains(q.States, s)
}

// listsUnderParent reports whether the line of its parent stands for a child. It does not for one
// that needs attention for a reason of its own.
func (q *Query) listsUnderParent(b *query.Brief, state status.InstanceState) bool {
	if b.Parent.State == 0 || q.Keep != nil && q.Service == nil { // Keep may have left out the parent
		return false
	}

	parent := status.InstanceStateOf(b.Parent)
	needsNoAttention := state == status.Alive || state == status.Held || state == status.Left
	endedWithParent := b.WithParent && state == parent
	return q.lists(parent) && (needsNoAttention || endedWithParent)
}

func describePage(s *scan.Scan, q *Query, page []entry, list *wire.Instances) {
	seen := make(map[string]bool, len(page)) // a scan may see an id twice
	s.Repeat(func(r *registry.Replica, mono time.Duration) bool {
		n := min(len(page), describedAtOnce)
		for _, e := range page[:n] {
			if in, known := Describe(r, mono, q.NS, e.id, q.SinceMS); known && !seen[e.id] {
				list.Instances, seen[e.id] = append(list.Instances, in), true
			}
		}
		page = page[n:]
		return len(page) > 0
	})
}
