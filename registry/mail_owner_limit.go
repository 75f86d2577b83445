package registry

import (
	"cmp"
	"encoding/binary"
	"math"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/core"
)

const (
	// DefaultOwnerMail is the limit of LimitOwnerMail until one sets another. It holds the largest
	// message, with a copy for each of MaxRecipients.
	DefaultOwnerMail = 64 << 20
	// NoOwnerMailLimit turns that limit off.
	NoOwnerMailLimit = math.MaxUint64
	// CopyGraceMS is how long after a send no other send drops its copies, in cluster time.
	CopyGraceMS = 30_000
)

// LimitOwnerMail limits the mail that is charged to each sender with the prefix SenderOwner.
//
// Recipients decide how many copies a message has and how long they stay, so a refusal would let them
// silence the sender. At the limit the sender's oldest copies expire instead. A message is refused
// only if
//
//   - it would drop a copy within CopyGraceMS: OwnerMailFull. Older copies stay dropped;
//   - the originals that wait for owners, which are never dropped, would exceed half of the limit:
//     OwnerWaitingFull;
//   - its own copies do not fit beside these originals: OwnerMailTooLarge.
//
// The sender's copies give way in the same manner to Quotas.MailBytes and MailLimits.TotalBytes, whose
// codes then replace OwnerMailFull. If dropping all of them would not be enough, none is dropped.
//
// Half of the limit also bounds what the devices of one owner receive; see backlogs.
//
// The codes of LimitOwnerMail itself are OK and RulesTooOld.
type LimitOwnerMail struct {
	Bytes uint64 // 0 takes DefaultOwnerMail
}

func (*LimitOwnerMail) rules() uint32  { return SenderRules }
func (*LimitOwnerMail) effect() effect { return changesRecords }
func (*LimitOwnerMail) size() int      { return fixedSize }

func (c *LimitOwnerMail) encode(dst []byte) []byte {
	return binary.AppendUvarint(kindLimitOwnerMail.append(dst), c.Bytes)
}

func (*LimitOwnerMail) decode(r *reader, _ commandKind) Command {
	return &LimitOwnerMail{Bytes: r.Uvarint()}
}

func (c *LimitOwnerMail) apply(s *State) Result {
	s.policy.Limits.OwnerMail = c.Bytes
	return s.unchangedResult(OK)
}

// OwnerMailLimit returns the limit of LimitOwnerMail, in bytes. It has no effect below SenderRules.
func (s *State) OwnerMailLimit() uint64 { return cmp.Or(s.policy.Limits.OwnerMail, DefaultOwnerMail) }

// admitMail makes space for a number of originals and copies with a body of that size, or returns
// the code of a refusal. measure returns their demand. After Busy, the next attempt continues where
// this one stopped.
func (s *State) admitMail(ns, sender string, size, originals, copies int, measure func() demand) Code {
	isOwner, a := strings.HasPrefix(sender, SenderOwner), s.mail.senders.find(ns, sender)
	if !isOwner || a == nil {
		a = new(account) // nothing to drop
	}
	d := measure()
	if code := s.checkCapacity(ns, d, a.copyBytes()); code != OK {
		return code
	}
	limit, each := s.OwnerMailLimit(), uint64(size)+ChargeOverhead
	need := each * uint64(originals+copies)
	switch {
	case s.overNamespaceLimit(ns):
		return OverQuota
	case !isOwner:
		return OK
	case originals > 0 && a.kept+each > limit/2:
		return OwnerWaitingFull
	case a.kept+need > limit:
		return OwnerMailTooLarge
	}
	refusal := func() Code {
		if a.bytes+need > limit {
			return OwnerMailFull
		}
		return s.checkCapacity(ns, d, 0)
	}
	// A drop that empties a recipient's mailbox raises the demand. Measuring after each would be quadratic.
	for ; refusal() != OK; d = measure() {
		if code := s.dropCopies(a, refusal); code != OK {
			return code
		}
	}
	return OK
}

// dropCopies drops the oldest copies of an account until refusal returns OK, which it must do at the
// latest when none is left. At a copy that is in its grace period it returns the refusal.
func (s *State) dropCopies(a *account, refusal func() Code) Code {
	for code := refusal(); code != OK; code = refusal() {
		oldest, _ := a.queue.First()
		if s.isInGrace(s.mail.at(oldest)) {
			return code
		}
		if s.entry.isBusy() {
			return Busy
		}
		s.dropMessage(oldest)
	}
	return OK
}

// isInGrace reports whether a copy is pending since a send within CopyGraceMS.
func (s *State) isInGrace(m *message) bool {
	return m.state == MessagePending && m.marks&moved == 0 && core.AddMS(m.until-uint64(m.ttl), CopyGraceMS) > s.core.ClusterMS
}

// makeSpaceForCopy drops copies so that a new device's copy of an original does not take the sender
// beyond the limit, or further beyond it. Nobody could retry that copy, so no grace applies. Copies
// that are newer than the revision began stay: the device has just got them, and under a lowered limit
// each would push out the one before.
func (s *State) makeSpaceForCopy(of uint32, began uint64) {
	a := s.mail.senders.of(of)
	if !strings.HasPrefix(a.sender, SenderOwner) {
		return
	}
	limit, need := max(s.OwnerMailLimit(), a.bytes), s.mail.at(of).charge()
	for a.bytes+need > limit && a.bytes > a.kept {
		oldest, _ := a.queue.First()
		if s.mail.senders.at(oldest).revision > began {
			return
		}
		s.dropMessage(oldest)
	}
}

// backlogs limits the copies for the devices of a ticket by what all devices of its owner hold.
// Without it an owner with many idle devices would multiply the mail of all other senders. A value
// serves one Deliver or one catch-up.
type backlogs struct {
	state *State
	ns    string
	limit uint64
	held  map[*owner]uint64 // the charge for the mailboxes of its devices
}

func (s *State) newBacklogs(ns string) backlogs {
	l := backlogs{state: s, ns: ns, limit: NoOwnerMailLimit}
	if s.core.Rules >= SenderRules {
		l.limit = s.OwnerMailLimit() / 2
	}
	return l
}

// admit reports whether a lease may get a copy with a body of that size, and if so counts the copy.
// A device that keeps up with its mail always may, whatever the owner's other devices hold.
func (l *backlogs) admit(lease uint32, size int) bool {
	s := l.state
	if s.mailboxOf(lease).charge() <= l.limit/MaxDevices || !s.leases.at(lease).byTicket() {
		return true
	}
	o := s.owners.find(l.ns, s.leases.at(lease).ties().Owner)
	held, known := l.held[o]
	if !known {
		s.entry.scanned += len(o.devices)
		for _, epoch := range o.devices {
			device, _ := s.findEpoch(epoch)
			held += s.mailboxOf(device).charge()
		}
	}
	fits := held < l.limit
	if fits {
		held += uint64(size) + ChargeOverhead
	}
	if l.held == nil {
		l.held = make(map[*owner]uint64)
	}
	l.held[o] = held
	return fits
}
