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
	// Written says when the meta of a membership was written. It needs MetaOrderRules.
	Written *presence.Written
}

// The flags of an encoded Grant.
const (
	grantIfAbsent = 1 << iota
	grantOwnerLimit
	grantChoice
	grantContinues
	grantWritten
	grantAll = 1<<iota - 1
)

func (c *Grant) rules() uint32 {
	switch {
	case c.Spec.Person.Stamp != (lease.ProfileStamp{}):
		return core.ProfileRules
	case c.Written != nil:
		return core.MetaOrderRules
	case c.Continues != 0:
		return core.DrainRules
	case c.Choice != nil || c.Spec.Person != (lease.Person{}):
		return core.PeopleRules
	case c.Spec.HasRelations() || c.OwnerLimit > 0:
		return core.PresenceRules
	}
	return 0
}

func (*Grant) effect() effect { return growsState }

func (c *Grant) size() int {
	optional := presence.ChoiceSize + binary.MaxVarintLen64 + len(c.Written.Append(nil))
	return namedSize(c.NS, c.ID) + len(c.Key) + lease.SpecSize(&c.Spec) + optional
}

func (c *Grant) encode(dst []byte) []byte {
	kind := kindGrant
	if c.Draining {
		kind = kindGrantDraining
	}
	flags := record.Bit(c.IfAbsent, grantIfAbsent) |
		record.Bit(c.OwnerLimit > 0, grantOwnerLimit) |
		record.Bit(c.Choice != nil, grantChoice) |
		record.Bit(c.Continues != 0, grantContinues) |
		record.Bit(c.Written != nil, grantWritten)

	dst = kind.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = lease.AppendSpec(dst, &c.Spec)
	dst = binary.AppendUvarint(dst, uint64(c.TTL))
	dst = append(dst, flags)
	dst = record.AppendString(dst, c.Key)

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
	c := Grant{
		NS:       r.Text(),
		ID:       r.Text(),
		Spec:     lease.ReadSpec(&r.Reader),
		TTL:      r.Uvarint32(),
		Draining: kind == kindGrantDraining,
	}
	flags := r.Flags(grantAll)
	c.IfAbsent = flags&grantIfAbsent != 0
	c.Key = r.Text()

	if flags&grantOwnerLimit != 0 {
		c.OwnerLimit = r.Uvarint32()
	}
	if flags&grantChoice != 0 {
		c.Choice = presence.ReadChoice(&r.Reader)
	}
	if flags&grantContinues != 0 {
		c.Continues = r.Uvarint()
	}
	if flags&grantWritten != 0 {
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

func (c *Grant) apply(s *State) Result { return s.grantLease(c, enforceQuota) }

// quotaCheck says whether a new lease must fit the lease quota and the limit of namespaces.
type quotaCheck bool

const (
	enforceQuota quotaCheck = true
	ignoreQuota  quotaCheck = false
)

// grantLease creates a lease, or takes over the live lease of the id.
func (s *State) grantLease(c *Grant, quota quotaCheck) Result {
	old, alive := s.leases.FindID(c.NS, c.ID)

	// A retry gets the result of the first attempt, even if a new grant would be refused.
	if c.Key != "" {
		if r, repeated := s.repeatedGrant(c, old, alive); repeated {
			return r
		}
	}

	if alive && c.IfAbsent {
		return s.presentLease(core.Taken, old)
	}

	// Check the parent and the owner. After this step c is a copy, which addLease may change.
	if c.Spec.HasRelations() {
		var code core.Code
		c, code = s.resolveRelations(*c)
		if code != core.OK {
			return s.unchangedResult(code)
		}
	}

	// A takeover does not raise the number of leases, so it needs no quota.
	if alive {
		return s.takeOver(c, old)
	}
	if quota == enforceQuota && (s.overLeaseQuota(c.NS) || s.overNamespaceLimit(c.NS)) {
		return s.unchangedResult(core.OverQuota)
	}

	// The revision of the grant becomes the epoch of the lease.
	s.core.NextRevision()
	l := s.addLease(c, s.core.Revision, 0)
	s.emitEvent(history.EventRegistered, nil, l, nil)
	return s.completeGrant(Result{Lease: l, Created: true})
}

// takeOver ends the live lease of the id and grants a new one, in one event.
func (s *State) takeOver(c *Grant, old uint32) Result {
	// A node uses a Txn to change a field that no Patch can, such as the TTL. The holder stays the same.
	holderLives := c.Continues == s.leases.At(old).Epoch || s.entry.inTxn
	s.timer.NoteTakeover(old, holderLives)

	s.core.NextRevision()
	sameOwner := s.leases.At(old).Relations().Owner == c.Spec.Owner
	before, ended := s.endLease(old, ending{cause: lease.CauseReplaced, keepsMail: sameOwner})
	l := s.addLease(c, s.core.Revision, ended.Epoch)
	s.emitEvent(history.EventReplaced, before, l, ended)
	return s.completeGrant(Result{Lease: l, ReplacedEpoch: ended.Epoch})
}

// addLease adds a new lease to the lease table, its owner and the timer. replaced is the epoch
// that it took over, or 0.
func (s *State) addLease(c *Grant, epoch, replaced uint64) *lease.Lease {
	if c.Spec.Owner != "" { // so c is the copy from resolveRelations
		c.Spec.Person.Status = s.presence.StatusOfNew(c.NS, c.ID, &c.Spec, c.Choice)
		s.presence.WriteGrantedMeta(c.NS, &c.Spec, epoch, c.Written)
	}

	spec := c.Spec
	state := lease.Alive
	if c.Draining && s.core.Rules >= core.TxnRules {
		state = lease.Draining
	}
	if s.inheritsDrain(c) {
		state = lease.Draining
		spec.Check = lease.CheckResult{}
	}

	slot := s.leases.Add(&lease.Grant{
		NS:     c.NS,
		ID:     c.ID,
		Origin: lease.Origin{Key: c.Key, Replaced: replaced},
		Spec:   spec,
		Epoch:  epoch,
		TTL:    c.TTL,
		State:  state,
		Born:   s.entry.moment,
		Box:    s.mail.LinkFor(c.NS, c.ID),
	})
	s.indexOwner(s.leases.At(slot))
	s.timer.Start(slot, c.TTL)
	return new(s.leases.Copy(slot))
}

// completeGrant gives a new lease the mail that waits for its owner, and completes the result.
func (s *State) completeGrant(r Result) Result {
	slot := r.Lease.Slot
	r.Revision = s.core.Revision
	r.RemainingMS = int64(r.Lease.TTL)
	if s.leases.TimedBy(slot) != slot { // a child that shares its parent's deadline
		r.RemainingMS = s.timer.RemainingInEntry(slot)
	}

	l := s.leases.At(slot)
	s.mail.Welcome(l.Box, r.Lease.NS, r.Lease.ID, r.Lease.Spec.DeviceOwner())
	r.Pending = int(s.mail.Pending(l.Box))
	return r
}

// repeatedGrant reports whether the Idempotency-Key of a Grant was used before, and if so returns its
// result. While the epoch of the first Grant is live, the result has that Grant's revision and replaced epoch.
func (s *State) repeatedGrant(c *Grant, slot uint32, alive bool) (Result, bool) {
	if alive {
		origin := s.leases.At(slot).Packed.Origin()
		if origin.Key == c.Key {
			r := s.presentLease(core.Duplicate, slot)
			r.Revision = r.Lease.Epoch
			r.ReplacedEpoch = origin.Replaced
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

// resolveRelations returns a copy of a Grant with the values that it inherits from its parent and
// its owner, or the code of a refusal.
func (s *State) resolveRelations(c Grant) (*Grant, core.Code) {
	if c.Spec.IsChild() {
		link := &c.Spec.Parent
		slot, alive := s.leases.FindID(s.parentNamespace(c.NS, link), link.ID)
		if !alive || s.leases.At(slot).Epoch != link.Epoch {
			return nil, core.NoParent
		}
		parent := s.leases.At(slot)
		if parent.IsChild() || parent.IsPinged() || link.ID == c.ID {
			return nil, core.BadParent
		}

		owner := parent.Relations().Owner
		if c.Spec.Owner == "" {
			c.Spec.Owner = owner
		}
		link.SameOwner = owner != "" && owner == c.Spec.Owner

		link.OwnTTL = c.TTL != 0
		if !link.OwnTTL {
			c.TTL = parent.TTL
		}
	}

	if s.overOwnerLimit(&c) {
		return nil, core.OverOwnerLimit
	}

	// Adopt the profile here, because a takeover may end the lease that has the newest one.
	s.presence.AdoptProfile(c.NS, c.Spec.Service, c.Spec.Owner, &c.Spec.Person)
	return &c, core.OK
}

// overOwnerLimit reports whether a Grant would give its owner more leases or devices than it may
// have. A lease of the same owner that the Grant takes over does not count.
func (s *State) overOwnerLimit(c *Grant) bool {
	if c.Spec.Owner == "" {
		return false
	}

	var old lease.Relations
	if slot, alive := s.leases.FindID(c.NS, c.ID); alive {
		old = s.leases.At(slot).Relations()
	}
	owner := s.presence.Find(c.NS, c.Spec.Owner)

	replacesOwnLease := old.Owner == c.Spec.Owner
	if !replacesOwnLease && c.OwnerLimit > 0 && owner.Leases >= int(c.OwnerLimit) {
		return true
	}

	replacesOwnDevice := replacesOwnLease && old.IsDevice()
	return !replacesOwnDevice && c.Spec.IsDevice() && len(owner.Devices) >= mail.MaxDevices
}
