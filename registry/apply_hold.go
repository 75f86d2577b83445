package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Hold keeps overdue leases from expiring, because too many leases of their scope
// fell silent at once (see expiry.Protection). Like Expire it has no effect on a lease that was
// renewed since, or in another term. It has none either while the scope rests.
type Hold struct {
	Term    uint64
	NS      string // of the scope
	Service string // "" for all of the namespace
	// Reason, MaxMS and RestMS are used by the first Hold of a scope, which begins the
	// hold. Reason tells people what the leader saw. MaxMS is how long the hold lasts at
	// most, and RestMS how long after that, or after a Release, no lease of the scope is
	// held again, both in milliseconds of cluster time.
	Reason        string
	MaxMS, RestMS uint64
	Expirations   []expiry.Expiration
}

func (*Hold) rules() uint32  { return 0 }
func (*Hold) effect() effect { return changesRecords }

func (c *Hold) size() int {
	return namedSize(c.NS, c.Service) + len(c.Reason) + expirationSize*len(c.Expirations)
}

func (c *Hold) encode(dst []byte) []byte {
	dst = kindHold.append(dst)
	dst = binary.AppendUvarint(dst, c.Term)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.Service)
	dst = record.AppendString(dst, c.Reason)
	dst = binary.AppendUvarint(dst, c.MaxMS)
	dst = binary.AppendUvarint(dst, c.RestMS)
	return appendExpirations(dst, c.Expirations)
}

func (*Hold) decode(r *reader, _ commandKind) Command {
	return &Hold{
		Term:        r.Uvarint(),
		NS:          r.Text(),
		Service:     r.Text(),
		Reason:      r.Text(),
		MaxMS:       r.Uvarint(),
		RestMS:      r.Uvarint(),
		Expirations: r.expirations(),
	}
}

// apply holds the overdue leases that were not renewed since the leader decided. It does
// nothing if the leader's term has passed.
func (c *Hold) apply(s *State) Result {
	if c.Term != s.core.Term || s.unserved {
		return s.unchangedResult(core.WrongTerm)
	}

	held := 0
	for _, x := range c.Expirations {
		if s.holdLease(c, x) {
			held++
		}
	}

	r := s.unchangedResult(core.OK)
	r.Affected = held
	return r
}

// holdLease holds one overdue lease, and reports whether it did. The first lease of a scope begins the hold.
func (s *State) holdLease(c *Hold, x expiry.Expiration) bool {
	slot, alive := s.leases.FindEpoch(x.Epoch)
	if !alive || s.locks.Contender(x.Epoch) != nil {
		return false
	}

	l := s.leases.At(slot)
	if l.Seq != x.Seq || l.State == lease.Held {
		return false
	}
	if l.IsChild() || l.IsPinged() {
		return false
	}
	group := s.leases.Group(l.Group)
	inScope := group.NS() == c.NS && (c.Service == "" || group.Service == c.Service)
	if !inScope {
		return false
	}

	hold := s.leases.HoldOf(group.NS(), group.Service)
	if hold == nil {
		s.leases.BeginHold(c.NS, c.Service, c.Reason, c.MaxMS, c.RestMS)
		s.entry.holdsBegun++
	} else if hold.HasEnded(s.core.ClusterMS) {
		return false
	}

	s.core.NextRevision()
	s.setLeaseState(slot, lease.Held, l.State, history.EventHeld)
	return true
}

// releaseLease gives a held lease that was renewed its former state, with a revision and an
// event of its own.
func (s *State) releaseLease(slot uint32) {
	l := s.leases.At(slot)
	s.core.NextRevision()
	s.setLeaseState(slot, l.Resumes(), 0, history.EventReleased)

	group := s.leases.Group(l.Group)
	s.leases.DropEmptyHolds(group.NS(), group.Service)
}

// setLeaseState changes the state of a lease with the current revision, and adds the event.
func (s *State) setLeaseState(slot uint32, to, resumes lease.State, kind history.EventType) {
	before := new(s.leases.Copy(slot))
	s.leases.SetState(slot, to, resumes)
	s.emitEvent(kind, before, new(s.leases.Copy(slot)), nil)
}

// Release ends the holds of a namespace and of its services, or of one service alone.
// A held lease stays held until it is renewed, or until the leader expires it like any
// other silent lease.
type Release struct {
	NS      string
	Service string // "" for all of the namespace
}

func (*Release) rules() uint32  { return 0 }
func (*Release) effect() effect { return changesRecords }
func (c *Release) size() int    { return namedSize(c.NS, c.Service) }

func (c *Release) encode(dst []byte) []byte {
	dst = kindRelease.append(dst)
	dst = record.AppendString(dst, c.NS)
	return record.AppendString(dst, c.Service)
}

func (*Release) decode(r *reader, _ commandKind) Command {
	return &Release{
		NS:      r.Text(),
		Service: r.Text(),
	}
}

// apply ends the holds of a namespace or of one service. Their rest period begins.
func (c *Release) apply(s *State) Result {
	held := s.leases.HeldIn(c.NS, c.Service)
	s.leases.ReleaseHolds(c.NS, c.Service)

	r := s.unchangedResult(core.OK)
	r.Affected = held
	return r
}
