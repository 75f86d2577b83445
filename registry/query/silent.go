package query

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// Scans read all leases or mailboxes in steps, so that the owner of a replica can apply
// entries in between. They need no index, which every renewal or message would have to
// update. A scan begins at position 0, and sees once each lease or mailbox that exists
// from its first step to its last.

// leaseScanStep is the work of one step.
const leaseScanStep = 2048

// SilentLease is a lease that was not renewed for more than half its TTL, or for all of it if
// the lease is pinged.
type SilentLease struct {
	NS, ID      string
	Epoch       uint64
	TTL         uint32 // milliseconds
	RemainingMS int64  // by this node's judge; negative when it is past its TTL
}

// ScanSilent appends the silent leases of one step to found, except for held ones and children
// that need no heartbeats. It returns the position after the step, and whether another step follows.
func (r *Reader) ScanSilent(from int, mono time.Duration, found []SilentLease) (_ []SilentLease, next int, more bool) {
	end, now := r.leases.Slots(), r.expiry.Read(mono)
	next = min(from+leaseScanStep, end)
	for slot := uint32(from); slot < uint32(next); slot++ {
		l := r.leases.At(slot)
		if l.Epoch == 0 || l.State == lease.Held || l.FollowsParent() {
			continue
		}
		if remaining := r.expiry.RemainingAt(slot, now); remaining < 0 || 2*remaining < int64(l.TTL) && !l.IsPinged() {
			found = append(found, SilentLease{r.leases.Group(l.Group).NS(), l.ID(), l.Epoch, l.TTL, remaining})
		}
	}
	return found, next, next < end
}
