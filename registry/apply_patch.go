package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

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

// The flags that say which fields a Patch changes.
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

// checkCritical is the flag for Patch.Check.Critical.
const checkCritical = 1

func (c *Patch) rules() uint32 {
	switch {
	case c.Person != nil && c.Person.Stamp != (lease.ProfileStamp{}):
		return core.ProfileRules
	case c.Person != nil && c.Person.Written != nil:
		return core.MetaOrderRules
	case c.Person != nil:
		return core.PeopleRules
	case c.Merge != nil || c.Check != nil:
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
	flags := record.Bit(c.State != nil, patchState) |
		record.Bit(c.Address != nil, patchAddress) |
		record.Bit(c.Port != nil, patchPort) |
		record.Bit(c.Tags != nil, patchTags) |
		record.Bit(c.Meta != nil, patchMeta) |
		record.Bit(c.Merge != nil, patchMerge) |
		record.Bit(c.Check != nil, patchCheck) |
		record.Bit(c.Person != nil, patchPerson)

	dst = kindPatch.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	dst = append(dst, flags)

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
		dst = lease.AppendPairs(dst, c.Merge.Set)
		dst = record.AppendStrings(dst, c.Merge.Remove)
	}
	if c.Check != nil {
		dst = append(dst, record.Bit(c.Check.Critical, checkCritical))
		dst = record.AppendString(dst, c.Check.Output)
	}
	if c.Person != nil {
		dst = c.Person.append(dst)
	}
	return dst
}

func (*Patch) decode(r *reader, _ commandKind) Command {
	c := &Patch{
		NS:    r.Text(),
		ID:    r.Text(),
		Epoch: r.Uvarint(),
	}

	flags := r.Flags(patchAll)
	if flags&patchState != 0 {
		c.State = new(lease.State(r.Byte()))
	}
	if flags&patchAddress != 0 {
		c.Address = new(r.Text())
	}
	if flags&patchPort != 0 {
		c.Port = new(r.Uvarint16())
	}
	if flags&patchTags != 0 {
		c.Tags = new(r.Texts())
	}
	if flags&patchMeta != 0 {
		c.Meta = new(lease.ReadPairs(&r.Reader))
	}
	if flags&patchMerge != 0 {
		c.Merge = &lease.MetaMerge{
			Set:    lease.ReadPairs(&r.Reader),
			Remove: r.Texts(),
		}
	}
	if flags&patchCheck != 0 {
		c.Check = &lease.CheckResult{
			Critical: r.Flags(checkCritical) != 0,
			Output:   r.Text(),
		}
	}
	if flags&patchPerson != 0 {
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

	// The owner's status may change this lease again, so read it once more for the result.
	owner := s.presence.Find(c.NS, r.Lease.Spec.Owner)
	s.presence.Choose(owner, c.ID, c.Person.Choice)
	s.presence.SettleStatus(owner)
	return s.presentLease(core.OK, r.Lease.Slot)
}

// applyToLease changes some fields of a live lease. That is one event, or none if nothing
// changes.
func (c *Patch) applyToLease(s *State) Result {
	slot, alive := s.leases.FindID(c.NS, c.ID)
	if !alive || s.leases.At(slot).Epoch != c.Epoch {
		return s.refuseHolder(c.NS, c.ID, c.Epoch)
	}

	// Make the changes on a copy, since the patch may still be refused.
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

	// A change that no client can see gets no event.
	visible := s.presence.WritePatchedMeta(c.metaPatch(), &before, &after)
	if !visible {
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
	return Result{
		Revision:    s.core.Revision,
		Lease:       l,
		Previous:    s.previousTraffic(&before, l),
		RemainingMS: s.timer.RemainingInEntry(slot),
	}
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

	// Only a draining lease keeps a check, and only a critical one.
	if !l.Spec.Check.Critical || !l.Drains() {
		l.Spec.Check = lease.CheckResult{}
	}
	return l
}

// keepHost returns the meta after a patch, with the host from the meta before it. Libraries add that
// key by themselves, so a program that replaces its meta does not mean to remove it. The host is not
// kept if the patch names its key, or if the new meta is full.
func (c *Patch) keepHost(before, after []lease.Pair) []lease.Pair {
	isHost := func(p lease.Pair) bool { return p.Key == hostname.MetaKey }

	host := slices.IndexFunc(before, isHost)
	if host < 0 || slices.ContainsFunc(after, isHost) || len(after) >= lease.MaxMetaPairs {
		return after
	}
	if c.Merge != nil && c.Merge.Names(hostname.MetaKey) {
		return after
	}

	addHost := lease.MetaMerge{Set: []lease.Pair{before[host]}}
	return addHost.ApplyTo(after)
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

// previousTraffic returns Result.Previous for a change of a live lease. The node that has received the request
// audits the change, and its own replica may be behind.
func (s *State) previousTraffic(before, after *lease.Lease) *lease.Lease {
	if s.core.Rules < core.PreviousRules {
		return nil
	}

	was, is := before.Traffic(), after.Traffic()
	if lease.SameContent(&was, &is) {
		return nil
	}
	return new(was)
}

// minorGrowth is by how many bytes a Patch may enlarge a lease without counting as growth.
const minorGrowth = 256

// Enlarges reports whether a Patch would make the tags and the meta of a live lease considerably larger.
func (s *State) Enlarges(c *Patch) bool {
	old, alive := s.leases.Get(c.NS, c.ID)
	if !alive {
		return false
	}

	growth := 0
	if c.Tags != nil {
		growth += record.StringsSize(*c.Tags) - record.StringsSize(old.Spec.Tags)
	}
	if c.Meta != nil {
		growth += lease.PairsSize(*c.Meta) - lease.PairsSize(old.Spec.Meta)
	}
	if c.Merge != nil {
		growth += c.Merge.Growth(old.Spec.Meta)
	}
	return growth > minorGrowth
}
