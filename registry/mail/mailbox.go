package mail

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
)

// mailbox is a mailbox in memory. An empty one is kept for some time, so that no offset is
// assigned twice.
type mailbox struct {
	core.Identity
	name      uint64 // hash of the identity
	number    uint64 // the revision at which it was opened; part of the keys of its records
	local     uint32 // its index in mailroom.boxes
	last      uint64 // the last offset assigned
	revision  uint64 // of the last change
	forgotten Gap    // range of all expired messages whose tombstones were forgotten; To 0: none
	misses    []Miss

	pending   sequence
	nacked    sequence // the pending messages that were nacked
	barriers  sequence // the pending messages that hide later ones
	dead      sequence
	lost      sequence // expired messages whose tombstones are kept
	bytes     uint64   // size of the bodies of pending messages
	deadBytes uint64   // size of the bodies of dead letters

	// The messages up to heldUpTo have failed or have waited behind a failure. They become dead letters
	// when they expire, and a device keeps them beyond its lease.
	heldUpTo      uint64
	unread        *unreadMail // nil for most mailboxes
	retainedBytes uint64      // the part of deadBytes that is retained
	retainedDead  uint32      // the dead letters that are retained

	tombstones     int
	oldest, newest uint32 // ends of the queue of tombstones (slot + 1), by the revision and offset at which they ended

	place      uint32 // position in mailroom.aging or mailroom.idle
	notifiedAt uint64 // index of the last entry that notified its readers
	marks      mark

	occupied bool // it has pending messages or dead letters

	behind bool   // it awaits Store.catchUp
	turn   uint32 // position in mailroom.behind
	copies uint32 // pending messages and dead letters that are copies
	stale  uint64 // copies up to this offset were for a lease that has ended; 0 unless behind
}

// openMailbox creates the mailbox of an id, with the current revision as its number.
func (s *Store) openMailbox(ns, id string) *mailbox {
	b := &mailbox{
		Identity: core.Identity{NS: ns, ID: id},
		number:   s.core.Revision,
		last:     s.floor,
		revision: s.core.Revision,
	}
	b.name = hashName(b.Identity)
	b.forgotten = s.takeGap(b.name)

	s.assignNumber(b)
	s.names[b.Identity] = b.local
	s.noteHome(b)
	s.linkLease(b)

	s.core.Sum += b.digest()
	s.unflushed.mailboxChanged(b)
	return b
}

// hashName returns the hash of an identity that the digest uses. It is the same on every node.
func hashName(name core.Identity) uint64 {
	return digest.MixString(digest.MixString(0, name.NS), name.ID)
}

// isEmpty reports whether the mailbox has neither messages nor tombstones, and awaits none.
func (b *mailbox) isEmpty() bool {
	return len(b.pending)+len(b.dead)+b.tombstones == 0 && !b.behind
}

// isInternal reports whether a mailbox belongs to an owner or a service.
func (b *mailbox) isInternal() bool { return strings.HasPrefix(b.ID, "/") }

// closeMailbox forgets an idle mailbox. A later mailbox of the id begins above all its
// offsets.
func (s *Store) closeMailbox(b *mailbox) {
	s.idle.Remove(b.local)
	if b.unread != nil {
		s.withUnread--
	}
	if slot, alive := s.leases.Find(b.NS, b.ID); alive {
		*s.leases.Link(slot) = 0
	}

	s.RaiseFloor(b.last)
	s.keepGap(b)
	s.core.Sum -= b.digest()
	s.unflushed.mailboxChanged(b)

	delete(s.homes, b.number)
	delete(s.names, b.Identity)
	s.boxes[b.local] = nil
	s.unused = append(s.unused, b.local)
}

// RaiseFloor ensures that mailboxes that are opened later assign only offsets above last.
func (s *Store) RaiseFloor(last uint64) {
	if last <= s.floor {
		return
	}

	s.core.Sum -= digestFloor(s.floor)
	s.floor = last
	s.core.Sum += digestFloor(last)
	s.unflushed.floor = true
}
