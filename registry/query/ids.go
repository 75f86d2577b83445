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
	spec.Service, spec.Port = b.Service, b.Port
}

// Selection selects ids by their live or last lease. All its conditions must be true.
type Selection struct {
	NS            string  // "" for all
	Service       *string // nil for any
	Owner, Parent string  // "" for any
	Tags          []string
}

// newFilter returns a sieve for the end records that may be selected, or nil for all.
func (q *Selection) newFilter(rules uint32) *history.BlockFilter {
	if q.NS == "" {
		return nil
	}
	sv := history.NewBlockFilter(history.Interest{NS: q.NS})
	if q.Service != nil {
		sv.Require(lease.ByService, *q.Service)
	}
	sv.RequireIfSet(lease.ByOwner, q.Owner)
	sv.RequireIfSet(lease.ByParent, q.Parent)
	if rules >= core.PresenceRules { // else an end record has no tags, but may lead to a lease that has
		for _, tag := range q.Tags {
			sv.Require(lease.ByTag, tag)
		}
	}
	return sv
}

// IDScan is an unfinished scan of the ids that have a lease or a kept end record. It sees every id
// that is selected from its first step to its last, and may see one twice that changes meanwhile.
type IDScan struct {
	Selection
	// WantsEnd, unless nil, rules out end records before the scan checks that they are the last
	// word on their ids, which takes most of its time. It is called during a step.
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

// slabFraction: from this part of all leases on, reading the whole slab in the order of memory is
// faster than following the index.
const slabFraction = 16

// ScanIDs appends the selected ids of one step to found, and reports whether another step follows.
func (r *Reader) ScanIDs(sc *IDScan, found []Brief) (_ []Brief, more bool) {
	keep := func(b *Brief, isChild bool) {
		if sc.selects(b) {
			if isChild {
				b.Parent = r.selectedStanding(sc, b.NS, b.details.Relations().Parent.ID)
			}
			found = append(found, *b)
		}
	}
	keepLease := func(l *lease.Live) {
		if g := r.leases.Group(l.Group); sc.selectsGroup(g.NS(), g.Service) {
			b := r.briefOfLease(l, &sc.spec)
			keep(&b, l.IsChild())
		}
	}
	if sc.phase != inEnds {
		if !r.stepLeases(sc, keepLease) {
			sc.phase, sc.ends.Filter = inEnds, sc.newFilter(r.core.Rules)
		}
		return found, true
	}
	more = r.history.ScanEnds(&sc.ends, func(c *history.End, isChild bool) {
		if !sc.selectsGroup(c.NS, c.Service) {
			return
		}
		if sc.brief = briefOfEnd(c); c.Revision <= sc.began && sc.WantsEnd != nil && !sc.WantsEnd(&sc.brief) {
			return
		}
		slot, lives := r.leases.FindID(c.NS, c.ID)
		switch {
		case lives && r.leases.At(slot).Epoch <= sc.began, r.history.NewestEnd(c.NS, c.ID) != c:
		case lives: // it may have come too late to be seen among the leases
			keepLease(r.leases.At(slot))
		default:
			keep(&sc.brief, isChild)
		}
	})
	return found, more
}

// stepLeases visits the next live leases that may be selected.
func (r *Reader) stepLeases(sc *IDScan, visit func(*lease.Live)) (more bool) {
	q := Query{NS: sc.NS, Owner: sc.Owner, Parent: sc.Parent, Tags: sc.Tags}
	if sc.Service != nil {
		q.Service = *sc.Service
	}
	set, _ := q.smallestSet(r.leases) // every set is sorted by id, so it may differ between steps
	end := uint32(r.leases.Slots())
	if sc.phase == notBegun {
		if sc.began, sc.phase = r.core.Revision, inIndex; sc.NS == "" || r.leases.Count(set) > max(browseStep, int(end/slabFraction)) {
			sc.phase = inSlab
		}
	}
	if sc.phase == inSlab {
		for next := min(sc.slot+browseStep, end); sc.slot < next; sc.slot++ {
			if l := r.leases.At(sc.slot); l.Epoch != 0 {
				visit(l)
			}
		}
		return sc.slot < end
	}
	left := browseStep
	r.leases.Visit(set, sc.after, true, func(slot uint32, id string) bool {
		if more = left <= 0 && id != sc.after; !more { // namespaces with the same hash may share an id
			visit(r.leases.At(slot))
			sc.after, left = id, left-1
		}
		return !more
	})
	return more
}

// IDCount returns the number of live leases and kept end records, which no IDScan of an unchanging
// state exceeds.
func (r *Reader) IDCount() int { return r.leases.Len() + r.history.CountEnds() }

func (sc *IDScan) selectsGroup(ns, service string) bool {
	return (sc.NS == "" || ns == sc.NS) && (sc.Service == nil || service == *sc.Service)
}

func (sc *IDScan) selects(b *Brief) bool {
	if !sc.selectsGroup(b.NS, b.Service) {
		return false
	}
	if sc.Owner == "" && sc.Parent == "" && len(sc.Tags) == 0 {
		return true
	}
	spec := &sc.spec
	b.Spec(spec)
	return (sc.Owner == "" || spec.Owner == sc.Owner) && (sc.Parent == "" || spec.Parent.ID == sc.Parent) &&
		every(sc.Tags, func(tag string) bool { return slices.Contains(spec.Tags, tag) })
}

func (r *Reader) selectedStanding(sc *IDScan, ns, id string) Standing {
	var b Brief
	if slot, lives := r.leases.FindID(ns, id); lives {
		b = r.briefOfLease(r.leases.At(slot), &sc.spec)
	} else if c := r.history.NewestEnd(ns, id); c != nil {
		b = briefOfEnd(c)
	}
	if !sc.selects(&b) {
		return Standing{}
	}
	return b.Standing
}

func (r *Reader) briefOfLease(l *lease.Live, scratch *lease.Spec) Brief {
	g := r.leases.Group(l.Group)
	b := Brief{NS: g.NS(), ID: l.ID(), Service: g.Service, details: l.Packed.Details(), Port: l.Port, Standing: Standing{State: l.State}}
	if l.State == lease.Draining {
		b.Spec(scratch)
		b.Critical = scratch.Check.Critical
	}
	return b
}

func briefOfEnd(c *history.End) Brief {
	return Brief{
		NS: c.NS, ID: c.ID, Service: c.Service, details: c.Details, EndedAt: c.At, Port: c.Port,
		Standing: Standing{State: endStates[c.Cause], Failed: c.Failed}, WithParent: c.WithParent,
	}
}

// endStates has the state of an id after each cause. A takeover is the last kept end of an id only
// if the end record of the next lease, a child, was forgotten first.
var endStates = [...]lease.State{lease.CauseExpired: lease.Expired, lease.CauseLeft: lease.Left, lease.CauseEvicted: lease.Evicted, lease.CauseReplaced: lease.Left}
