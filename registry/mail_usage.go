package registry

import (
	"time"

	"github.com/rollcall/rollcall/registry/internal/mail"
)

// MailUsage is what one sender, mailbox or owner has of pending messages, copies and dead letters.
type MailUsage struct {
	NS       string
	Name     string // a sender, the id of a mailbox, or an owner
	IsOwner  bool   // Name is the owner for whom the mail waits, or whose device has it
	Messages int
	Bytes    uint64 // bodies, and ChargeOverhead for each
}

// ScanSenders is like ScanSilent, for the senders that have mail.
func (r *Replica) ScanSenders(from int, _ time.Duration, found []MailUsage) (_ []MailUsage, next int, more bool) {
	next, more = r.mail.ScanSenders(from, func(u mail.Usage) { found = append(found, MailUsage(u)) })
	return found, next, more
}

// ScanRecipients is like ScanSilent, for the mailboxes that have mail. It reports an owner once for
// the mail that waits for it, and once for each device with mail.
func (r *Replica) ScanRecipients(from int, _ time.Duration, found []MailUsage) (_ []MailUsage, next int, more bool) {
	next, more = r.mail.ScanRecipients(from, func(u mail.Usage) { found = append(found, MailUsage(u)) })
	return found, next, more
}

// MailboxCount has the counts of a mailbox with pending messages or dead letters.
type MailboxCount struct {
	NS, ID        string
	Pending, Dead int
	OldestAgeMS   uint64 // of the oldest pending message, in cluster time
}

// ScanMailboxes is like ScanSilent, for the mailboxes of ids with pending messages or dead letters.
func (r *Replica) ScanMailboxes(from int, mono time.Duration, found []MailboxCount) (_ []MailboxCount, next int, more bool) {
	next, more = r.mail.ScanMailboxes(from, r.ClusterNow(mono), func(c mail.Count) { found = append(found, MailboxCount(c)) })
	return found, next, more
}

// MailTotals sums up all mailboxes.
type MailTotals struct {
	Pending, Dead int
	Bytes         uint64 // what counts against LimitBytes
	LimitBytes    uint64 // MailLimits.TotalBytes
	Expired       uint64 // messages whose TTL ran out before their ack, since ReliableMailRules
}

// MailTotals returns the totals of all mailboxes, in constant time.
func (s *State) MailTotals() MailTotals { return MailTotals(s.mail.Totals()) }

// TombstoneBytes returns the weight of the tombstones, which MailTotals.Bytes leaves out.
func (s *State) TombstoneBytes() uint64 { return s.mail.TombstoneBytes() }

// Undelivered returns how many messages of all mailboxes are pending or dead letters.
func (s *State) Undelivered() int { return s.mail.Undelivered() }
