package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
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
	return s.deadEpochResult(c.NS, c.ID, old.Epoch), true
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

// Patch changes those fields of a live lease that are not nil.
type Patch struct {
	NS, ID  string
	Epoch   uint64
	State   *lease.State // Alive or Draining
	Address *string
	Port    *uint16
	Tags    *[]string
	Meta    *[]lease.Pair    // see keepHost
	Merge   *lease.MetaMerge // applied after Meta; it needs PresenceRules
	// Check sets Spec.Check, or clears it if it is not critical. It needs PresenceRules. A lease
	// that stops draining loses its check in any case. See resolveDrain for how it acts with State.
	Check  *lease.CheckResult
	Person *PersonPatch // it needs PeopleRules
}

// Bits that say which fields a Patch changes.
const (
	patchState = 1 << iota
	patchAddress
	patchPort
	patchTags
	patchMeta
	patchMerge
	patchCheck
	patchPerson
	patchAll = 1<<iota - 1
)

func (c *Patch) rules() uint32 {
	if c.Person != nil && c.Person.Stamp != (lease.ProfileStamp{}) {
		return core.ProfileRules
	}
	if c.Person != nil && c.Person.Written != nil {
		return core.MetaOrderRules
	}
	if c.Person != nil {
		return core.PeopleRules
	}
	if c.Merge != nil || c.Check != nil {
		return core.PresenceRules
	}
	return 0
}

func (*Patch) effect() effect { return changesRecords }

func (c *Patch) size() int {
	n := namedSize(c.NS, c.ID)
	if c.Address != nil {
		n += len(*c.Address)
	}
	if c.Tags != nil {
		n += record.StringsSize(*c.Tags)
	}
	if c.Meta != nil {
		n += lease.PairsSize(*c.Meta)
	}
	if c.Merge != nil {
		n += lease.PairsSize(c.Merge.Set) + record.StringsSize(c.Merge.Remove)
	}
	if c.Check != nil {
		n += len(c.Check.Output)
	}
	if c.Person != nil {
		n += len(c.Person.append(nil))
	}
	return n
}

func (c *Patch) encode(dst []byte) []byte {
	dst = record.AppendString(record.AppendString(kindPatch.append(dst), c.NS), c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	dst = append(dst, record.Bit(c.State != nil, patchState)|record.Bit(c.Address != nil, patchAddress)|
		record.Bit(c.Port != nil, patchPort)|record.Bit(c.Tags != nil, patchTags)|record.Bit(c.Meta != nil, patchMeta)|
		record.Bit(c.Merge != nil, patchMerge)|record.Bit(c.Check != nil, patchCheck)|record.Bit(c.Person != nil, patchPerson))
	if c.State != nil {
		dst = append(dst, byte(*c.State))
	}
	if c.Address != nil {
		dst = record.AppendString(dst, *c.Address)
	}
	if c.Port != nil {
		dst = binary.AppendUvarint(dst, uint64(*c.Port))
	}
	if c.Tags != nil {
		dst = record.AppendStrings(dst, *c.Tags)
	}
	if c.Meta != nil {
		dst = lease.AppendPairs(dst, *c.Meta)
	}
	if c.Merge != nil {
		dst = record.AppendStrings(lease.AppendPairs(dst, c.Merge.Set), c.Merge.Remove)
	}
	if c.Check != nil {
		dst = record.AppendString(append(dst, record.Bit(c.Check.Critical, 1)), c.Check.Output)
	}
	if c.Person != nil {
		dst = c.Person.append(dst)
	}
	return dst
}

func (*Patch) decode(r *reader, _ commandKind) Command {
	c := &Patch{NS: r.Text(), ID: r.Text(), Epoch: r.Uvarint()}
	named := r.Flags(patchAll)
	if named&patchState != 0 {
		c.State = new(lease.State(r.Byte()))
	}
	if named&patchAddress != 0 {
		c.Address = new(r.Text())
	}
	if named&patchPort != 0 {
		c.Port = new(r.Uvarint16())
	}
	if named&patchTags != 0 {
		c.Tags = new(r.Texts())
	}
	if named&patchMeta != 0 {
		c.Meta = new(lease.ReadPairs(&r.Reader))
	}
	if named&patchMerge != 0 {
		c.Merge = &lease.MetaMerge{Set: lease.ReadPairs(&r.Reader), Remove: r.Texts()}
	}
	if named&patchCheck != 0 {
		c.Check = &lease.CheckResult{Critical: r.Flags(1) != 0, Output: r.Text()}
	}
	if named&patchPerson != 0 {
		c.Person = r.personPatch()
	}
	return c
}

func (c *Patch) apply(s *State) Result {
	if c.Person != nil && s.presence.IsBusy() {
		return s.unchangedResult(core.Busy)
	}
	r := s.withNewestProfile(c).applyToLease(s)
	if c.Person == nil || r.Code != core.OK || r.Lease.Spec.Owner == "" {
		return r
	}
	o := s.presence.Find(c.NS, r.Lease.Spec.Owner)
	s.presence.Choose(o, c.ID, c.Person.Choice)
	s.presence.SettleStatus(o)
	return s.presentLease(core.OK, r.Lease.Slot)
}

// applyToLease changes some fields of a live lease. That is one event, or none if nothing
// changes.
func (c *Patch) applyToLease(s *State) Result {
	slot, alive := s.leases.FindID(c.NS, c.ID)
	if !alive || s.leases.At(slot).Epoch != c.Epoch {
		return s.refuseHolder(c.NS, c.ID, c.Epoch)
	}
	before := s.leases.Copy(slot)
	resolved := *c
	resolved.State, resolved.Check = s.resolveDrain(c, &before)
	after := resolved.patched(before)
	if c.Meta != nil && s.core.Rules >= core.KeptHostRules {
		after.Spec.Meta = c.keepHost(before.Spec.Meta, after.Spec.Meta)
	}
	s.applyKeptDrain(&after)
	if c.Merge != nil && len(after.Spec.Meta) > lease.MaxMetaPairs {
		return s.unchangedResult(core.TooMuchMeta)
	}
	if visible := s.presence.WritePatchedMeta(c.metaPatch(), &before, &after); !visible {
		if !lease.SameContent(&before, &after) { // only the order of writes has changed
			s.core.NextRevision()
			s.leases.Repack(slot, &after.Spec)
		}
		return s.presentLease(core.OK, slot)
	}
	s.core.NextRevision()
	s.rewriteLease(slot, &after)
	l := new(s.leases.Copy(slot))
	s.emitEvent(updateEvent(&before, l), &before, l, nil)
	return Result{Revision: s.core.Revision, Lease: l, Previous: s.previousTraffic(&before, l), RemainingMS: s.timer.RemainingInEntry(slot)}
}

// patched returns l with the changes of c. A held lease stays held, and gets the state of c
// when it is renewed. Holders may set the states Alive and Draining only.
func (c *Patch) patched(l lease.Lease) lease.Lease {
	if c.State != nil && (*c.State == lease.Alive || *c.State == lease.Draining) {
		if l.State == lease.Held {
			l.Resumes = *c.State
		} else {
			l.State = *c.State
		}
	}
	if c.Address != nil {
		l.Spec.Address = *c.Address
	}
	if c.Port != nil {
		l.Spec.Port = *c.Port
	}
	if c.Tags != nil {
		l.Spec.Tags = *c.Tags
	}
	if c.Meta != nil {
		l.Spec.Meta = *c.Meta
	}
	if c.Merge != nil {
		l.Spec.Meta = c.Merge.ApplyTo(l.Spec.Meta)
	}
	if c.Check != nil {
		l.Spec.Check = *c.Check
	}
	if c.Person != nil && l.Spec.Owner != "" {
		c.Person.applyTo(&l.Spec.Person)
	}
	if !l.Spec.Check.Critical || !l.Drains() {
		l.Spec.Check = lease.CheckResult{}
	}
	return l
}

// rewriteLease replaces the lease in a slot by a changed one.
func (s *State) rewriteLease(slot uint32, to *lease.Lease) {
	wasPersonal := s.leases.At(slot).IsPersonal()
	s.leases.Rewrite(slot, to)
	s.locks.Touch(to.Epoch)

	if to.IsPersonal() != wasPersonal {
		s.presence.Recount(s.presence.Find(to.NS, to.Spec.Owner), s.leases.At(slot))
	}
}
