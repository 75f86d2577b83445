package mail

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
)

// Two sets of rules say what a failure does. Mail for programs and devices is retried until its TTL
// ends, holds back later messages, and stays as a dead letter. Mail for people and rooms gets a few
// attempts and holds back nothing, so that one bad message cannot freeze a tab. This file tells them apart.

// readerKind says whether a program or a person reads a mailbox.
type readerKind uint8

const (
	unknownReader readerKind = iota // the id has no lease, and its last one was not personal or is forgotten
	programReader
	personReader
)

// readerOf returns the kind of reader that a mailbox has. Below core.ReliableMailRules, all mail
// follows the rules for people.
func (r *Reader) readerOf(b *mailbox) readerKind {
	if r.core.Rules < core.ReliableMailRules {
		return personReader
	}

	if owner, isOwner := strings.CutPrefix(b.ID, ownerMailbox); isOwner {
		if r.leases.IsPerson(b.NS, owner) {
			return personReader
		}
		return unknownReader
	}

	slot, alive := r.leases.Find(b.NS, b.ID)
	switch {
	case alive && !r.leases.IsPersonal(slot):
		return programReader
	case alive, r.leases.WasPersonal(b.NS, b.ID):
		return personReader
	}
	return unknownReader
}

// isForProgram reports whether a message follows the rules for programs and devices.
func (m *message) isForProgram(kind readerKind) bool {
	switch {
	case m.marks&retained != 0:
		return true
	case m.marks&personal == 0:
		return kind != personReader
	case m.marks&copied != 0: // a device can be a member of a room
		return false
	}
	return kind == programReader // a program has taken the id since the send
}

// isOrdered reports whether a nack of a pending message holds back the later ones. A visitor must
// not be able to block a mailbox, and a message to a service is not part of one reader's sequence.
func (r *mailroom) isOrdered(slot uint32, kind readerKind) bool {
	return r.at(slot).isForProgram(kind) && !r.senders.of(slot).isTicket() && !r.isForService(slot)
}

// isForService reports whether a message is a copy that is not known to be for an owner.
func (r *mailroom) isForService(slot uint32) bool {
	return r.at(slot).marks&copied != 0 && r.ownerOfCopy(slot) == ""
}

// ownerOfCopy returns the owner to whom the original of a copy was sent, or "".
func (r *mailroom) ownerOfCopy(slot uint32) string {
	home := r.homes[r.sources.get(slot).number()]
	owner, isOwner := strings.CutPrefix(home, ownerMailbox)
	if !isOwner {
		return ""
	}
	return owner
}

// personalMarks returns the marks of a new message that is sent to a person's id or to a room.
func (s *Store) personalMarks(isPersonal bool) mark {
	if isPersonal && s.core.Rules >= core.ReliableMailRules {
		return personal
	}
	return 0
}

// retain puts a failed message under the rules for programs permanently, and notes the time.
func (s *Store) retain(slot uint32) {
	s.changeMessage(slot, func(m *message) {
		s.senders.retain(slot, m)
		s.failedAt[slot] = s.core.ClusterMS
	})
}

// releaseMarks removes the marks that a tombstone does not have.
func (s *Store) releaseMarks(slot uint32) {
	const liveMarks = personal | retained | blocking
	if s.at(slot).marks&liveMarks == 0 {
		return
	}

	s.changeMessage(slot, func(m *message) {
		m.marks &^= liveMarks
		delete(s.failedAt, slot)
	})
}
