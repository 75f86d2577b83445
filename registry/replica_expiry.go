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

func (r *Replica) noteRetries(e *Entry, out *Outcome) {
	for i, result := range out.Results {
		for j, beat := range result.Beats {
			if beat.Code == core.Duplicate {
				r.expiry.NoteRetry(renewedEpoch(e.Commands[i], j))
			}
		}
	}
}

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

// SplitByStall splits the result of Due into one Expire for each value of StallMS, so that
// every end record reports the stalls of its own lease. Call it before the replica changes.
// x may be nil.
func (r *Replica) SplitByStall(x *Expire) (parts []*Expire) {
	if x == nil {
		return nil
	}
	if x.StallMS == 0 {
		return []*Expire{x}
	}
	byStall := make(map[uint32]*Expire)
	var last *Expire
	for _, b := range x.Expirations {
		slot, _ := r.leases.FindEpoch(b.Epoch)
		stall := r.expiry.StallOf(slot)
		if last = byStall[stall]; last == nil {
			last = &Expire{Term: x.Term, StallMS: stall}
			byStall[stall], parts = last, append(parts, last)
		}
		last.Expirations = append(last.Expirations, b)
	}
	// The last lease stays last: it tells the guard that the whole decision was applied.
	return append(slices.DeleteFunc(parts, func(p *Expire) bool { return p == last }), last)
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
