package mail

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// MaxDeleted is how many messages and copies one Delete ends. It is part of the rules.
const MaxDeleted = 5000

// Delete expires the mail of an id, an owner or a sender. It uses the first of these that is not empty.
// Result.Acked is the number of messages that it ended, and Result.Pending the number that is left.
func (s *Store) Delete(ns, id, owner, sender string) Result {
	if s.entry.isBusy() {
		return s.result(core.Busy)
	}

	var done Result
	switch {
	case id != "":
		s.emptyMailbox(s.mailbox(ns, id), &done)
	case owner != "":
		s.emptyMailbox(s.mailbox(ns, ownerMailbox+owner), &done) // first, or devices would get new copies
		devices := s.leases.AppendDevices(nil, ns, owner)
		s.entry.scanned += len(devices)
		for _, slot := range devices {
			s.emptyMailbox(s.mailboxOf(slot), &done)
		}
		s.dropKeptCopies(s.offlineDevice(ns, owner), &done)
	case sender != "":
		s.emptyAccount(s.senders.find(ns, sender), &done)
	}

	done.Revision = s.core.Revision
	return done
}

// DeleteAbandoned is Delete for both an owner without devices and an id, which may be empty.
func (s *Store) DeleteAbandoned(ns, owner, id string) Result {
	if s.entry.isBusy() {
		return s.result(core.Busy)
	}

	var done Result
	s.emptyMailbox(s.mailbox(ns, ownerMailbox+owner), &done)
	s.emptyMailbox(s.mailbox(ns, id), &done)
	done.Revision = s.core.Revision
	return done
}

// Cancel expires one message to an owner, with the copies that its devices have not acknowledged.
// Result.Message is the original afterwards, and Result.Acked counts it and the copies that ended.
func (s *Store) Cancel(ns, owner string, id MessageID) Result {
	home := s.mailbox(ns, ownerMailbox+owner)
	if !s.knows(home, id) {
		return s.result(core.NoMessage)
	}
	if s.entry.isBusy() {
		return s.result(core.Busy)
	}

	slot, _ := s.find(home, id)
	done := Result{Effect: Effect{Message: s.describe(slot)}}
	if done.Message.State == MessagePending {
		s.dropMessage(slot)
		done.Message.State = MessageExpired
		done.Acked = 1
	}

	for _, b := range s.deviceMailboxes(ns, owner) {
		s.entry.scanned++
		if b == nil {
			continue
		}

		// The same id may also have been sent to the device itself, or to one of its rooms.
		held, known := s.find(b, id)
		isCopy := known && s.at(held).marks&copied != 0 && s.sources.get(held) == done.Message.Key
		if !isCopy {
			continue
		}

		s.dropMessage(held)
		done.Acked++
		if !b.behind {
			s.topUp(b)
		}
	}

	if after, _, known := s.OwnerMessage(ns, owner, id); known && after.State == MessageAcked {
		done.Message.State = MessageAcked
	}
	done.Revision = s.core.Revision
	return done
}

// emptyMailbox drops the mail of a mailbox, which may be nil, until done.Acked reaches MaxDeleted.
func (s *Store) emptyMailbox(b *mailbox, done *Result) {
	if b == nil {
		return
	}
	s.dropMessages(slices.Concat(b.pending, b.dead), done)
}

// dropKeptCopies is emptyMailbox for the copies that an offline device has kept.
func (s *Store) dropKeptCopies(b *mailbox, done *Result) {
	if b == nil {
		return
	}

	isDirect := func(slot uint32) bool { return s.at(slot).marks&copied == 0 }
	s.dropMessages(slices.DeleteFunc(slices.Concat(b.pending, b.dead), isDirect), done)
}

// dropMessages drops messages until done.Acked reaches MaxDeleted, and counts the rest as pending.
func (s *Store) dropMessages(slots []uint32, done *Result) {
	n := min(len(slots), MaxDeleted-done.Acked)
	done.Acked += n
	done.Pending += len(slots) - n

	for _, slot := range slots[:n] {
		s.dropMessage(slot)
	}
}

// emptyAccount is emptyMailbox for the mail of a sender.
func (s *Store) emptyAccount(a *account, done *Result) {
	if a == nil {
		return
	}

	for a.messages > 0 && done.Acked < MaxDeleted {
		slot, _ := a.queue.First()
		s.dropMessage(slot)
		done.Acked++
	}
	done.Pending = a.messages
}

// dropMessage expires a pending message or a dead letter early. A stale copy leaves no
// tombstone; see dropStale.
func (s *Store) dropMessage(slot uint32) {
	s.entry.copied++
	if !s.isStale(slot) {
		s.expireMessage(slot)
		return
	}

	b := s.boxes[s.at(slot).box]
	s.core.NextRevision()
	s.markMailboxChanged(b)
	s.dropStale(b, sequence{slot})
}
