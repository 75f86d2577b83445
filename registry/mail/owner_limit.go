package mail

import (
	"math"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
)

// This file enforces Quotas.OwnerMailLimit. registry.LimitOwnerMail describes its rules.

const (
	// NoOwnerLimit turns the limit off.
	NoOwnerLimit = math.MaxUint64
	// CopyGraceMS is how long the copies of a message are safe from being dropped by later sends, in cluster time.
	CopyGraceMS = 30_000
)

// admitMail makes space for a number of originals and copies with a body of that size, or returns
// the code of a refusal. measure returns their demand. After Busy, the next attempt continues where
// this one stopped.
func (s *Store) admitMail(ns, sender string, size, originals, copies int, measure func() demand) core.Code {
	isOwner := strings.HasPrefix(sender, SenderOwner)
	a := s.senders.find(ns, sender)
	if !isOwner || a == nil {
		a = new(account) // nothing to drop
	}

	// Refuse the mail that would not fit even if all copies were dropped.
	d := measure()
	if code := s.checkCapacity(ns, d, a.copyBytes()); code != core.OK {
		return code
	}
	limit := s.quotas.OwnerMailLimit()
	each := uint64(size) + ChargeOverhead
	need := each * uint64(originals+copies)
	switch {
	case !s.quotas.AdmitsNamespace(ns):
		return core.OverQuota
	case !isOwner:
		return core.OK
	case originals > 0 && a.kept+each > limit/2:
		return core.OwnerWaitingFull
	case a.kept+need > limit:
		return core.OwnerMailTooLarge
	}

	refusal := func() core.Code {
		if a.bytes+need > limit {
			return core.OwnerMailFull
		}
		return s.checkCapacity(ns, d, 0)
	}
	for refusal() != core.OK {
		if code := s.dropCopies(a, refusal); code != core.OK {
			return code
		}
		// A drop that empties a recipient's mailbox raises the demand. Measuring after each would be quadratic.
		d = measure()
	}
	return core.OK
}

// dropCopies drops the oldest copies of an account until refusal returns OK, which it must do at the
// latest when none is left. At a copy that is in its grace period it returns the refusal.
func (s *Store) dropCopies(a *account, refusal func() core.Code) core.Code {
	for code := refusal(); code != core.OK; code = refusal() {
		oldest, _ := a.queue.First()
		if s.isInGrace(s.at(oldest)) {
			return code
		}
		if s.entry.isBusy() {
			return core.Busy
		}
		s.dropMessage(oldest)
	}
	return core.OK
}

// isInGrace reports whether a pending copy was sent within CopyGraceMS, and was not requeued since.
func (s *Store) isInGrace(m *message) bool {
	if m.state != MessagePending || m.marks&moved != 0 {
		return false
	}

	sentAt := m.until - uint64(m.ttl)
	return core.AddMS(sentAt, CopyGraceMS) > s.core.ClusterMS
}

// makeSpaceForCopy drops copies so that a new device's copy of an original does not take the sender
// beyond the limit, or further beyond it. Nobody could retry that copy, so no grace applies. Copies
// that are newer than the revision began stay: the device has just got them, and under a lowered limit
// each would push out the previous one.
func (s *Store) makeSpaceForCopy(of uint32, began uint64) {
	a := s.senders.of(of)
	if !a.isTicket() {
		return
	}

	limit := max(s.quotas.OwnerMailLimit(), a.bytes)
	need := s.at(of).charge()
	for a.bytes+need > limit && a.bytes > a.kept {
		oldest, _ := a.queue.First()
		if s.senders.at(oldest).revision > began {
			return
		}
		s.dropMessage(oldest)
	}
}

// backlogs limits the copies for the devices of a ticket by what all devices of its owner hold.
// Without it an owner with many idle devices would multiply the mail of all other senders. A value
// serves one Deliver or one catch-up.
type backlogs struct {
	store   *Store
	ns      string
	limit   uint64
	held    map[string]uint64 // by owner: the charge for the mailboxes of its devices
	devices []uint32          // memory to reuse
}

func (s *Store) newBacklogs(ns string) backlogs {
	l := backlogs{store: s, ns: ns, limit: NoOwnerLimit}
	if s.core.Rules >= core.SenderRules {
		l.limit = s.quotas.OwnerMailLimit() / 2
	}
	return l
}

// admit reports whether a lease may get a copy with a body of that size, and if so counts the copy.
// A device that keeps up with its mail always may, whatever the owner's other devices hold.
func (l *backlogs) admit(lease uint32, size int) bool {
	s := l.store
	if s.mailboxOf(lease).charge() <= l.limit/MaxDevices {
		return true
	}
	owner, byTicket := s.leases.TicketOwner(lease)
	if !byTicket {
		return true
	}

	held, known := l.held[owner]
	if !known {
		l.devices = s.leases.AppendDevices(l.devices[:0], l.ns, owner)
		s.entry.scanned += len(l.devices)
		for _, device := range l.devices {
			held += s.mailboxOf(device).charge()
		}
	}

	fits := held < l.limit
	if fits {
		held += uint64(size) + ChargeOverhead
	}
	if l.held == nil {
		l.held = make(map[string]uint64)
	}
	l.held[owner] = held
	return fits
}
