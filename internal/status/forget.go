package status

import (
	"runtime"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

const (
	// forgottenPerSecond spaces the passes over all things, so that they take the same small share of a core at any size.
	forgottenPerSecond = 1000

	// maxOldPoints is how many points of a service outlast the events. They are kept for settled.go.
	maxOldPoints = 64
)

// forgetting describes the last pass of replay.forget.
type forgetting struct {
	mark      history.Mark
	clusterMS uint64
	checked   int // about so many things
}

// forget drops what only dropped events and end records have shown. A follower thus knows about as much as one that
// has just started, and its memory has the limits of the replica's.
func (r *replay) forget() {
	last := r.forgotten
	if !r.mark.DroppedSince(last.mark) || int(r.clusterMS-last.clusterMS)/1000 < last.checked/forgottenPerSecond {
		return
	}

	r.forgotten = forgetting{mark: r.mark, clusterMS: r.clusterMS}
	for _, n := range r.rosters {
		n.forget()
		runtime.Gosched() // renewals go first
	}
	r.work += r.forgotten.checked / cheapPerThing
}

func (n *roster) forget() {
	r := n.replay
	r.forgotten.checked += 1 + len(n.services)

	if n.last != (lastEnd{}) && r.hasDropped(n.last.epoch, n.last.at) {
		r.change(n.name).last = lastEnd{}
	}
	for k, epoch := range n.ended {
		if !r.retains(epoch) {
			r.change(n.name).mark(k)
		}
	}
	for _, s := range n.services {
		n.forgetService(s)
	}
}

func (n *roster) forgetService(s *service) {
	r := n.replay
	isDropped := func(d death) bool { return r.hasDropped(d.epoch, d.at) }

	r.forgotten.checked += len(s.points) / cheapPerThing
	if old := s.countOldPoints(r.keptSince, r.wall); old > 0 {
		s = r.change(n.name).draft(s.name)
		s.points = slices.Clone(s.points[old:])
		s.shared = 0
	}
	if s.past == nil {
		return
	}

	r.forgotten.checked += len(s.deaths) / cheapPerThing
	if slices.ContainsFunc(s.deaths, isDropped) {
		s = r.change(n.name).draft(s.name)
		s.deaths = slices.DeleteFunc(slices.Clone(s.deaths), isDropped)
	}

	if live(s.counts) > 0 || len(s.deaths) > 0 || s.now > r.keptSince {
		return
	}
	if s.endedPinged || !r.retains(s.lastEnded) { // the end record of a pinged lease lasts for weeks
		delete(n.services, s.name)
		r.change(n.name).mark(key{thing.Service, s.name})
	}
}

// countOldPoints returns how many of the first points are no longer needed. The last one before a time says what was
// true at that time.
func (s *service) countOldPoints(keptSince, now int64) int {
	before := func(at int64) int {
		return sort.Search(len(s.points), func(i int) bool { return s.points[i].at > at }) - 1
	}

	withoutEvents := before(keptSince)
	tooOld := before(now - (settledFor + usualOver).Milliseconds())
	return min(withoutEvents, max(tooOld, withoutEvents-maxOldPoints))
}

// hasDropped reports whether the replica has neither the event nor the end record of a lease that ended at some time.
func (r *replay) hasDropped(epoch uint64, at int64) bool {
	return at <= r.keptSince && !r.retains(epoch)
}

func (r *replay) retains(epoch uint64) (retained bool) {
	r.read(func(replica *registry.Replica) { retained = replica.History().Retains(epoch) })

	r.forgotten.checked++
	return retained
}
