package health

import (
	"runtime"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

const (
	// eventsPerView is how many events are read under one lock.
	eventsPerView = 8192
	// recordsPerSecond spaces the snapshots that only serve to forget, so that they take the same
	// small share of a core at any size.
	recordsPerSecond = 1000
)

// follow applies the events that are new. It returns false if a new history snapshot is needed; the replay is
// useless then, but its summaries stay valid.
func (r *replay) follow(view ledger.View) bool {
	if r.batch == nil {
		r.batch = make([]history.KeptEvent, 0, eventsPerView)
	}
	for ; ; runtime.Gosched() { // renewals go first
		var events, oldest []history.KeptEvent
		var clusterMS uint64
		var wall int64
		var kept bool
		view(func(replica *registry.Replica, _ time.Duration) {
			r.mark = replica.History().Mark()
			clusterMS, wall = replica.Now()
			events, kept = replica.History().AppendKeptEvents(r.batch, r.revision)
			oldest, _ = replica.History().AppendKeptEvents(make([]history.KeptEvent, 0, 1), replica.History().OldestEvent()-1)
		})
		r.wall = max(r.wall, wall) // no point may lie after it
		if !kept || !r.mark.Continues(r.snapshot.mark) || r.mustForget(clusterMS) || !r.applyEvents(events) {
			return false
		}
		if clear(events); len(events) < eventsPerView {
			r.setKeptSince(oldest)
			r.publish()
			return r.checkClock(clusterMS, wall)
		}
	}
}

// mustForget reports whether the replay has had records that the replica has dropped for too long, or
// may have too many of them. Only a history snapshot removes them.
func (r *replay) mustForget(clusterMS uint64) bool {
	c := &r.snapshot
	return r.mark.DroppedSince(c.mark) && (int(clusterMS-c.clusterMS)/1000 >= c.records/recordsPerSecond || r.records > 2*c.records)
}

// applyEvents returns false if the wall clock has stepped back.
func (r *replay) applyEvents(events []history.KeptEvent) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var ch history.Change
	for _, e := range events {
		if !r.checkClock(e.Time()) {
			return false
		}
		e.Read(&ch)
		r.apply(&ch, min(ch.At, r.wall), true)
		r.revision, r.records = e.Revision, r.records+1
	}
	return true
}

// checkClock returns false if the wall clock has stepped back, which changes the times of earlier records.
func (r *replay) checkClock(clusterMS uint64, wall int64) bool {
	r.offset = max(r.offset, wall-int64(clusterMS))
	return wall-int64(clusterMS) >= r.offset-clockSlackMS
}

// publish puts the drafts into the lists that summaries share.
func (r *replay) publish() {
	for _, n := range r.changed {
		// A room that came and went is not worth sorting.
		drafts := slices.DeleteFunc(n.drafts, func(s *service) bool {
			s.draft = false
			return s.isVacant() && len(n.listed) == 0
		})
		sortServices(drafts, func(*service) int64 { return 0 })
		old := n.listed
		n.listed, n.drafts = make([]*service, 0, len(old)+len(drafts)), nil
		for _, s := range drafts {
			i, found := searchServices(old, s.name)
			if n.listed, old = append(n.listed, old[:i]...), old[i:]; found {
				old = old[1:]
			}
			if !s.isVacant() {
				n.listed = append(n.listed, s)
			}
		}
		n.listed = append(n.listed, old...)
		if !slices.IsSorted(n.deaths[max(0, n.sorted-1):]) {
			n.deaths = slices.Sorted(slices.Values(n.deaths))
		}
		n.sorted = len(n.deaths)
	}
	r.changed, r.last = nil, nil
}
