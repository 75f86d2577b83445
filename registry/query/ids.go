package query

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// browseStep is how many leases, end records, events or locks one step of a scan for people reads.
const browseStep = 1024

// Brief is the live or last lease of an id. It shares immutable strings with the registry, so it
// is cheap to copy and may be kept.
type Brief struct {
	NS, ID, Service string
	details         lease.Details
	EndedAt         int64 // Unix milliseconds; 0 for a live lease
	Port            uint16
	Standing
	WithParent bool     // it ended because its parent did
	Parent     Standing // of the parent's id; zero unless it is a child, and the same Selection has that id
}

// Standing is the state of an id.
type Standing struct {
	State    lease.State
	Critical bool // with Draining: because of a check
	Failed   bool // with Left
}

// Spec writes what the holder registered to spec, and reuses its slices.
func (b *Brief) Spec(spec *lease.Spec) {
	if b.details == "" {
		*spec = lease.Spec{Tags: spec.Tags[:0], Meta: spec.Meta[:0]}
	} else {
		spec.Unpack(b.details)
	}
	spec.Service = b.Service
	spec.Port = b.Port
}

// Selection selects ids by their live or last lease. All its conditions must be true.
type Selection struct {
	NS            string  // "" for all
	Service       *string // nil for any
	Owner, Parent string  // "" for any
	Tags          []string
}

// newFilter returns a block filter for the end records that may be selected, or nil for all.
func (q *Selection) newFilter(rules uint32) *history.BlockFilter {
	if q.NS == "" {
		return nil
	}

	filter := history.NewBlockFilter(history.Interest{NS: q.NS})
	if q.Service != nil {
		filter.Require(lease.ByService, *q.Service)
	}
	filter.RequireIfSet(lease.ByOwner, q.Owner)
	filter.RequireIfSet(lease.ByParent, q.Parent)
	if rules >= core.PresenceRules { // else an end record has no tags, but may lead to a lease that has
		for _, tag := range q.Tags {
			filter.Require(lease.ByTag, tag)
		}
	}
	return filter
}

// IDScan is an unfinished scan of the ids that have a lease or a kept end record. It sees every id
// that is selected from its first step to its last, and may see one twice that changes meanwhile.
type IDScan struct {
	Selection
	// WantsEnd, unless nil, rules out end records before the scan checks that they are the newest
	// of their ids, which takes most of its time. It is called during a step.
	WantsEnd func(*Brief) bool

	phase scanPhase
	began uint64 // revision at the first step
	slot  uint32 // the next one of the slab
	after string // the last id of the index
	ends  history.EndScan
	brief Brief      // memory to reuse
	spec  lease.Spec // likewise
}

type scanPhase uint8

// A scan reads either the slab or the index, and then the end records.
const (
	notBegun scanPhase = iota
	inSlab
	inIndex
	inEnds
)

// slabFraction decides how a scan reads. For more than 1/slabFraction of all leases, reading the whole
// slab in the order of memory is faster than following the index.
const slabFraction = 16

// ScanIDs appends the selected ids of one step to found, and reports whether another step follows.
func (r *Reader) ScanIDs(scan *IDScan, found []Brief) (_ []Brief, more bool) {
	keep := func(b *Brief, isChild bool) {
		if scan.selects(b) {
			if isChild {
				b.Parent = r.selectedStanding(scan, b.NS, b.details.Relations().Parent.ID)
			}
			found = append(found, *b)
		}
	}
	keepLease := func(l *lease.Live) {
		if g := r.leases.Group(l.Group); scan.selectsGroup(g.NS(), g.Service) {
			b := r.briefOfLease(l, &scan.spec)
			keep(&b, l.IsChild())
		}
	}

	if scan.phase != inEnds {
		if !r.stepLeases(scan, keepLease) {
			scan.phase = inEnds
			scan.ends.Filter = scan.newFilter(r.core.Rules)
		}
		return found, true
	}

	more = r.history.ScanEnds(&scan.ends, func(end *history.End, isChild bool) {
		if !scan.selectsGroup(end.NS, end.Service) {
			return
		}
		scan.brief = briefOfEnd(end)
		if end.Revision <= scan.began && scan.WantsEnd != nil && !scan.WantsEnd(&scan.brief) {
			return
		}

		slot, alive := r.leases.FindID(end.NS, end.ID)
		switch {
		case alive && r.leases.At(slot).Epoch <= scan.began, r.history.NewestEnd(end.NS, end.ID) != end:
		case alive: // it may have come too late to be seen among the leases
			keepLease(r.leases.At(slot))
		default:
			keep(&scan.brief, isChild)
		}
	})
	return found, more
}

// stepLeases visits the next live leases that may be selected.
func (r *Reader) stepLeases(scan *IDScan, visit func(*lease.Live)) (more bool) {
	q := Query{NS: scan.NS, Owner: scan.Owner, Parent: scan.Parent, Tags: scan.Tags}
	if scan.Service != nil {
		q.Service = *scan.Service
	}
	set, _ := q.smallestSet(r.leases) // every set is sorted by id, so it may differ between steps
	end := uint32(r.leases.Slots())

	if scan.phase == notBegun {
		scan.began = r.core.Revision
		scan.phase = inIndex
		if scan.NS == "" || r.leases.Count(set) > max(browseStep, int(end/slabFraction)) {
			scan.phase = inSlab
		}
	}

	if scan.phase == inSlab {
		for next := min(scan.slot+browseStep, end); scan.slot < next; scan.slot++ {
			if l := r.leases.At(scan.slot); l.Epoch != 0 {
				visit(l)
			}
		}
		return scan.slot < end
	}

	left := browseStep
	r.leases.Visit(set, scan.after, true, func(slot uint32, id string) bool {
		more = left <= 0 && id != scan.after // namespaces with the same hash may share an id
		if more {
			return false
		}

		visit(r.leases.At(slot))
		scan.after = id
		left--
		return true
	})
	return more
}

// IDCount returns the number of live leases and kept end records, which no IDScan of an unchanging
// state exceeds.
func (r *Reader) IDCount() int { return r.leases.Len() + r.history.CountEnds() }

func (scan *IDScan) selectsGroup(ns, service string) bool {
	if scan.NS != "" && ns != scan.NS {
		return false
	}
	return scan.Service == nil || service == *scan.Service
}

func (scan *IDScan) selects(b *Brief) bool {
	if !scan.selectsGroup(b.NS, b.Service) {
		return false
	}
	if scan.Owner == "" && scan.Parent == "" && len(scan.Tags) == 0 {
		return true
	}

	spec := &scan.spec
	b.Spec(spec)
	if scan.Owner != "" && spec.Owner != scan.Owner {
		return false
	}
	if scan.Parent != "" && spec.Parent.ID != scan.Parent {
		return false
	}
	return every(scan.Tags, func(tag string) bool { return slices.Contains(spec.Tags, tag) })
}

// selectedStanding returns the state of an id, or zero if the scan does not select the id.
func (r *Reader) selectedStanding(scan *IDScan, ns, id string) Standing {
	var b Brief
	if slot, alive := r.leases.FindID(ns, id); alive {
		b = r.briefOfLease(r.leases.At(slot), &scan.spec)
	} else if end := r.history.NewestEnd(ns, id); end != nil {
		b = briefOfEnd(end)
	}
	if !scan.selects(&b) {
		return Standing{}
	}
	return b.Standing
}

func (r *Reader) briefOfLease(l *lease.Live, scratch *lease.Spec) Brief {
	g := r.leases.Group(l.Group)
	b := Brief{
		NS:       g.NS(),
		ID:       l.ID(),
		Service:  g.Service,
		details:  l.Packed.Details(),
		Port:     l.Port,
		Standing: Standing{State: l.State},
	}
	if l.State == lease.Draining {
		b.Spec(scratch)
		b.Critical = scratch.Check.Critical
	}
	return b
}

func briefOfEnd(end *history.End) Brief {
	return Brief{
		NS:         end.NS,
		ID:         end.ID,
		Service:    end.Service,
		details:    end.Details,
		EndedAt:    end.At,
		Port:       end.Port,
		Standing:   Standing{State: endStates[end.Cause], Failed: end.Failed},
		WithParent: end.WithParent,
	}
}

// endStates has the state of an id after each cause. A takeover is the last kept end of an id only
// if the end record of the next lease, a child, was forgotten first.
var endStates = [...]lease.State{
	lease.CauseExpired:  lease.Expired,
	lease.CauseLeft:     lease.Left,
	lease.CauseEvicted:  lease.Evicted,
	lease.CauseReplaced: lease.Left,
}
