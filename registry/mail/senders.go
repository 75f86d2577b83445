package mail

import (
	"encoding/binary"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/slotset"
	"github.com/rollcall/rollcall/registry/record"
)

// The prefixes of a sender. Mail without a sender is charged to "".
const (
	SenderOwner = "owner:" // the owner of a ticket; Quotas.OwnerMailLimit limits its mail
	SenderToken = "token:" // the id of a token
	SenderFrom  = "from:"  // Body.From, if the request had no credential
)

// ChargeOverhead is what a sender is charged for a message or a copy besides its body. The charge is
// never less than what the message counts against Limits.TotalBytes.
const ChargeOverhead = messageOverhead + mailboxOverhead

// account has the pending messages, copies and dead letters of one sender in a namespace.
type account struct {
	ns, sender string
	hash       uint64 // of sender
	local      uint32 // its index in senderTable.accounts
	messages   int
	copies     int          // among messages, those that may be dropped for space
	bytes      uint64       // the charge for all of them
	kept       uint64       // the part of bytes that is not for those copies
	queue      slotset.Heap // those copies before other messages, each oldest first; empty for the sender ""
}

// isTicket reports whether the sender is the owner of a ticket.
func (a *account) isTicket() bool { return strings.HasPrefix(a.sender, SenderOwner) }

// copyBytes returns what the copies count against Quotas.MailQuota. Dropping them frees at least as
// much of Limits.TotalBytes.
func (a *account) copyBytes() uint64 { return a.bytes - a.kept - uint64(a.copies)*mailboxOverhead }

// charge ties a pending message or a dead letter to its account.
type charge struct {
	revision uint64 // at which it was added; no two have the same
	account  uint32
	place    uint32 // in account.queue
}

// senderTable has an account for each sender with mail. It is not persisted: the record of a message
// has its sender and revision.
type senderTable struct {
	accounts []*account // nil for a free index
	unused   []uint32
	byName   map[core.Identity]*account
	charges  column[charge] // by the slot of the message
	order    slotset.Heap   // empty; the template of account.queue
}

func (t *senderTable) init(all *messages) {
	t.byName = make(map[core.Identity]*account)
	before := func(a, b uint32) bool {
		if x, y := all.at(a).isDroppable(), all.at(b).isDroppable(); x != y {
			return x
		}
		return t.at(a).revision < t.at(b).revision
	}
	t.order = slotset.NewHeap(before, func(slot uint32) *uint32 { return &t.at(slot).place })
}

func (t *senderTable) at(slot uint32) *charge { return t.charges.at(slot) }

// of returns the account of a pending message or a dead letter.
func (t *senderTable) of(slot uint32) *account { return t.accounts[t.at(slot).account] }

// find returns the account of a sender, or nil.
func (t *senderTable) find(ns, sender string) *account {
	return t.byName[core.Identity{NS: ns, ID: sender}]
}

// open returns the account of a sender, which it adds if there is none. The caller must add a message.
func (t *senderTable) open(ns, sender string) *account {
	if a := t.find(ns, sender); a != nil {
		return a
	}

	a := &account{
		ns:     strings.Clone(ns),
		sender: strings.Clone(sender),
		hash:   digest.MixString(0, sender),
		queue:  t.order,
	}
	if n := len(t.unused); n > 0 {
		a.local = t.unused[n-1]
		t.unused = t.unused[:n-1]
	} else {
		a.local = uint32(len(t.accounts))
		t.accounts = append(t.accounts, nil)
	}

	t.accounts[a.local] = a
	t.byName[core.Identity{NS: a.ns, ID: a.sender}] = a
	return a
}

// add charges a message to an account.
func (t *senderTable) add(a *account, slot uint32, m *message, revision uint64) {
	t.charges.set(slot, charge{revision: revision, account: a.local})
	a.messages++
	a.bytes += m.charge()
	if m.isDroppable() {
		a.copies++
	} else {
		a.kept += m.charge()
	}

	if a.sender != "" {
		m.marks |= attributed
		a.queue.Add(slot)
	}
}

// remove undoes add. The message must still have the marks that it had then.
func (t *senderTable) remove(slot uint32, m *message) {
	a := t.of(slot)
	a.bytes -= m.charge()
	if m.isDroppable() {
		a.copies--
	} else {
		a.kept -= m.charge()
	}

	if m.marks&attributed != 0 {
		m.marks &^= attributed
		a.queue.Remove(slot)
		a.queue.Shrink()
	}

	a.messages--
	if a.messages == 0 {
		delete(t.byName, core.Identity{NS: a.ns, ID: a.sender})
		t.accounts[a.local] = nil
		t.unused = append(t.unused, a.local)
	}
}

// retain marks a message as retained, after which no send drops it.
func (t *senderTable) retain(slot uint32, m *message) {
	a := t.of(slot)
	if m.isDroppable() {
		a.copies--
		a.kept += m.charge()
	}

	m.marks |= retained
	if m.marks&attributed != 0 {
		a.queue.Fix(slot)
	}
}

// isDroppable reports whether a send of the same ticket may drop a message for space.
func (m *message) isDroppable() bool { return m.marks&(copied|retained) == copied }

func (m *message) charge() uint64 { return uint64(m.size) + ChargeOverhead }

// charge returns the charge for the pending messages and dead letters of a mailbox, which may be nil.
func (b *mailbox) charge() uint64 {
	if b == nil {
		return 0
	}
	return b.bytes + b.deadBytes + uint64(len(b.pending)+len(b.dead))*ChargeOverhead
}

// uncharge ends the charge for a message.
func (s *Store) uncharge(slot uint32) {
	if m := s.at(slot); m.marks&attributed == 0 {
		s.senders.remove(slot, m)
		return
	}
	s.changeMessage(slot, func(m *message) { s.senders.remove(slot, m) })
}

// appendSender appends the end of a message's record: its sender and revision, if it has a sender.
func (r *mailroom) appendSender(dst []byte, slot uint32) []byte {
	if r.at(slot).marks&attributed == 0 {
		return dst
	}

	dst = record.AppendString(dst, r.senders.of(slot).sender)
	return binary.AppendUvarint(dst, r.senders.at(slot).revision)
}

// digestSender adds the same fields to the hash of a message.
func (r *mailroom) digestSender(h uint64, slot uint32) uint64 {
	if r.at(slot).marks&attributed == 0 {
		return h
	}

	h = digest.Mix(h, r.senders.of(slot).hash)
	return digest.Mix(h, r.senders.at(slot).revision)
}

// loadedSenders numbers the senders during a load. Their accounts are opened when all records are
// loaded, because the record of the mailbox has the namespace. Until then charge.account is an index
// of names, so that a load needs no more memory for each message than the loaded state.
type loadedSenders struct {
	names []string
	index map[string]uint32
}

func (l *loadedSenders) number(name string) uint32 {
	n, known := l.index[name]
	if known {
		return n
	}

	if l.index == nil {
		l.index = make(map[string]uint32)
	}
	n = uint32(len(l.names))
	l.names = append(l.names, name)
	l.index[name] = n
	return n
}

// loadSender reads what appendSender has appended.
func (s *Store) loadSender(r *record.Reader, slot uint32) {
	if s.at(slot).marks&attributed == 0 {
		return
	}

	sender := r.Text()
	if sender == "" {
		r.Fail()
	}
	s.senders.charges.set(slot, charge{revision: r.Uvarint(), account: s.loading.senders.number(sender)})
}

// settleSender charges a loaded pending message or dead letter.
func (s *Store) settleSender(slot uint32) {
	m := s.at(slot)
	var sender string
	var revision uint64
	if m.marks&attributed != 0 {
		c := s.senders.at(slot)
		sender = s.loading.senders.names[c.account]
		revision = c.revision
	}

	a := s.senders.open(s.boxes[m.box].NS, sender)
	s.senders.add(a, slot, m, revision)
}
