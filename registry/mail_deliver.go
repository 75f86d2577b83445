package registry

import (
	"encoding/binary"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// The limits of Deliver.
const (
	// MaxWaiting is how many messages may wait for one owner, unless MailLimits.Messages is lower.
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

// scanSteps is the same limit for the members that an entry has looked at. A message to a service
// that is too large, or whose mailboxes are full, costs a scan although it makes no copy.
const scanSteps = 100_000

func (t *entryContext) isBusy() bool {
	return t.sent+t.copied >= deliverSteps || t.scanned >= scanSteps
}

// The mailboxes of owners and services have these prefixes before the name. No id has a slash,
// so no client can name them.
const (
	ownerMailbox   = "/owner/"
	serviceMailbox = "/service/"
)

// Deliver copies a message into the mailboxes of an owner's devices, or of a service's members.
// A full mailbox is skipped. The copies end with the lease that has the mailbox's id.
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
	Message MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    Body
	Sender  string // is charged for the original and each copy; see Send.Sender
}

// Fanout is the result of a Deliver.
type Fanout struct {
	Recipients int // mailboxes of live leases that have the message id
	Skipped    int // mailboxes that were full
}

func (f Fanout) append(dst []byte) []byte {
	return record.AppendUvarints(dst, uint64(f.Recipients), uint64(f.Skipped))
}

func (r *reader) fanout() Fanout { return Fanout{int(r.Uvarint32()), int(r.Uvarint32())} }

func (c *Deliver) rules() uint32 { return rulesWithSender(PresenceRules, c.Sender) }
func (*Deliver) effect() effect  { return growsState }

func (c *Deliver) size() int {
	return namedSize(c.NS, c.Owner) + len(c.Service) + len(c.Body.From) + len(c.Body.Data) + len(c.Sender)
}

func (c *Deliver) encode(dst []byte) []byte {
	dst = appendKindAndSender(dst, kindDeliver, kindDeliverAs, c.Sender)
	dst = record.AppendString(record.AppendString(record.AppendString(dst, c.NS), c.Owner), c.Service)
	return appendContent(binary.AppendUvarint(append(dst, c.Message[:]...), c.TTL), &c.Body)
}

func (*Deliver) decode(r *reader, kind commandKind) Command {
	return &Deliver{
		Sender: r.sender(kind == kindDeliverAs), NS: r.Text(), Owner: r.Text(), Service: r.Text(),
		Message: r.messageID(), TTL: r.Uvarint(), Body: r.content(),
	}
}

// home returns the id of the mailbox that keeps the original.
func (c *Deliver) home() string {
	if c.Owner != "" {
		return ownerMailbox + c.Owner
	}
	return serviceMailbox + c.Service
}

// isInternal reports whether a mailbox belongs to an owner or a service.
func (b *mailbox) isInternal() bool { return strings.HasPrefix(b.ID, "/") }

func (c *Deliver) sender() uint64 {
	if c.Body.From == "" {
		return 0
	}
	return digest.MixString(0, c.Body.From) | 1
}

func (c *Deliver) apply(s *State) Result {
	home := s.mail.mailbox(c.NS, c.home())
	if home != nil {
		if slot, known := s.mail.find(home, c.Message); known {
			first := s.mail.receipts[slot]
			return Result{Code: Duplicate, Revision: first.revision, Fanout: &first.Fanout}
		}
	}
	leases, code := c.recipients(s, home)
	if code != OK {
		return s.unchangedResult(code)
	}
	leases, done := c.sortOut(s, leases)
	measure := func() demand { return c.demand(s, home, leases) }
	if code := s.admitMail(c.NS, c.Sender, len(c.Body.Data), int(record.Bit(c.Owner != "", 1)), len(leases), measure); code != OK {
		return s.unchangedResult(code)
	}
	slot := c.addOriginal(s)
	for _, l := range leases {
		s.addCopy(s.prepareMailbox(c.NS, s.leases.at(l).packed.id(), s.mailboxOf(l)), slot)
	}
	revision := s.core.Revision
	s.changeMessage(slot, func(*message) { s.mail.receipts[slot] = receipt{done, revision, c.sender()} })
	if c.Owner == "" {
		s.endOriginal(slot)
	}
	return Result{Revision: revision, Fanout: &done}
}

// recipients returns the slots of the leases whose mailboxes get the message, in an order that is
// the same on every replica, or the code of a refusal. home may be nil.
func (c *Deliver) recipients(s *State, home *mailbox) ([]uint32, Code) {
	if s.entry.isBusy() {
		return nil, Busy
	}
	if c.Owner == "" {
		return s.members(c.NS, c.Service)
	}
	if code := c.checkWaiting(s, home); code != OK {
		return nil, code
	}
	var devices []uint32
	for _, epoch := range s.owners.find(c.NS, c.Owner).devices {
		slot, _ := s.findEpoch(epoch)
		devices = append(devices, slot)
		// The message must not overtake those that a new device is still to get.
		if b := s.mailboxOf(slot); b != nil && b.behind {
			if s.entry.isBusy() {
				return nil, Busy
			}
			s.catchUp(b)
		}
	}
	return devices, OK
}

// checkWaiting checks the limits of an owner's mailbox, which may be nil.
func (c *Deliver) checkWaiting(s *State, home *mailbox) Code {
	limits, size := s.kept.Mail, uint64(len(c.Body.Data))
	limits.Messages = min(limits.Messages, MaxWaiting)
	if !limits.admit(home, size) {
		return MailboxFull
	}
	sender := c.sender()
	if home == nil || sender == 0 {
		return OK
	}
	var count uint32
	for _, slot := range home.pending {
		if s.mail.receipts[slot].sender == sender {
			count++
			size += uint64(s.mail.at(slot).size)
		}
	}
	if count > 0 && (count >= limits.Messages/SenderShare || size > limits.Bytes/SenderShare) {
		return SenderFull
	}
	return OK
}

// members returns the leases that receive for a service, each once: the device of a membership, or
// else the lease itself.
func (s *State) members(ns, service string) (slots []uint32, _ Code) {
	group, ok := s.groups.find(ns, service)
	if !ok || service == "" {
		return nil, OK
	}
	count := s.Count(ns, service)
	if count.Leases > MaxRecipientLeases || count.Owners > MaxRecipients {
		return nil, TooManyRecipients
	}
	s.entry.scanned += count.Leases // not the visits: collisions of hashes differ between replicas
	people, seen := count.Owners, make(map[uint32]bool, count.Leases)
	s.postings.visitFrom(s.postings.hash(byService, ns, service, ""), "", false, func(slot uint32, _ string) bool {
		if s.leases.at(slot).group != group { // another attribute with the same hash
			return true
		}
		spec, alive := s.leases.at(slot).ties(), true
		if spec.Owner == "" {
			people++
		} else if !spec.IsDevice() {
			slot, alive = s.findEpoch(spec.Parent.Epoch)
		}
		if alive && !seen[slot] {
			seen[slot] = true
			slots = append(slots, slot)
		}
		return people <= MaxRecipients
	})
	if people > MaxRecipients {
		return nil, TooManyRecipients
	}
	return slots, OK
}

// sortOut returns the leases that get a copy. It leaves out those whose mailboxes are full or know
// the message id.
func (c *Deliver) sortOut(s *State, leases []uint32) (open []uint32, done Fanout) {
	open = leases[:0]
	backlogs := s.newBacklogs(c.NS)
	for _, slot := range leases {
		switch b := s.mailboxOf(slot); {
		case s.mail.knows(b, c.Message):
			done.Recipients++
		case s.kept.Mail.admit(b, uint64(len(c.Body.Data))) && backlogs.admit(slot, len(c.Body.Data)):
			done.Recipients++
			open = append(open, slot)
		default:
			done.Skipped++
		}
	}
	return open, done
}

// demand counts each copy like a message of its own, and an owner's original too.
func (c *Deliver) demand(s *State, home *mailbox, leases []uint32) (d demand) {
	if c.Owner != "" {
		d = d.add(home, len(c.Body.Data))
	}
	for _, slot := range leases {
		d = d.add(s.mailboxOf(slot), len(c.Body.Data))
	}
	return d
}

func (c *Deliver) addOriginal(s *State) uint32 {
	body := c.Body
	if body.Owner, body.Service = c.Owner, ""; c.Owner == "" {
		body.Service = c.Service
	}
	home := s.prepareMailbox(c.NS, c.home(), s.mail.mailbox(c.NS, c.home()))
	return s.addMessage(home, &Send{Message: c.Message, TTL: c.TTL, Body: body, Sender: c.Sender}, original)
}

// Waiting returns how many messages wait for an owner: no device has acknowledged them.
func (s *State) Waiting(ns, owner string) int {
	if b := s.mail.mailbox(ns, ownerMailbox+owner); b != nil {
		return len(b.pending)
	}
	return 0
}

// WaitingIn returns how many messages wait for all owners of a namespace.
func (s *State) WaitingIn(ns string) int { return s.mail.waiting[ns] }
