package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// rulesWithSender returns the rules level of a command. level is the level that it needs without a sender.
func rulesWithSender(level uint32, sender string) uint32 {
	if sender != "" {
		return core.SenderRules
	}
	return level
}

// appendKindAndSender begins a command: with the kind plain if it has no sender, and otherwise with
// the kind withSender and the sender.
func appendKindAndSender(dst []byte, plain, withSender commandKind, sender string) []byte {
	if sender == "" {
		return plain.append(dst)
	}
	dst = withSender.append(dst)
	return record.AppendString(dst, sender)
}

// sender reads the sender that appendKindAndSender has appended, if the kind has one.
func (r *reader) sender(present bool) string {
	if !present {
		return ""
	}

	sender := r.Text()
	if sender == "" {
		r.Fail()
	}
	return sender
}

// LimitOwnerMail limits the mail that is charged to each sender with the prefix mail.SenderOwner.
//
// Recipients decide how many copies a message has and how long they stay, so a refusal would let them
// silence the sender. At the limit the sender's oldest copies expire instead. A message is refused
// only if
//
//   - it would drop a copy within mail.CopyGraceMS: OwnerMailFull. Older copies stay dropped;
//   - the originals that wait for owners, which are never dropped, would exceed half of the limit:
//     OwnerWaitingFull;
//   - its own copies do not fit beside these originals: OwnerMailTooLarge.
//
// The sender's copies are dropped in the same way to keep within policy.Quotas.MailBytes and
// mail.Limits.TotalBytes, whose codes then replace OwnerMailFull. If dropping all of them would not
// be enough, none is dropped.
//
// Half of the limit also bounds what the devices of one owner receive.
//
// The codes of LimitOwnerMail itself are OK and RulesTooOld.
type LimitOwnerMail struct {
	Bytes uint64 // 0 takes policy.DefaultOwnerMail
}

func (*LimitOwnerMail) rules() uint32  { return core.SenderRules }
func (*LimitOwnerMail) effect() effect { return changesRecords }
func (*LimitOwnerMail) size() int      { return fixedSize }

func (c *LimitOwnerMail) encode(dst []byte) []byte {
	dst = kindLimitOwnerMail.append(dst)
	return binary.AppendUvarint(dst, c.Bytes)
}

func (*LimitOwnerMail) decode(r *reader, _ commandKind) Command {
	return &LimitOwnerMail{Bytes: r.Uvarint()}
}

func (c *LimitOwnerMail) apply(s *State) Result {
	s.policy.Limits().OwnerMail = c.Bytes
	return s.unchangedResult(core.OK)
}

// DeleteMail makes pending messages and dead letters expire at once, so readers see a gap. It ends
// at most mail.MaxDeleted. In Result.Mail, Acked counts them, and Pending those that are left for
// another command. The first of Mailbox, Owner and Sender that is not empty selects the mail.
//
// The codes are OK, Busy, NoMessage and RulesTooOld.
type DeleteMail struct {
	NS      string
	Mailbox string // the mail of this id
	Owner   string // the mail that waits for this owner, and the mail of its devices
	Sender  string // the mail that is charged to this sender, with all copies
	// Message, unless it is nil, selects one message to Owner with its copies. Result.Mail then has its
	// state, which stays mail.MessageAcked if a device was faster. It needs FleetRules.
	Message *mail.MessageID
}

func (c *DeleteMail) rules() uint32 {
	if c.Message != nil {
		return core.FleetRules
	}
	return core.SenderRules
}

func (*DeleteMail) effect() effect { return changesRecords }
func (c *DeleteMail) size() int    { return namedSize(c.NS, c.Mailbox) + len(c.Owner) + len(c.Sender) }

func (c *DeleteMail) encode(dst []byte) []byte {
	if c.Message == nil {
		dst = kindDeleteMail.append(dst)
	} else {
		dst = kindDeleteMessage.append(dst)
		dst = append(dst, c.Message[:]...)
	}
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.Mailbox)
	dst = record.AppendString(dst, c.Owner)
	return record.AppendString(dst, c.Sender)
}

func (*DeleteMail) decode(r *reader, kind commandKind) Command {
	var message *mail.MessageID
	if kind == kindDeleteMessage {
		message = new(r.messageID())
	}
	return &DeleteMail{
		NS:      r.Text(),
		Mailbox: r.Text(),
		Owner:   r.Text(),
		Sender:  r.Text(),
		Message: message,
	}
}

func (c *DeleteMail) apply(s *State) Result {
	if c.Message != nil {
		return newMailResult(s.mail.Cancel(c.NS, c.Owner, *c.Message))
	}
	return newMailResult(s.mail.Delete(c.NS, c.Mailbox, c.Owner, c.Sender))
}
