package registry

import (
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/registry/internal/mail"
)

// DefaultMessageTTL is the TTL of a message whose sender has chosen none, in milliseconds.
const DefaultMessageTTL = mail.DefaultTTL

// MailTrouble says what is wrong with the mail of a program or a device.
type MailTrouble struct {
	NS, ID string
	// IsOwner says that ID is an owner, whose waiting messages have expired. Then only Unread is set.
	// A device can be in trouble both as an owner and as an id.
	IsOwner bool

	// Failing has the pending messages that were nacked, by the oldest. AgeMS counts from its first nack.
	Failing MailFault
	// Held counts the messages that wait behind a failed one.
	Held int
	// Dead has the dead letters, by the one that died last. AgeMS counts from its death.
	Dead MailFault
	// Unread has the messages that expired unread with DefaultMessageTTL, by the latest, for 24 hours
	// after that one. With any TTL, it has those that a program's lease has left to its owner after a
	// failure. AgeMS counts from the expiry. It has no Message, because the body is gone.
	Unread MailFault
}

// MailFault describes some messages of a mailbox by one of them.
type MailFault struct {
	Count   int
	AgeMS   uint64 // in cluster time
	Sender  string // see Send.Sender
	Message Message
}

func newMailFault(f mail.Fault) MailFault {
	return MailFault{Count: f.Count, AgeMS: f.AgeMS, Sender: f.Sender, Message: newMessage(f.Message)}
}

// ScanMailTroubles is like ScanSilent, for the mailboxes that are in trouble. While there is none, the
// first step ends the scan.
func (r *Replica) ScanMailTroubles(from int, mono time.Duration, found []MailTrouble) (_ []MailTrouble, next int, more bool) {
	next, more = r.mail.ScanTroubles(from, r.ClusterNow(mono), func(t mail.Trouble) {
		if t.IsOwner && !t.WasHeld && r.seemsPerson(t.NS, t.ID, t.Unread.Sender) {
			return
		}

		found = append(found, MailTrouble{
			NS:      t.NS,
			ID:      t.ID,
			IsOwner: t.IsOwner,
			Failing: newMailFault(t.Failing),
			Held:    t.Held,
			Dead:    newMailFault(t.Dead),
			Unread:  newMailFault(t.Unread),
		})
	})
	return found, next, more
}

// seemsPerson reports whether the owner who has missed a sender's message is a person. One that the cluster
// has never seen counts as a person if a ticket has written to it, or if its namespace has people and no
// device with a similar name.
func (s *State) seemsPerson(ns, owner, sender string) bool {
	if o := s.owners.Find(ns, owner); o.WasSeen() || len(o.Devices) > 0 {
		return mailView{s}.IsPerson(ns, owner)
	}
	if strings.HasPrefix(sender, SenderOwner) {
		return true
	}

	online, offline := s.CountOwners(ns, false)
	return online+offline > 0 && !s.hasSimilarDevice(ns, owner)
}

// hasSimilarDevice reports whether the name of a device begins with the same letters as another name, up to
// the first character that is no letter.
func (s *State) hasSimilarDevice(ns, name string) bool {
	end := strings.IndexFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
	if end <= 0 {
		return false
	}

	q := OwnerQuery{NS: ns, Prefix: name[:end], Online: true, Offline: true, Limit: 1}
	return len(s.OwnersOfKind(q, true)) > 0
}
