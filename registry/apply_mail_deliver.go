package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Deliver copies a message into the mailboxes of an owner's devices, or of a service's members.
// A full mailbox is skipped. The copies end with the lease that has the mailbox's id.
//
// From RoomRules on, the Sender decides who the members are if the service has a lease that is not
// personal: a ticket reaches only the personal leases, and any other sender no lease of a ticket.
//
// The original goes into a mailbox of the owner or service. An owner's original waits there until a
// device acknowledges its copy, and every new device gets a copy meanwhile. A service's original
// ends at once. While the original or its tombstone is kept, the same message id gets the first
// result again, with the code Duplicate.
//
// The other codes are OK, MailboxFull, SenderFull, TooManyRecipients, OverQuota, Busy, RulesTooOld
// and those of LimitOwnerMail, which also describes the only effect that a refusal can have.
type Deliver struct {
	NS      string
	Owner   string // the recipient; if it is empty, Service is
	Service string
	Message mail.MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    mail.Body
	Sender  string // is charged for the original and each copy; see Send.Sender
	// Strict applies Send.Strict to each copy. An owner's original expires once a copy is dead or expired.
	Strict bool
	After  mail.MessageID // an earlier message to the same owner or service; see Send.After
}

func (c *Deliver) rules() uint32 {
	return messageRules(core.PresenceRules, c.Sender, c.Strict, c.After)
}

func (*Deliver) effect() effect { return growsState }

func (c *Deliver) size() int {
	content := len(c.Body.From) + len(c.Body.Data) + len(c.After)
	return namedSize(c.NS, c.Owner) + len(c.Service) + len(c.Sender) + content
}

func (c *Deliver) encode(dst []byte) []byte {
	dst = appendKindAndSender(dst, kindDeliver, kindDeliverAs, c.Sender)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.Owner)
	dst = record.AppendString(dst, c.Service)
	dst = append(dst, c.Message[:]...)
	dst = binary.AppendUvarint(dst, c.TTL)
	return appendContent(dst, &c.Body, c.Strict, c.After)
}

func (*Deliver) decode(r *reader, kind commandKind) Command {
	c := &Deliver{
		Sender:  r.sender(kind == kindDeliverAs),
		NS:      r.Text(),
		Owner:   r.Text(),
		Service: r.Text(),
		Message: r.messageID(),
		TTL:     r.Uvarint(),
	}
	c.Body, c.Strict, c.After = r.content()
	return c
}

func (c *Deliver) apply(s *State) Result {
	p := mail.Post{
		NS:      c.NS,
		Message: c.Message,
		TTL:     c.TTL,
		Body:    c.Body,
		Sender:  c.Sender,
		Strict:  c.Strict,
		After:   c.After,
	}
	fanout, r := s.mail.Deliver(&p, c.Owner, c.Service)

	result := Result{Code: r.Code, Revision: r.Revision}
	if r.Accepted() {
		result.Fanout = new(fanout)
	}
	return result
}

// IsSharedAck reports whether many other mailboxes are about to acknowledge the same message as c, and no
// further message waits for its reader. Only a lease that leaves on close counts, as a browser's does:
// a gateway may wait for each ack before it sends the next.
func (s *State) IsSharedAck(c *Ack) bool {
	slot, alive := s.leases.FindID(c.NS, c.ID)
	return alive && s.mail.SharesOnlyMessage(c.NS, c.ID) && s.leases.At(slot).Relations().OnClose.Leaves
}
