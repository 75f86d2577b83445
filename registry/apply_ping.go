package registry

import (
	"cmp"
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Ping registers or renews the pinged lease of an id, without an epoch. An omitted field keeps
// its value from the live lease, or from the id's newest end record if that lease was pinged.
//
// The codes are OK, Taken (the id has a lease that is not pinged), OverQuota, TooMuchMeta and
// RulesTooOld. The result has the Lease, or after a failure the EndRecord.
type Ping struct {
	NS, ID     string
	TTL        uint32 // milliseconds; 0 keeps it
	DefaultTTL uint32 // for a lease that has no TTL to keep

	Service *string // another one replaces the lease, since an epoch has one service
	Address *string
	Port    *uint16
	Tags    *[]string
	Meta    lease.MetaMerge

	// Failed ends the lease as failed. An id that is not alive is registered first, so that every
	// failure has an end record and an event.
	Failed bool
	Reason string
}

// The flags of an encoded Ping.
const (
	pingService = 1 << iota
	pingAddress
	pingPort
	pingTags
	pingFailed
	pingAll = 1<<iota - 1
)

func (*Ping) rules() uint32 { return core.PingRules }

func (c *Ping) effect() effect {
	if c.Failed {
		return changesRecords
	}
	return growsState
}

func (c *Ping) size() int {
	named := c.update(lease.Spec{})
	return namedSize(c.NS, c.ID) + lease.SpecSize(&named) + record.StringsSize(c.Meta.Remove) + len(c.Reason)
}

func (c *Ping) encode(dst []byte) []byte { return c.appendFields(kindPing.append(dst)) }

func (c *Ping) appendFields(dst []byte) []byte {
	flags := record.Bit(c.Service != nil, pingService) |
		record.Bit(c.Address != nil, pingAddress) |
		record.Bit(c.Port != nil, pingPort) |
		record.Bit(c.Tags != nil, pingTags) |
		record.Bit(c.Failed, pingFailed)

	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = record.AppendUvarints(dst, uint64(c.TTL), uint64(c.DefaultTTL))
	dst = append(dst, flags)

	if c.Service != nil {
		dst = record.AppendString(dst, *c.Service)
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

	dst = lease.AppendPairs(dst, c.Meta.Set)
	dst = record.AppendStrings(dst, c.Meta.Remove)
	return record.AppendString(dst, c.Reason)
}

func (*Ping) decode(r *reader, _ commandKind) Command { return r.ping() }

func (r *reader) ping() *Ping {
	c := &Ping{
		NS:         r.Text(),
		ID:         r.Text(),
		TTL:        r.Uvarint32(),
		DefaultTTL: r.Uvarint32(),
	}

	flags := r.Flags(pingAll)
	if flags&pingService != 0 {
		c.Service = new(r.Text())
	}
	if flags&pingAddress != 0 {
		c.Address = new(r.Text())
	}
	if flags&pingPort != 0 {
		c.Port = new(r.Uvarint16())
	}
	if flags&pingTags != 0 {
		c.Tags = new(r.Texts())
	}

	c.Meta = lease.MetaMerge{
		Set:    lease.ReadPairs(&r.Reader),
		Remove: r.Texts(),
	}
	c.Failed = flags&pingFailed != 0
	c.Reason = r.Text()
	return c
}

// update returns spec with the values that the ping names.
func (c *Ping) update(spec lease.Spec) lease.Spec {
	patch := Patch{Address: c.Address, Port: c.Port, Tags: c.Tags, Merge: &c.Meta}
	spec = patch.patched(lease.Lease{Spec: spec}).Spec
	if c.Service != nil {
		spec.Service = *c.Service
	}
	spec.Pinged = true
	return spec
}

func (c *Ping) apply(s *State) Result { return c.applyAndEnd(s, c.Failed) }

// applyAndEnd applies the ping, and then ends the lease if ends is set.
func (c *Ping) applyAndEnd(s *State, ends bool) Result {
	// Start from the live lease, or else from the id's last pinged lease.
	slot, alive := s.leases.FindID(c.NS, c.ID)
	var last lease.Lease
	if alive {
		last = s.leases.Copy(slot)
		if !last.Spec.Pinged {
			return s.presentLease(core.Taken, slot)
		}
	} else {
		last = s.lastPinged(c.NS, c.ID)
	}

	grant := &Grant{
		NS:       c.NS,
		ID:       c.ID,
		Spec:     c.update(last.Spec),
		TTL:      cmp.Or(c.TTL, last.TTL, c.DefaultTTL),
		Draining: last.Drains(),
	}
	if len(grant.Spec.Meta) > lease.MaxMetaPairs {
		return s.unchangedResult(core.TooMuchMeta)
	}
	if !alive && ends && s.overNamespaceLimit(c.NS) {
		return s.unchangedResult(core.OverQuota)
	}

	// Grant a new lease, or renew and update the live one.
	var r Result
	if !alive || grant.Spec.Service != last.Spec.Service {
		quota := enforceQuota
		if ends { // a lease that ends at once uses no quota
			quota = ignoreQuota
		}
		r = s.grantLease(grant, quota)
	} else {
		if !ends {
			s.leases.Ping(s.leases.At(slot), s.entry.wall)
			s.restartPinged(slot)
		}
		previous := s.updatePinged(slot, grant)
		r = s.presentLease(core.OK, slot)
		r.Previous = previous
	}
	if r.Code != core.OK || !ends {
		return r
	}

	leave := Leave{NS: c.NS, ID: c.ID, Epoch: r.Lease.Epoch, Failed: c.Failed, Reason: c.Reason}
	return leave.apply(s)
}

// lastPinged returns the Spec and the TTL of an id's newest end record, if that lease was pinged.
func (s *State) lastPinged(ns, id string) lease.Lease {
	if end := s.history.NewestEnd(ns, id); end != nil {
		if spec, _ := end.Spec(); spec.Pinged {
			return lease.Lease{Spec: spec, TTL: end.TTL}
		}
	}
	return lease.Lease{}
}

// InheritedByPing returns the Spec whose values a ping of the id keeps if it leaves them out.
func (s *State) InheritedByPing(ns, id string) lease.Spec {
	if slot, alive := s.leases.FindID(ns, id); alive {
		return s.leases.Copy(slot).Spec
	}
	return s.lastPinged(ns, id).Spec
}

// updatePinged gives a pinged lease the Spec and the TTL of g. That is one event, or none if
// nothing changes. It returns Result.Previous.
func (s *State) updatePinged(slot uint32, g *Grant) *lease.Lease {
	before := s.leases.Copy(slot)
	after := before
	after.Spec = g.Spec
	after.TTL = g.TTL
	s.applyKeptDrain(&after)
	if before.TTL == after.TTL && lease.SameContent(&before, &after) {
		return nil
	}

	s.core.NextRevision()
	s.rewriteLease(slot, &after)
	s.restartPinged(slot)
	s.emitEvent(updateEvent(&before, &after), &before, new(s.leases.Copy(slot)), nil)
	return s.previousTraffic(&before, &after)
}

// restartPinged tells the timer that the last ping or the TTL of a lease has changed.
func (s *State) restartPinged(slot uint32) {
	s.timer.Stop(slot)
	s.timer.Start(slot, s.leases.At(slot).TTL)
}
