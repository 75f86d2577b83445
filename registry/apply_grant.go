package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/record"
)

// Grant creates a lease for an id, or takes over the live lease that the id has.
type Grant struct {
	NS, ID string
	Spec   lease.Spec
	TTL    uint32 // milliseconds; 0 for a child that needs no heartbeats
	// IfAbsent refuses to take over a live id (If-None-Match: *).
	IfAbsent bool
	// Draining makes the lease begin in that state. It must be false below TxnRules.
	Draining bool
	// Key is the Idempotency-Key, "" for none. It is checked before anything else.
	Key string
	// OwnerLimit is how many leases the owner may have, this one included; 0 is no limit.
	OwnerLimit uint32
	// Choice sets the status of the owner. It needs PeopleRules.
	Choice *presence.Choice
	// Continues is an earlier epoch of the same holder. If that one ended drained, the new lease
	// begins drained. It needs DrainRules.
	Continues uint64
	// Written dates the meta of a membership. It needs MetaOrderRules.
	Written *presence.Written
}

// Bits among the fields of a Grant.
const (
	grantIfAbsent = 1 << iota
	grantOwnerLimit
	grantChoice
	grantContinues
	grantWritten
)

func (c *Grant) rules() uint32 {
	if c.Spec.Person.Stamp != (lease.ProfileStamp{}) {
		return core.ProfileRules
	}
	if c.Written != nil {
		return core.MetaOrderRules
	}
	if c.Continues != 0 {
		return core.DrainRules
	}
	if c.Choice != nil || c.Spec.Person != (lease.Person{}) {
		return core.PeopleRules
	}
	if c.Spec.HasRelations() || c.OwnerLimit > 0 {
		return core.PresenceRules
	}
	return 0
}

func (*Grant) effect() effect { return growsState }
func (c *Grant) size() int {
	return namedSize(c.NS, c.ID) + len(c.Key) + lease.SpecSize(&c.Spec) + presence.ChoiceSize + binary.MaxVarintLen64 + len(c.Written.Append(nil))
}

func (c *Grant) encode(dst []byte) []byte {
	kind := kindGrant
	if c.Draining {
		kind = kindGrantDraining
	}
	dst = record.AppendString(record.AppendString(kind.append(dst), c.NS), c.ID)
	dst = lease.AppendSpec(dst, &c.Spec)
	dst = binary.AppendUvarint(dst, uint64(c.TTL))
	dst = record.AppendString(append(dst, record.Bit(c.IfAbsent, grantIfAbsent)|record.Bit(c.OwnerLimit > 0, grantOwnerLimit)|
		record.Bit(c.Choice != nil, grantChoice)|record.Bit(c.Continues != 0, grantContinues)|record.Bit(c.Written != nil, grantWritten)), c.Key)
	if c.OwnerLimit > 0 {
		dst = binary.AppendUvarint(dst, uint64(c.OwnerLimit))
	}
	if c.Choice != nil {
		dst = c.Choice.Append(dst)
	}
	if c.Continues != 0 {
		dst = binary.AppendUvarint(dst, c.Continues)
	}
	return c.Written.Append(dst)
}

func (*Grant) decode(r *reader, kind commandKind) Command { return new(r.grant(kind)) }

func (r *reader) grant(kind commandKind) Grant {
	c := Grant{NS: r.Text(), ID: r.Text(), Spec: lease.ReadSpec(&r.Reader), TTL: r.Uvarint32(), Draining: kind == kindGrantDraining}
	bits := r.Flags(grantIfAbsent | grantOwnerLimit | grantChoice | grantContinues | grantWritten)
	c.IfAbsent, c.Key = bits&grantIfAbsent != 0, r.Text()
	if bits&grantOwnerLimit != 0 {
		c.OwnerLimit = r.Uvarint32()
	}
	if bits&grantChoice != 0 {
		c.Choice = presence.ReadChoice(&r.Reader)
	}
	if bits&grantContinues != 0 {
		c.Continues = r.Uvarint()
	}
	if bits&grantWritten != 0 {
		c.Written = presence.ReadWritten(&r.Reader)
	}
	return c
}

// innerGrant reads a Grant, with its kind, inside another command.
func (r *reader) innerGrant() Grant {
	kind := commandKind(r.Byte())
	if kind != kindGrant && kind != kindGrantDraining {
		r.Fail()
	}
	return r.grant(kind)
}

func (c *Grant) apply(s *State) Result { return s.grantLease(c, true) }

// grantLease creates a lease, or takes over the live lease of the id.
func (s *State) grantLease(c *Grant, checkQuota bool) Result {
	old, alive := s.leases.FindID(c.NS, c.ID)
	if c.Key != "" {
		if r, known := s.repeatedGrant(c, old, alive); known {
			return r
		}
	}
	if alive && c.IfAbsent {
		return s.presentLease(core.Taken, old)
	}
	if c.Spec.HasRelations() {
		var refusal core.Code
		if c, refusal = s.resolveRelations(*c); refusal != core.OK {
			return s.unchangedResult(refusal)
		}
	}
	if alive {
		return s.takeOver(c, old)
	}
	if checkQuota && (s.overLeaseQuota(c.NS) || s.overNamespaceLimit(c.NS)) {
		return s.unchangedResult(core.OverQuota)
	}
	s.core.NextRevision()
	l := s.addLease(c, s.core.Revision, 0)
	s.emitEvent(history.EventRegistered, nil, l, nil)
	return s.completeGrant(Result{Lease: l, Created: true})
}

// takeOver ends the live lease of the id and grants a new one, in one event.
func (s *State) takeOver(c *Grant, old uint32) Result {
	// In a Txn, a node changes what no Patch can, such as the TTL.
	holderLives := c.Continues == s.leases.At(old).Epoch || s.entry.inTxn
	s.timer.NoteTakeover(old, holderLives)

	s.core.NextRevision()
	before, ended := s.endLease(old, ending{cause: lease.CauseReplaced, keepsMail: s.leases.At(old).Relations().Owner == c.Spec.Owner})
	l := s.addLease(c, s.core.Revision, ended.Epoch)
	s.emitEvent(history.EventReplaced, before, l, ended)
	return s.completeGrant(Result{Lease: l, ReplacedEpoch: ended.Epoch})
}

// completeGrant completes the result of a Grant that made a lease.
func (s *State) completeGrant(r Result) Result {
	r.Revision, r.RemainingMS = s.core.Revision, int64(r.Lease.TTL)
	if s.leases.TimedBy(r.Lease.Slot) != r.Lease.Slot {
		r.RemainingMS = s.timer.RemainingInEntry(r.Lease.Slot)
	}
	l := s.leases.At(r.Lease.Slot)
	s.mail.Welcome(l.Box, r.Lease.NS, r.Lease.ID, r.Lease.Spec.DeviceOwner())
	r.Pending = int(s.mail.Pending(l.Box))
	return r
}

// repeatedGrant answers a Grant whose Idempotency-Key was used before. While the epoch of
// the first Grant is live, the answer has the revision and the replaced epoch of that one.
func (s *State) repeatedGrant(c *Grant, slot uint32, alive bool) (Result, bool) {
	if alive {
		if from := s.leases.At(slot).Packed.Origin(); from.Key == c.Key {
			r := s.presentLease(core.Duplicate, slot)
			r.Revision, r.ReplacedEpoch = r.Lease.Epoch, from.Replaced
			return r, true
		}
	}
	old := s.history.EndOfKey(c.NS, c.ID, c.Key)
	if old == nil {
		return Result{}, false
	}
	return s.WhyNotLive(c.NS, c.ID, old.Epoch), true
}

// presentLease returns the result of a command that did not change the live lease in slot.
func (s *State) presentLease(code core.Code, slot uint32) Result {
	r := s.unchangedResult(code)
	r.Lease = new(s.leases.Copy(slot))
	r.RemainingMS = s.timer.RemainingInEntry(slot)
	r.Pending = int(s.mail.Pending(s.leases.At(slot).Box))
	return r
}

// addLease adds a new lease to every table. replaced is the epoch that it
// took over, or 0.
func (s *State) addLease(c *Grant, epoch, replaced uint64) *lease.Lease {
	state := lease.Alive
	if c.Draining && s.core.Rules >= core.TxnRules {
		state = lease.Draining
	}
	if c.Spec.Owner != "" { // so c is the copy from resolveRelations
		c.Spec.Person.Status = s.presence.StatusOfNew(c.NS, c.ID, &c.Spec, c.Choice)
		s.presence.WriteGrantedMeta(c.NS, &c.Spec, epoch, c.Written)
	}
	spec := c.Spec
	if s.inheritsDrain(c) {
		state, spec.Check = lease.Draining, lease.CheckResult{}
	}
	slot := s.leases.Add(&lease.Grant{
		NS: c.NS, ID: c.ID, Origin: lease.Origin{Key: c.Key, Replaced: replaced}, Spec: spec,
		Epoch: epoch, TTL: c.TTL, State: state, Born: s.entry.moment, Box: s.mail.LinkFor(c.NS, c.ID),
	})
	s.indexOwner(s.leases.At(slot))
	s.timer.Start(slot, c.TTL)
	return new(s.leases.Copy(slot))
}

// resolveRelations returns a Grant with what it inherits from its parent, or the code of a refusal.
func (s *State) resolveRelations(c Grant) (*Grant, core.Code) {
	if p := &c.Spec.Parent; c.Spec.IsChild() {
		slot, alive := s.leases.FindID(s.parentNamespace(c.NS, p), p.ID)
		if !alive || s.leases.At(slot).Epoch != p.Epoch {
			return nil, core.NoParent
		}
		parent := s.leases.At(slot)
		if parent.IsChild() || parent.IsPinged() || p.ID == c.ID {
			return nil, core.BadParent
		}
		owner := parent.Relations().Owner
		if c.Spec.Owner == "" {
			c.Spec.Owner = owner
		}
		p.OwnTTL, p.SameOwner = c.TTL != 0, owner != "" && owner == c.Spec.Owner
		if !p.OwnTTL {
			c.TTL = parent.TTL
		}
	}
	if s.overOwnerLimit(&c) {
		return nil, core.OverOwnerLimit
	}
	s.presence.AdoptProfile(c.NS, c.Spec.Service, c.Spec.Owner, &c.Spec.Person) // before a takeover ends the lease that has the newest
	return &c, core.OK
}

// overOwnerLimit reports whether a Grant would give its owner more leases or devices than it may
// have. A lease of the same owner that it takes over makes room.
func (s *State) overOwnerLimit(c *Grant) bool {
	if c.Spec.Owner == "" {
		return false
	}
	var old lease.Relations
	if slot, alive := s.leases.FindID(c.NS, c.ID); alive {
		old = s.leases.At(slot).Relations()
	}
	o, same := s.presence.Find(c.NS, c.Spec.Owner), old.Owner == c.Spec.Owner
	return c.OwnerLimit > 0 && o.Leases >= int(c.OwnerLimit) && !same ||
		c.Spec.IsDevice() && len(o.Devices) >= mail.MaxDevices && !(same && old.IsDevice())
}
