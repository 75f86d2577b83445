package registry

import (
	"strings"
	"time"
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
	accounts := r.mail.senders.accounts
	next = min(from+mailboxScanStep, len(accounts))
	for i := from; i < next; i++ {
		if a := accounts[i]; a != nil {
			found = append(found, MailUsage{NS: a.ns, Name: a.sender, Messages: a.messages, Bytes: a.bytes})
		}
	}
	return found, next, next < len(accounts)
}

// ScanRecipients is like ScanSilent, for the mailboxes that have mail. It reports an owner once for
// the mail that waits for it, and once for each device with mail.
func (r *Replica) ScanRecipients(from int, _ time.Duration, found []MailUsage) (_ []MailUsage, next int, more bool) {
	boxes := r.mail.boxes
	next = min(from+mailboxScanStep, len(boxes))
	for i := from; i < next; i++ {
		if b := boxes[i]; b != nil && b.occupied {
			name, isOwner := r.recipientOf(b)
			found = append(found, MailUsage{b.NS, name, isOwner, len(b.pending) + len(b.dead), b.charge()})
		}
	}
	return found, next, next < len(boxes)
}

// recipientOf returns the owner to whom a mailbox belongs, or else its id.
func (s *State) recipientOf(b *mailbox) (name string, isOwner bool) {
	if owner, ok := strings.CutPrefix(b.ID, ownerMailbox); ok {
		return owner, true
	}
	if slot, alive := s.findID(b.NS, b.ID); alive {
		if spec := s.leases.at(slot).ties(); spec.IsDevice() {
			return s.owners.find(b.NS, spec.Owner).ID, true
		}
	}
	return b.ID, false
}
