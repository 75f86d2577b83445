package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// A mailbox falls behind when its lease ends while it has copies, and when a device gets its id
// while messages wait for the owner. It catches up in the same entry, unless that entry has too
// much of this work, as in a batch of grants or a mass expiry. Until then its stale copies are
// hidden from readers, and a command that names the mailbox makes it catch up first.

// copySteps is the number of copies after which an entry starts no further catch-up.
const copySteps = 5000

// catchUpHeadroom is the factor by which the copies for new devices may exceed
// Limits.TotalBytes and Quotas.MailQuota. Without headroom, messages that have used up a quota
// could never be read and acknowledged.
const catchUpHeadroom = 2

// AbandonCopies makes the copies in the mailbox of a lease stale. It takes no revision, so that a
// caller may be between a change and its event.
func (s *Store) AbandonCopies(link lease.MailboxLink) {
	if b := s.linked(link); b != nil && b.copies > 0 {
		if s.isBlocked(b) {
			s.keepHeldMail(b)
		}
		s.fallBehind(b, b.last)
	}
}

// keepHeldMail is called for a blocked mailbox whose lease ends. A device whose id is its owner keeps
// its copies. Any other program may return under a new id, so the originals record that they were held back.
func (s *Store) keepHeldMail(b *mailbox) {
	s.holdUpTo(b, b.last)

	_, owner := s.deviceOf(b)
	if home := s.mailbox(b.NS, ownerMailbox+owner); home != nil && owner != b.ID {
		s.holdUpTo(home, home.last)
	}
}

// Welcome prepares the mailbox of a new lease. A device gets the messages that wait for its owner;
// owner is empty for other leases.
func (s *Store) Welcome(link lease.MailboxLink, ns, id, owner string) {
	b := s.linked(link)
	isBehind := b != nil && b.behind
	if owner != "" && s.Waiting(ns, owner) > 0 && !isBehind {
		b = s.prepareMailbox(ns, id, b)
		s.markMailboxChanged(b)
		s.fallBehind(b, 0)
	}
	s.tryCatchUp(b)
}

// topUp gives a device that has acknowledged messages the waiting ones that did not fit before. A
// device that has missed none has a copy of each waiting message, so most acks scan nothing.
func (s *Store) topUp(b *mailbox) {
	if s.WaitingIn(b.NS) == 0 {
		return
	}

	device, owner := s.deviceOf(b)
	home := s.mailbox(b.NS, ownerMailbox+owner)
	if home == nil {
		return
	}

	if int(b.copies) < len(home.pending) || s.lacksEarlier(device, home) {
		s.fallBehind(b, 0)
		s.tryCatchUp(b)
	}
}

// CatchingUp reports whether mailboxes wait for a later entry to catch up with their leases.
func (s *Store) CatchingUp() bool { return s.behind.Len() > 0 }

// LimitCatchUp replaces copySteps, for simulations.
func (s *Store) LimitCatchUp(steps int) { s.steps = steps }

// tryCatchUp makes a mailbox, which may be nil, catch up if the entry has steps left.
func (s *Store) tryCatchUp(b *mailbox) {
	if b != nil && b.behind && s.entry.copied < s.steps {
		s.catchUp(b)
	}
}

// fallBehind queues a mailbox that is not idle for catchUp. The copies up to an offset become stale.
func (s *Store) fallBehind(b *mailbox, stale uint64) {
	if !b.behind {
		s.behind.Add(b.local)
	}
	s.changeMailbox(b, func(b *mailbox) {
		b.behind = true
		b.stale = stale
	})
}

// isStale reports whether a message is a copy for an earlier lease of its mailbox's id.
func (r *mailroom) isStale(slot uint32) bool {
	m := r.at(slot)
	return m.marks&copied != 0 && m.offset <= r.boxes[m.box].stale && !r.outlivesLease(slot)
}

// outlivesLease reports whether a copy stays in its mailbox when the lease ends. A retained one does
// if its original is gone. A device also keeps its failed messages and those behind them, so
// that a restart neither resets their attempts nor changes their order.
func (r *mailroom) outlivesLease(slot uint32) bool {
	m := r.at(slot)
	lacksOriginal := m.state == MessageDead || m.marks&moved != 0 || r.isForService(slot)
	if m.marks&retained != 0 && lacksOriginal {
		return true
	}

	b := r.boxes[m.box]
	return m.offset <= b.heldUpTo && r.ownerOfCopy(slot) == b.ID
}

// offlineDevice returns the mailbox that has the name of an owner, if it has copies although no device
// of that owner has the id. Otherwise it returns nil.
func (s *Store) offlineDevice(ns, owner string) *mailbox {
	b := s.mailbox(ns, owner)
	if b == nil || b.copies == 0 || s.core.Rules < core.ReliableMailRules {
		return nil
	}
	if _, holder := s.deviceOf(b); holder == owner {
		return nil
	}
	return b
}

// blockedDevice returns the mailbox of an offline device if a message to its owner is to wait there, behind
// a failed one. Otherwise it returns nil. home is the owner's mailbox, and may be nil.
func (s *Store) blockedDevice(p *Post, owner string, home *mailbox) *mailbox {
	b := s.mailbox(p.NS, owner)
	if b == nil || !s.isBlocked(b) || b.behind {
		return nil
	}
	if _, alive := s.leases.Find(p.NS, owner); alive || !s.leases.WasDevice(p.NS, owner) {
		return nil
	}

	if s.knows(b, p.Message) || !s.limits.admit(b, uint64(len(p.Body.Data))) {
		return nil
	}
	if home != nil && !s.knowsLast(b, home.pending) {
		return nil
	}
	return b
}

// deviceMailboxes returns the mailboxes that may have copies of an owner's messages. Some may be nil.
func (s *Store) deviceMailboxes(ns, owner string) (boxes []*mailbox) {
	for _, device := range s.leases.AppendDevices(nil, ns, owner) {
		boxes = append(boxes, s.mailboxOf(device))
	}
	if b := s.offlineDevice(ns, owner); b != nil {
		boxes = append(boxes, b)
	}
	return boxes
}

// devicesWithDeadLetters returns the deviceMailboxes that have retained dead letters.
func (s *Store) devicesWithDeadLetters(ns, owner string) []*mailbox {
	if len(s.failedAt) == 0 {
		return nil
	}
	return slices.DeleteFunc(s.deviceMailboxes(ns, owner), func(b *mailbox) bool { return b == nil || b.retainedDead == 0 })
}

// currentMailbox returns the mailbox of an id after it has caught up, or nil.
func (s *Store) currentMailbox(ns, id string) *mailbox {
	b := s.mailbox(ns, id)
	if b != nil && b.behind {
		s.catchUp(b)
	}
	return b
}

// catchUpMailboxes does the work that the commands of this entry and of earlier ones have left.
func (s *Store) catchUpMailboxes() {
	limit := s.steps + s.entry.sent
	for s.entry.copied < limit {
		n, ok := s.behind.First()
		if !ok {
			break
		}
		s.catchUp(s.boxes[n])
	}
	s.entry.copied = 0
}

// catchUp drops the stale copies of a mailbox, and copies the messages that wait for its device.
func (s *Store) catchUp(b *mailbox) {
	s.entry.copied++
	if b.stale != 0 {
		s.entry.copied += len(b.pending) + len(b.dead)
		s.core.NextRevision()
		s.markMailboxChanged(b)
		s.dropStale(b, b.pending)
		s.dropStale(b, b.dead)
	}

	if slot, owner := s.deviceOf(b); owner != "" {
		s.copyWaiting(b, slot, owner)
	}

	s.behind.Remove(b.local)
	s.changeMailbox(b, func(b *mailbox) {
		b.behind = false
		b.stale = 0
	})
	if b.isEmpty() {
		s.idle.Add(b.local)
	}
}

// dropStale removes the stale copies in one list of a mailbox. They leave no tombstones, which would
// keep a device that returns under the same id from getting the message again.
func (s *Store) dropStale(b *mailbox, list sequence) {
	stale := slices.DeleteFunc(slices.Clone(list), func(slot uint32) bool { return !s.isStale(slot) })
	s.unlistMessages(b, stale...)
	for _, slot := range stale {
		s.releaseMessage(b, slot)
		s.forgetMessage(b, slot)
	}
}

// copyWaiting copies the messages that wait for an owner into the mailbox of a device, in order,
// until one does not fit.
func (s *Store) copyWaiting(b *mailbox, device uint32, owner string) {
	home := s.mailbox(b.NS, ownerMailbox+owner)
	if home == nil {
		return
	}

	s.entry.copied += len(home.pending)
	quota := s.quotas.MailQuota()
	backlogs := s.newBacklogs(b.NS)
	began := s.core.Revision

	for _, slot := range home.pending {
		m := s.at(slot)
		if m.marks&original == 0 || s.knows(b, m.id) {
			continue
		}

		fits := s.limits.admit(b, uint64(m.size)) && s.hasHeadroom(b.NS, quota)
		if !fits || !backlogs.admit(device, int(m.size)) {
			break
		}

		s.makeSpaceForCopy(slot, began)
		s.core.NextRevision() // no offset may exceed the revision
		s.addCopy(b, slot)
	}
}

// hasHeadroom reports whether all mail, and the mail of a namespace with that quota, are within
// catchUpHeadroom times their limits.
func (s *Store) hasHeadroom(ns string, quota uint64) bool {
	if s.usedBytes()/catchUpHeadroom >= s.limits.TotalBytes {
		return false
	}
	return quota == 0 || s.used[ns]/catchUpHeadroom < quota
}
