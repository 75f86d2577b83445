package mail

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/core"
)

// Limits limits mailboxes and how long ended messages are remembered. Ages are in
// cluster time. A field that is 0 takes the default that its comment names.
type Limits struct {
	Messages    uint32 // pending messages and retained dead letters of one mailbox; 10,000
	Bytes       uint64 // bodies of these messages; 16 MiB
	TotalBytes  uint64 // bodies of all mailboxes, with dead letters; 4 GiB
	MaxAttempts uint32 // nacks until a message is a dead letter; 5 for people and rooms, and otherwise no limit
	Tombstones  uint32 // tombstones of one mailbox; 10,000
	TombstoneMS uint64 // age of a tombstone; 24 h
	Dead        uint32 // dead letters of one mailbox that are not retained; 1,000. Older ones expire
	DeadMS      uint64 // age of a dead letter; 7 days
	Idle        uint32 // empty mailboxes whose next offset is remembered; 100,000
}

var defaultLimits = Limits{
	Messages:    10_000,
	Bytes:       16 << 20,
	TotalBytes:  4 << 30,
	Tombstones:  10_000,
	TombstoneMS: 24 * 60 * 60 * 1000,
	Dead:        1000,
	DeadMS:      7 * 24 * 60 * 60 * 1000,
	Idle:        100_000,
}

// WithDefaults returns l with the defaults in place.
func (l Limits) WithDefaults() Limits {
	l.Messages = cmp.Or(l.Messages, defaultLimits.Messages)
	l.Bytes = cmp.Or(l.Bytes, defaultLimits.Bytes)
	l.TotalBytes = cmp.Or(l.TotalBytes, defaultLimits.TotalBytes)
	l.Tombstones = cmp.Or(l.Tombstones, defaultLimits.Tombstones)
	l.TombstoneMS = cmp.Or(l.TombstoneMS, defaultLimits.TombstoneMS)
	l.Dead = cmp.Or(l.Dead, defaultLimits.Dead)
	l.DeadMS = cmp.Or(l.DeadMS, defaultLimits.DeadMS)
	l.Idle = cmp.Or(l.Idle, defaultLimits.Idle)
	return l
}

// admit reports whether the limits of one mailbox, which may be nil, allow one more message.
func (l Limits) admit(b *mailbox, size uint64) bool {
	if b == nil {
		return size <= l.Bytes
	}

	messages := len(b.pending) + int(b.retainedDead)
	return messages < int(l.Messages) && b.bytes+b.retainedBytes+size <= l.Bytes
}

// SetLimits sets the limits. Mail that exceeds them ends in the following entries.
func (s *Store) SetLimits(l Limits) { s.limits = l.WithDefaults() }

// Quotas are the limits that other topics keep.
type Quotas interface {
	// AdmitsNamespace reports whether a namespace may get mail.
	AdmitsNamespace(ns string) bool
	// MailQuota returns how many bytes of mail each namespace may have; 0 is no limit.
	MailQuota() uint64
	// OwnerMailLimit returns how many bytes each sender with the prefix SenderOwner may be charged.
	OwnerMailLimit() uint64
}

// A message, and a mailbox with messages, count against Limits.TotalBytes with these bytes in
// addition to the bodies. They approximate the memory that each takes.
const (
	messageOverhead = 128
	mailboxOverhead = 384
)

// tombstoneShare is the part of Limits.TotalBytes that the tombstones of all
// mailboxes may take in memory: an eighth. Beyond that the oldest are forgotten early.
const tombstoneShare = 8

// tombstones returns the number of tombstones in all mailboxes. These are the messages that
// are neither pending nor dead letters.
func (r *mailroom) tombstones() int { return r.live - r.deadlines.Len() }

// usedBytes returns the bytes that Limits.TotalBytes limits.
func (r *Reader) usedBytes() uint64 {
	if r.core.Rules < core.MailWeightRules {
		return r.bodies + uint64(r.live)*messageOverhead
	}
	return r.weight()
}

// weight returns the bytes of the mailboxes and their messages, without tombstones.
func (r *mailroom) weight() uint64 {
	return r.bodies + uint64(r.deadlines.Len())*messageOverhead + uint64(r.occupied)*mailboxOverhead
}

// tombstoneWeight returns about how much memory tombstones take, with the mailboxes that have
// nothing else.
func (r *mailroom) tombstoneWeight() uint64 {
	kept := len(r.names) - r.idle.Len() - r.occupied
	return uint64(r.tombstones())*messageOverhead + uint64(kept)*mailboxOverhead
}

// countBody counts a pending message or a dead letter for the limit of all mail and for the
// quota of its namespace.
func (r *mailroom) countBody(slot uint32) {
	m := r.at(slot)
	r.bodies += uint64(m.size)
	r.used[r.boxes[m.box].NS] += uint64(m.size) + messageOverhead
}

// uncountBody undoes countBody.
func (r *mailroom) uncountBody(slot uint32) {
	m := r.at(slot)
	ns := r.boxes[m.box].NS
	r.bodies -= uint64(m.size)
	r.used[ns] -= uint64(m.size) + messageOverhead
	if r.used[ns] == 0 {
		delete(r.used, ns)
	}
}

// demand is what new messages add to the mail of their namespace and to all mail.
type demand struct {
	bytes     uint64 // bodies, and messageOverhead for each
	mailboxes uint64 // mailboxOverhead for each mailbox that has no mail yet
}

// add counts a message with a body of that size for a mailbox, which may be nil.
func (d demand) add(b *mailbox, size int) demand {
	d.bytes += uint64(size) + messageOverhead
	if b == nil || !b.occupied {
		d.mailboxes += mailboxOverhead
	}
	return d
}

// checkCapacity checks a demand against the limit of all mail and the quota of a namespace. It assumes
// that freed bytes of that namespace's mail are dropped first.
func (s *Store) checkCapacity(ns string, d demand, freed uint64) core.Code {
	if s.core.Rules < core.MailWeightRules {
		d.mailboxes = 0
	}

	quota := s.quotas.MailQuota()
	switch {
	case s.usedBytes()-freed+d.bytes+d.mailboxes > s.limits.TotalBytes:
		return core.MailboxFull
	case quota != 0 && s.used[ns]-freed+d.bytes > quota:
		return core.OverQuota
	}
	return core.OK
}
