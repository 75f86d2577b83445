package registry

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
)

// Decide returns the commands for the tracker's decision about overdue leases: an Expire or nil, and
// a Hold for each scope. The caller has to propose them in this order. See [expiry.Tracker.Decide].
func (r *Replica) Decide(mono time.Duration, limit int, overdue []expiry.Overdue) (expire *Expire, holds []*Hold) {
	d := r.expiry.Decide(mono, limit, overdue)
	if len(d.Expirations) > 0 {
		expire = &Expire{Term: d.Term, StallMS: d.StallMS, Expirations: d.Expirations}
	}

	for _, h := range d.Holds {
		holds = append(holds, &Hold{
			Term:        d.Term,
			NS:          h.NS,
			Service:     h.Service,
			Reason:      h.Reason,
			MaxMS:       h.MaxMS,
			RestMS:      h.RestMS,
			Expirations: h.Leases,
		})
	}
	return expire, holds
}

// SplitByStall splits the Expire from Decide into one Expire for each value of StallMS, so that
// every end record reports the stalls of its own lease. Call it before the replica changes.
// expire may be nil.
func (r *Replica) SplitByStall(expire *Expire) (parts []*Expire) {
	if expire == nil {
		return nil
	}
	if expire.StallMS == 0 {
		return []*Expire{expire}
	}

	byStall := make(map[uint32]*Expire)
	var last *Expire
	for _, x := range expire.Expirations {
		slot, _ := r.leases.FindEpoch(x.Epoch)
		stall := r.expiry.StallOf(slot)

		part := byStall[stall]
		if part == nil {
			part = &Expire{Term: expire.Term, StallMS: stall}
			byStall[stall] = part
			parts = append(parts, part)
		}
		part.Expirations = append(part.Expirations, x)
		last = part
	}

	// The last lease stays last: it tells the protector that the whole decision was applied.
	parts = slices.DeleteFunc(parts, func(p *Expire) bool { return p == last })
	return append(parts, last)
}

// informTracker tells the tracker what a new entry has done.
func (r *Replica) informTracker(e *Entry, out *Outcome) {
	for i, c := range e.Commands {
		if serve, ok := c.(*Serve); ok && out.Results[i].Code == core.OK {
			r.expiry.NoteServe(serve.Term, e.Proposer)
		}
	}
	if r.expiry.RequestsTimeOut() {
		r.noteRetries(e, out)
	}
	if r.expiry.HasProtection() {
		r.noteExpirations(e, out)
	}
	if out.Holds > 0 {
		r.expiry.NoteHoldBegun()
	}
}

// noteRetries tells the tracker of the heartbeats that their holders have sent again.
func (r *Replica) noteRetries(e *Entry, out *Outcome) {
	for i, result := range out.Results {
		for j, beat := range result.Beats {
			if beat.Code == core.Duplicate {
				r.expiry.NoteRetry(renewedEpoch(e.Commands[i], j))
			}
		}
	}
}

// renewedEpoch returns the epoch of a command's heartbeat i, or 0 for other commands.
func renewedEpoch(c Command, i int) (epoch uint64) {
	switch c := c.(type) {
	case *Renew:
		epoch, _ = c.Beats.At(i)
	case *RenewNamed:
		epoch = c.Epoch
	}
	return epoch
}

// noteExpirations tells the protector which leases have expired, and which decisions were applied.
func (r *Replica) noteExpirations(e *Entry, out *Outcome) {
	for i := range out.Events {
		ev := &out.Events[i]
		if ev.Type != history.EventExpired {
			continue
		}

		wasContender := slices.Contains(out.Locks, core.Identity{NS: ev.NS, ID: ev.ID})
		if !wasContender {
			r.expiry.NoteExpired(ev.Before)
		}
	}

	for _, c := range e.Commands {
		r.expiry.NoteApplied(ExpirationsOf(c))
	}
}
