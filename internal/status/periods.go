package status

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// The limits of the past of one id.
const (
	maxPeriods = 32
	maxEvents  = 128 // read to find them
	eventBatch = 4   // decoded at once
)

// timeline builds the periods of an id from its events, going back in time.
type timeline struct {
	since int64

	periods []wire.Period // the newest first
	open    wire.Period   // the period whose start is not known yet
	lease   *lease.Lease  // the lease during open; nil if no period is open
}

// begin opens the period of a lease that ends at a time, 0 if it lasts.
func (t *timeline) begin(l *lease.Lease, to int64, cause string) {
	t.open, t.lease = wire.Period{State: LiveState(l).String(), To: wire.Time(to), Cause: cause}, l
}

// finish gives the open period its start. A clock that was set back cannot make it negative.
func (t *timeline) finish(from int64) {
	if t.lease == nil {
		return
	}
	t.open.From = min(wire.Time(from), cmp.Or(t.open.To, wire.Time(from)))
	t.periods, t.lease = append(t.periods, t.open), nil
}

// PeriodsOf returns the periods of an id since a time in Unix milliseconds, oldest first. If earlier ones may be missing,
// it also returns the time from which they are complete. It decodes up to maxEvents events.
func PeriodsOf(r *registry.Replica, ns, id string, since int64) ([]wire.Period, wire.Time) {
	t := timeline{since: since}
	if l, lives := r.Leases().Get(ns, id); lives {
		t.begin(&l, 0, "")
	}

	t.periods = []wire.Period{}
	keptSince := t.readEvents(r.State, ns, id)
	slices.Reverse(t.periods)
	if keptSince <= t.since {
		keptSince = 0
	}
	return t.periods, wire.Time(keptSince)
}

func (t *timeline) readEvents(s *registry.State, ns, id string) (keptSince int64) {
	var before uint64
	for read := 0; ; {
		events := s.History().EventsOf(ns, id, before, eventBatch)
		for i := range events {
			e := &events[i]
			before, read = e.Revision, read+1
			if t.undo(e) && e.At <= t.since {
				return 0
			}
			if read == maxEvents || len(t.periods) == maxPeriods {
				if len(t.periods) < maxPeriods && t.open.To != wire.Time(e.At) {
					t.finish(e.At)
				}
				return e.At
			}
		}
		if len(events) < eventBatch {
			return t.finishWithoutEvents(s.History().LastDropped(), s.History().EarlierEnds(ns, id, 0, maxPeriods))
		}
	}
}

// undo goes back to the time before an event, and reports whether a period began or ended with it.
func (t *timeline) undo(e *history.Event) bool {
	var cause string
	if e.EndRecord != nil {
		cause = EndState(e.EndRecord)
	} else if e.Before != nil && LiveState(e.Before) == LiveState(e.Lease) {
		t.lease = e.Before
		return false
	}
	t.finish(e.At)
	if e.Before != nil {
		t.begin(e.Before, e.At, cause)
	}
	return true
}

// finishWithoutEvents adds what the lease and the earlier ends say about the time whose events were
// dropped, the last one at droppedAt.
func (t *timeline) finishWithoutEvents(droppedAt int64, ends []history.Event) (keptSince int64) {
	keptSince = droppedAt
	if l := t.lease; l != nil && l.Revision == l.Epoch { // unchanged since it was granted
		keptSince = min(keptSince, l.GrantedAt)
		t.finish(l.GrantedAt)
	} else if l != nil {
		t.finish(max(droppedAt, l.GrantedAt))
	}
	for i := 0; i < len(ends) && ends[i].At > t.since && len(t.periods) < maxPeriods; i++ {
		c := ends[i].EndRecord
		from := min(c.At, cmp.Or(c.RenewedAt, c.At))
		t.periods = append(t.periods, wire.Period{State: lease.Alive.String(), From: wire.Time(from), To: wire.Time(c.At), Cause: EndState(c)})
	}
	return keptSince
}
