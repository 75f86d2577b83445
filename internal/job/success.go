package job

import (
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxFailuresBack limits the failures that are searched for the last success of a job without a record.
const maxFailuresBack = 100

// lastPlainSuccess returns when a job without a record last succeeded before the end of its lease, or 0. A failure that
// follows another has a lease of its own, so only an earlier end record knows.
func lastPlainSuccess(r *registry.Replica, end *lease.EndRecord) int64 {
	if hasSucceeded(end) {
		return end.RenewedAt
	}

	events := r.History().EventsOf(end.NS, end.ID, end.Revision, 2*maxFailuresBack) // a failure is a grant and an end
	if len(events) < 2*maxFailuresBack {
		events = append(events, r.History().EarlierEnds(end.NS, end.ID, end.Revision, maxFailuresBack)...)
	}

	for i := range events {
		earlier := events[i].EndRecord
		if earlier == nil {
			continue
		}
		if spec, _ := earlier.Spec(); !spec.Pinged || earlier.Cause == lease.CauseLeft && !earlier.Failed { // it was no job, or was retired
			return 0
		}
		if hasSucceeded(earlier) {
			return earlier.RenewedAt
		}
	}
	return 0
}

// hasSucceeded reports whether a pinged lease has had a ping that was no failure.
func hasSucceeded(end *lease.EndRecord) bool { return !end.Failed || end.RenewedAt < end.At }
