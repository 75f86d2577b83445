package registry

import "time"

// Scans read all leases or mailboxes in steps, so that the owner of a replica can apply
// entries in between. They need no index, which every renewal or message would have to
// update. A scan begins at position 0, and sees once each lease or mailbox that exists
// from its first step to its last.

// The work of one step.
const (
	leaseScanStep   = 2048
	mailboxScanStep = 512
)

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
func (r *Replica) ScanSilent(from int, mono time.Duration, found []SilentLease) (_ []SilentLease, next int, more bool) {
	end, now := len(r.leases.chunks)*chunkSize, r.deadlines.read(mono)
	next = min(from+leaseScanStep, end)
	for slot := uint32(from); slot < uint32(next); slot++ {
		l := r.leases.at(slot)
		if l.epoch == 0 || l.state == Held || l.marks&follows != 0 {
			continue
		}
		if remaining := r.deadlines.remainingFrom(slot, now); remaining < 0 || 2*remaining < int64(l.ttl) && l.marks&pinged == 0 {
			found = append(found, SilentLease{r.groups.at(l.group).ns.name, l.packed.id(), l.epoch, l.ttl, remaining})
		}
	}
	return found, next, next < end
}

// MailboxCount has the counts of a mailbox with pending messages or dead letters.
type MailboxCount struct {
	NS, ID        string
	Pending, Dead int
	OldestAgeMS   uint64 // of the oldest pending message, in cluster time
}

// ScanMailboxes is like ScanSilent, for the mailboxes of ids with pending messages or dead letters.
func (r *Replica) ScanMailboxes(from int, mono time.Duration, found []MailboxCount) (_ []MailboxCount, next int, more bool) {
	end, now := len(r.mail.boxes), r.ClusterNow(mono)
	next = min(from+mailboxScanStep, end)
	for i := from; i < next; i++ {
		if b := r.mail.boxes[i]; b != nil && b.occupied && !b.isInternal() {
			found = append(found, MailboxCount{b.NS, b.ID, len(b.pending), len(b.dead), r.mail.oldestAge(b, now)})
		}
	}
	return found, next, next < end
}
