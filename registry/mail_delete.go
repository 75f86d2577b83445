package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// MaxDeleted is how many messages and copies one DeleteMail ends. It is part of the rules.
const MaxDeleted = 5000

// DeleteMail makes pending messages and dead letters expire at once, so readers see a gap. It ends
// at most MaxDeleted; MailResult.Acked counts them, and MailResult.Pending those that are left for
// another command. The first of Mailbox, Owner and Sender that is not empty selects the mail.
//
// The codes are OK, Busy and RulesTooOld.
type DeleteMail struct {
	NS      string
	Mailbox string // the mail of this id
	Owner   string // the mail that waits for this owner, and that in the mailboxes of its devices
	Sender  string // the mail that is charged to this sender, with all copies
}

func (*DeleteMail) rules() uint32  { return SenderRules }
func (*DeleteMail) effect() effect { return changesRecords }
func (c *DeleteMail) size() int    { return namedSize(c.NS, c.Mailbox) + len(c.Owner) + len(c.Sender) }

func (c *DeleteMail) encode(dst []byte) []byte {
	dst = record.AppendString(record.AppendString(kindDeleteMail.append(dst), c.NS), c.Mailbox)
	return record.AppendString(record.AppendString(dst, c.Owner), c.Sender)
}

func (*DeleteMail) decode(r *reader, _ commandKind) Command {
	return &DeleteMail{NS: r.Text(), Mailbox: r.Text(), Owner: r.Text(), Sender: r.Text()}
}

func (c *DeleteMail) apply(s *State) Result {
	if s.entry.isBusy() {
		return s.unchangedResult(Busy)
	}
	var done MailResult
	switch {
	case c.Mailbox != "":
		s.emptyMailbox(s.mail.mailbox(c.NS, c.Mailbox), &done)
	case c.Owner != "":
		s.emptyMailbox(s.mail.mailbox(c.NS, ownerMailbox+c.Owner), &done) // first, or devices would get new copies
		devices := s.owners.find(c.NS, c.Owner).devices
		s.entry.scanned += len(devices)
		for _, epoch := range devices {
			slot, _ := s.findEpoch(epoch)
			s.emptyMailbox(s.mailboxOf(slot), &done)
		}
	case c.Sender != "":
		s.emptyAccount(s.mail.senders.find(c.NS, c.Sender), &done)
	}
	return s.withMail(s.unchangedResult(OK), nil, &done)
}

// emptyMailbox drops the mail of a mailbox, which may be nil, until done has MaxDeleted.
func (s *State) emptyMailbox(b *mailbox, done *MailResult) {
	if b == nil {
		return
	}
	for _, list := range []sequence{b.pending, b.dead} {
		n := min(len(list), MaxDeleted-done.Acked)
		done.Acked, done.Pending = done.Acked+n, done.Pending+len(list)-n
		for _, slot := range slices.Clone(list[:n]) {
			s.dropMessage(slot)
		}
	}
}

// emptyAccount is emptyMailbox for the mail of a sender.
func (s *State) emptyAccount(a *account, done *MailResult) {
	if a == nil {
		return
	}
	for ; a.messages > 0 && done.Acked < MaxDeleted; done.Acked++ {
		slot, _ := a.queue.First()
		s.dropMessage(slot)
	}
	done.Pending = a.messages
}

// dropMessage makes a pending message or a dead letter expire before its time. A stale copy leaves no
// tombstone; see dropStale.
func (s *State) dropMessage(slot uint32) {
	s.entry.copied++
	if !s.mail.isStale(slot) {
		s.expireMessage(slot)
		return
	}
	b := s.mail.boxes[s.mail.at(slot).box]
	s.core.NextRevision()
	s.markMailboxChanged(b)
	s.dropStale(b, sequence{slot})
}
