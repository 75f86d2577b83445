package query

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// ScanSilent reads all leases in steps, so that the node can apply
// entries in between. It needs no index, which every renewal would have to
// update. A scan begins at position 0, and sees once each lease that exists
// from its first step to its last.

// leaseScanStep is the work of one step.
const leaseScanStep = 2048

// SilentLease is a lease that was not renewed for more than half its TTL, or for all of it if
// the lease is pinged.
type SilentLease struct {
	NS, ID      string
	Epoch       uint64
	TTL         uint32 // milliseconds
	RemainingMS int64  // by this node's tracker; negative when it is past its TTL
}

// ScanSilent appends the silent leases of one step to found, except for held ones and children
// that need no heartbeats. It returns the position after the step, and whether another step follows.
func (r *Reader) ScanSilent(from int, mono time.Duration, found []SilentLease) (_ []SilentLease, next int, more bool) {
	end := r.leases.Slots()
	now := r.expiry.Read(mono)
	next = min(from+leaseScanStep, end)

	for slot := uint32(from); slot < uint32(next); slot++ {
		l := r.leases.At(slot)
		if l.Epoch == 0 || l.State == lease.Held || l.FollowsParent() {
			continue
		}

		remaining := r.expiry.RemainingAt(slot, now)
		pastHalf := 2*remaining < int64(l.TTL)
		if remaining < 0 || pastHalf && !l.IsPinged() {
			found = append(found, SilentLease{
				NS:          r.leases.Group(l.Group).NS(),
				ID:          l.ID(),
				Epoch:       l.Epoch,
				TTL:         l.TTL,
				RemainingMS: remaining,
			})
		}
	}
	return found, next, next < end
}
