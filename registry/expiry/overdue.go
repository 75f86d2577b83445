package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/expiry/internal/wheel"
)

// Overdue is a lease that is past its deadline here and about which the leader
// decides next. See [Tracker.ListOverdue].
type Overdue struct {
	Epoch, Seq uint64
	// Heard says that a renewal beyond Seq was received and is not committed yet. The
	// caller of Decide sets it.
	Heard bool
}

// ListOverdue returns the leases about which Decide would decide now: all that a Protection
// covers, and at most limit others. The caller sets Heard for those with a waiting renewal,
// for which it need not lock this replica, and passes the list to Decide. The work is bounded,
// so call it after every Tick. A caller may drop the list: its leases are overdue again
// after half a second.
func (t *Tracker) ListOverdue(mono time.Duration, limit int) []Overdue {
	contenders := t.ListOverdueContenders(mono, limit)
	return append(contenders, t.listOverdue(t.wheel, mono, limit-len(contenders))...)
}

// ListOverdueContenders is ListOverdue for only the holders and waiters of locks.
func (t *Tracker) ListOverdueContenders(mono time.Duration, limit int) []Overdue {
	return t.listOverdue(t.locks, mono, limit)
}

// listOverdue lists the parked leases that are due. limit does not apply to protected
// leases, since the protector has to count all that are due. Each lease is checked again after
// repeatMS, also if the caller drops the list.
func (t *Tracker) listOverdue(w *wheel.Wheel, mono time.Duration, limit int) (list []Overdue) {
	if !t.mayDecide(mono) {
		return nil
	}

	now, delay := t.Read(mono), t.commits.delay()
	for checked := 0; checked < dueWork && limit > 0; checked++ {
		slot, ok := w.Parked()
		if !ok {
			break
		}

		l := t.leases.At(slot)
		if at := t.expiryTime(slot, l.TTL); at+delay > now {
			t.scheduleCheck(slot, max(at, now+min(delay, delayedCheckMS)))
			continue
		}

		t.scheduleCheck(slot, now+repeatMS)
		list = append(list, Overdue{Epoch: l.Epoch, Seq: l.Seq})
		if !t.protector.protects(slot) {
			limit--
		}
	}
	return list
}
