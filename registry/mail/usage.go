package mail

import (
	"cmp"
	"iter"
	"maps"
	"strings"
)

// scanStep is the number of accounts or mailboxes that one step of a scan visits. A scan begins at
// position 0. Each step returns the position after it, and whether another step follows.
const scanStep = 512

// Usage counts the pending messages, copies and dead letters of one sender, mailbox or owner.
type Usage struct {
	NS       string
	Name     string // a sender, the id of a mailbox, or an owner
	IsOwner  bool   // Name is the owner for whom the mail waits, or whose device has it
	Messages int
	Bytes    uint64 // bodies, and ChargeOverhead for each
}

// ScanSenders appends the senders of one step that have mail to found.
func (r *Reader) ScanSenders(from int, found []Usage) (_ []Usage, next int, more bool) {
	accounts := r.senders.accounts
	next = min(from+scanStep, len(accounts))
	for i := from; i < next; i++ {
		if a := accounts[i]; a != nil {
			found = append(found, Usage{NS: a.ns, Name: a.sender, Messages: a.messages, Bytes: a.bytes})
		}
	}
	return found, next, next < len(accounts)
}

// ScanRecipients appends the mailboxes of one step that have mail to found. It reports an owner once for
// the mail that waits for it, and once for each device with mail.
func (r *Reader) ScanRecipients(from int, found []Usage) (_ []Usage, next int, more bool) {
	next, more = r.scanOccupied(from, func(b *mailbox) {
		owner, isOwner := strings.CutPrefix(b.ID, ownerMailbox)
		if !isOwner {
			_, owner = r.deviceOf(b)
		}

		found = append(found, Usage{
			NS:       b.NS,
			Name:     cmp.Or(owner, b.ID),
			IsOwner:  owner != "",
			Messages: len(b.pending) + len(b.dead),
			Bytes:    b.charge(),
		})
	})
	return found, next, more
}

// Count has the counts of a mailbox with pending messages or dead letters.
type Count struct {
	NS, ID        string
	Pending, Dead int
	OldestAgeMS   uint64 // of the oldest pending message, in cluster time
}

// ScanMailboxes appends the mailboxes of one step that belong to ids and have mail to found. now is the cluster time.
func (r *Reader) ScanMailboxes(from int, now uint64, found []Count) (_ []Count, next int, more bool) {
	next, more = r.scanOccupied(from, func(b *mailbox) {
		if b.isInternal() {
			return
		}

		found = append(found, Count{
			NS:          b.NS,
			ID:          b.ID,
			Pending:     len(b.pending),
			Dead:        len(b.dead),
			OldestAgeMS: r.oldestAge(b, now),
		})
	})
	return found, next, more
}

func (r *Reader) scanOccupied(from int, visit func(*mailbox)) (next int, more bool) {
	next = min(from+scanStep, len(r.boxes))
	for i := from; i < next; i++ {
		if b := r.boxes[i]; b != nil && b.occupied {
			visit(b)
		}
	}
	return next, next < len(r.boxes)
}

// Totals sums up all mailboxes.
type Totals struct {
	Pending, Dead int
	Bytes         uint64 // what counts against LimitBytes
	LimitBytes    uint64 // Limits.TotalBytes
	Expired       uint64 // messages whose TTL ended while they were pending, since core.ReliableMailRules
}

// Totals returns the totals of all mailboxes, in constant time.
func (r *Reader) Totals() Totals {
	return Totals{
		Pending:    r.deadlines.Len() - r.dead,
		Dead:       r.dead,
		Bytes:      r.usedBytes(),
		LimitBytes: r.limits.TotalBytes,
		Expired:    r.expired,
	}
}

// Undelivered returns how many messages of all mailboxes are pending or dead letters.
func (r *Reader) Undelivered() int { return r.deadlines.Len() }

// TombstoneBytes returns the weight of the tombstones, which Totals.Bytes leaves out.
func (r *Reader) TombstoneBytes() uint64 { return r.tombstoneWeight() }

// UsesNamespace reports whether a namespace has pending messages or dead letters.
func (s *Store) UsesNamespace(ns string) bool { return s.used[ns] > 0 }

// Namespaces returns the namespaces for which UsesNamespace is true, in no particular order, and
// their number.
func (s *Store) Namespaces() (iter.Seq[string], int) { return maps.Keys(s.used), len(s.used) }
