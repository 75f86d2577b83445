package mail

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// The limits of Deliver.
const (
	// MaxWaiting is how many messages may wait for one owner, unless Limits.Messages is lower.
	MaxWaiting = 1000
	// SenderShare is the part of an owner's messages and bytes that one Body.From may use: a
	// tenth. A message without a sender is exempt.
	SenderShare = 10
	// MaxRecipients is how many owners, and leases without an owner, a service may have.
	MaxRecipients = 1000
	// MaxRecipientLeases is how many leases a service may have. It bounds the scan.
	MaxRecipientLeases = 10_000
)

// deliverSteps is the number of messages and copies after which an entry refuses a Deliver as Busy,
// so that many large sends cannot hold up the heartbeats behind them.
const deliverSteps = 25_000

// scanSteps is the same limit for the members that an entry has scanned. A message to a service
// that is too large, or whose mailboxes are full, costs a scan although it makes no copy.
const scanSteps = 100_000

// isBusy reports whether the entry has reached a limit of its work.
func (t *entryWork) isBusy() bool {
	return t.sent+t.copied >= deliverSteps || t.scanned >= scanSteps
}

// The mailboxes of owners and services have these prefixes before the name. No id has a slash,
// so no client can name them.
const (
	ownerMailbox   = "/owner/"
	serviceMailbox = "/service/"
)

// Fanout is the result of a Deliver.
type Fanout struct {
	Recipients int // mailboxes of live leases that have the message id
	Skipped    int // mailboxes that were full
}

// Append appends the fanout.
func (f Fanout) Append(dst []byte) []byte {
	return record.AppendUvarints(dst, uint64(f.Recipients), uint64(f.Skipped))
}

// ReadFanout reads what Fanout.Append has appended.
func ReadFanout(r *record.Reader) Fanout {
	return Fanout{
		Recipients: int(r.Uvarint32()),
		Skipped:    int(r.Uvarint32()),
	}
}

// multicast is a message to an owner or, if Owner is empty, to a service.
type multicast struct {
	Post
	Owner, Service string
}

// home returns the id of the mailbox that keeps the original.
func (c *multicast) home() string {
	if c.Owner != "" {
		return ownerMailbox + c.Owner
	}
	return serviceMailbox + c.Service
}

// sender returns the hash of Body.From, which is 0 only if that is empty.
func (c *multicast) sender() uint64 {
	if c.Body.From == "" {
		return 0
	}
	return digest.MixString(0, c.Body.From) | 1
}

// Deliver copies a message into the mailboxes of an owner's devices or, if owner is empty, of a
// service's members. registry.Deliver describes the rules.
func (s *Store) Deliver(p *Post, owner, service string) (Fanout, Result) {
	c := multicast{Post: *p, Owner: owner, Service: service}
	home := s.mailbox(c.NS, c.home())
	if home != nil {
		if slot, known := s.find(home, c.Message); known {
			first := s.receipts[slot]
			return first.Fanout, Result{Code: core.Duplicate, Revision: first.revision}
		}
	}

	leases, code := c.recipients(s, home)
	if code != core.OK {
		return Fanout{}, s.result(code)
	}
	if s.isEarly(p, home) {
		return Fanout{}, s.result(core.NoMessage)
	}

	leases, skipped, done := c.selectOpen(s, home, leases)
	blocked := s.blockedDevice(p, owner, home)
	if code := c.admit(s, home, leases, blocked); code != core.OK {
		return Fanout{}, s.result(code)
	}

	slot := c.addOriginal(s)
	for _, l := range leases {
		s.addCopy(s.prepareMailbox(c.NS, s.leases.ID(l), s.mailboxOf(l)), slot)
	}
	if blocked != nil {
		s.addCopy(s.prepareMailbox(c.NS, owner, blocked), slot)
		s.holdUpTo(blocked, blocked.last)
	}

	revision := s.core.Revision
	s.changeMessage(slot, func(*message) {
		s.receipts[slot] = receipt{Fanout: done, revision: revision, sender: c.sender()}
	})

	if c.Owner == "" {
		for _, b := range skipped {
			s.noteMiss(b, c.Service)
		}
		s.endOriginal(slot)
	}
	return done, Result{Revision: revision}
}

// recipients returns the slots of the leases whose mailboxes get the message, in an order that is
// the same on every replica, or the code of a refusal. home may be nil.
func (c *multicast) recipients(s *Store, home *mailbox) ([]uint32, core.Code) {
	if s.entry.isBusy() {
		return nil, core.Busy
	}

	if c.Owner == "" {
		members, scanned, ok := s.leases.Members(c.NS, c.Service, c.Sender)
		s.entry.scanned += scanned
		if !ok {
			return nil, core.TooManyRecipients
		}
		return members, core.OK
	}

	if code := c.checkWaiting(s, home); code != core.OK {
		return nil, code
	}

	devices := s.leases.AppendDevices(nil, c.NS, c.Owner)
	for _, slot := range devices {
		if s.lacksEarlier(slot, home) {
			s.Welcome(*s.leases.Link(slot), c.NS, s.leases.ID(slot), c.Owner)
		}

		// The message must not overtake the messages that a new device has yet to receive.
		if b := s.mailboxOf(slot); b != nil && b.behind {
			if s.entry.isBusy() {
				return nil, core.Busy
			}
			s.catchUp(b)
		}
	}
	return devices, core.OK
}

// checkWaiting checks the limits of an owner's mailbox, which may be nil.
func (c *multicast) checkWaiting(s *Store, home *mailbox) core.Code {
	size := uint64(len(c.Body.Data))
	limits := s.limits
	limits.Messages = min(limits.Messages, MaxWaiting)
	if !limits.admit(home, size) {
		return core.MailboxFull
	}

	used := c.waitingFromSender(s, home)
	for _, b := range s.devicesWithDeadLetters(c.NS, c.Owner) {
		if !s.limits.admit(b, size) { // the device cannot make space by reading
			return core.MailboxFull
		}
		used = append(used, c.deadFromTicket(s, b)...)
	}

	size += s.bodyBytes(used)
	exceedsShare := len(used) >= int(limits.Messages/SenderShare) || size > limits.Bytes/SenderShare
	if len(used) > 0 && exceedsShare {
		return core.SenderFull
	}
	return core.OK
}

// waitingFromSender returns the messages with the same Body.From in an owner's mailbox, which may be nil.
func (c *multicast) waitingFromSender(s *Store, home *mailbox) (slots []uint32) {
	sender := c.sender()
	if home == nil || sender == 0 {
		return nil
	}

	for _, slot := range home.pending {
		if s.receipts[slot].sender == sender {
			slots = append(slots, slot)
		}
	}
	return slots
}

// deadFromTicket returns the sender's retained dead letters in a mailbox, if the sender has a ticket.
// They count for its share, or else one visitor could fill the mailbox with bad messages.
func (c *multicast) deadFromTicket(s *Store, b *mailbox) (slots []uint32) {
	a := s.senders.find(c.NS, c.Sender)
	if a == nil || !a.isTicket() {
		return nil
	}

	for _, slot := range b.dead {
		if s.at(slot).marks&retained != 0 && s.senders.of(slot) == a {
			slots = append(slots, slot)
		}
	}
	return slots
}

// selectOpen returns the leases that get a copy. It leaves out the leases whose mailboxes are full or
// know the message id.
func (c *multicast) selectOpen(s *Store, home *mailbox, leases []uint32) (open []uint32, skipped []*mailbox, done Fanout) {
	size := len(c.Body.Data)
	backlogs := s.newBacklogs(c.NS)

	open = leases[:0]
	for _, slot := range leases {
		b := s.mailboxOf(slot)
		switch {
		case s.knows(b, c.Message):
			done.Recipients++
		case !s.lacksEarlier(slot, home) && s.limits.admit(b, uint64(size)) && backlogs.admit(slot, size):
			done.Recipients++
			open = append(open, slot)
		default:
			done.Skipped++
			skipped = append(skipped, b)
		}
	}
	return open, skipped, done
}

// admit makes space for the copies of some leases and of a blocked device, which may be nil. Each copy
// counts like a message of its own, and an owner's original too.
func (c *multicast) admit(s *Store, home *mailbox, leases []uint32, blocked *mailbox) core.Code {
	size := len(c.Body.Data)
	measure := func() (d demand) {
		if c.Owner != "" {
			d = d.add(home, size)
		}
		if blocked != nil {
			d = d.add(blocked, size)
		}
		for _, slot := range leases {
			d = d.add(s.mailboxOf(slot), size)
		}
		return d
	}

	originals := int(record.Bit(c.Owner != "", 1))
	copies := len(leases) + int(record.Bit(blocked != nil, 1))
	return s.admitMail(c.NS, c.Sender, size, originals, copies, measure)
}

// addOriginal stores the message in the mailbox of its owner or service, and returns its slot.
func (c *multicast) addOriginal(s *Store) uint32 {
	p := c.Post
	p.Body.Owner = c.Owner
	p.Body.Service = ""
	if c.Owner == "" {
		p.Body.Service = c.Service
	}

	home := s.prepareMailbox(c.NS, c.home(), s.mailbox(c.NS, c.home()))
	toRoom := c.Owner == "" && s.leases.IsRoom(c.NS, c.Service, c.Sender)
	return s.addMessage(home, &p, original|s.personalMarks(toRoom))
}
