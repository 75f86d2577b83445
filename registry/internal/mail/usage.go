package mail

import (
	"cmp"
	"iter"
	"maps"
	"strings"
)

// scanStep is the number of accounts or mailboxes that one step of a scan looks at. A scan begins at
// position 0. Each step returns the position after it, and whether another step follows.
const scanStep = 512

// Usage is what one sender, mailbox or owner has of pending messages, copies and dead letters.
type Usage struct {
	NS       string
	Name     string // a sender, the id of a mailbox, or an owner
	IsOwner  bool   // Name is the owner for whom the mail waits, or whose device has it
	Messages int
	Bytes    uint64 // bodies, and ChargeOverhead for each
}

// ScanSenders passes the senders that have mail to add.
func (s *Store) ScanSenders(from int, add func(Usage)) (next int, more bool) {
	accounts := s.senders.accounts
	next = min(from+scanStep, len(accounts))
	for i := from; i < next; i++ {
		if a := accounts[i]; a != nil {
			add(Usage{NS: a.ns, Name: a.sender, Messages: a.messages, Bytes: a.bytes})
		}
	}
	return next, next < len(accounts)
}

// ScanRecipients passes the mailboxes that have mail to add, under the name of their owner if they
// have one.
func (s *Store) ScanRecipients(from int, add func(Usage)) (next int, more bool) {
	return s.scanOccupied(from, func(b *mailbox) {
		owner, isOwner := strings.CutPrefix(b.ID, ownerMailbox)
		if !isOwner {
			_, owner = s.deviceOf(b)
		}
		add(Usage{b.NS, cmp.Or(owner, b.ID), owner != "", len(b.pending) + len(b.dead), b.charge()})
	})
}

// Count has the counts of a mailbox with pending messages or dead letters.
type Count struct {
	NS, ID        string
	Pending, Dead int
	OldestAgeMS   uint64 // of the oldest pending message, in cluster time
}

// ScanMailboxes passes the mailboxes of ids that have mail to add. now is the cluster time.
func (s *Store) ScanMailboxes(from int, now uint64, add func(Count)) (next int, more bool) {
	return s.scanOccupied(from, func(b *mailbox) {
		if !b.isInternal() {
			add(Count{b.NS, b.ID, len(b.pending), len(b.dead), s.oldestAge(b, now)})
		}
	})
}

func (s *Store) scanOccupied(from int, visit func(*mailbox)) (next int, more bool) {
	next = min(from+scanStep, len(s.boxes))
	for i := from; i < next; i++ {
		if b := s.boxes[i]; b != nil && b.occupied {
			visit(b)
		}
	}
	return next, next < len(s.boxes)
}

// Totals sums up all mailboxes.
type Totals struct {
	Pending, Dead int
	Bytes         uint64 // what counts against LimitBytes
	LimitBytes    uint64 // Limits.TotalBytes
	Expired       uint64 // messages whose time ran out while they were pending, since the level Reliable
}

// Totals returns the totals of all mailboxes, in constant time.
func (s *Store) Totals() Totals {
	return Totals{s.deadlines.Len() - s.dead, s.dead, s.usedBytes(), s.limits.TotalBytes, s.expired}
}

// Undelivered returns how many messages of all mailboxes are pending or dead letters.
func (s *Store) Undelivered() int { return s.deadlines.Len() }

// TombstoneBytes returns the weight of the tombstones, which Totals.Bytes leaves out.
func (s *Store) TombstoneBytes() uint64 { return s.tombstoneWeight() }

// UsesNamespace reports whether a namespace has pending messages or dead letters.
func (s *Store) UsesNamespace(ns string) bool { return s.used[ns] > 0 }

// Namespaces returns the namespaces for which UsesNamespace is true, in no particular order, and
// their number.
func (s *Store) Namespaces() (iter.Seq[string], int) { return maps.Keys(s.used), len(s.used) }
