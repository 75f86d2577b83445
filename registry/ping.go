package registry

import (
	"cmp"
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// Ping registers or renews the pinged lease of an id, without an epoch. What it leaves out keeps
// the value of the live lease, or of the id's newest end record if that is of a pinged lease.
//
// The codes are OK, Taken (the id has a lease that is not pinged), OverQuota, TooMuchMeta and
// RulesTooOld. The result has the Lease, or after a failure the Certificate.
type Ping struct {
	NS, ID     string
	TTL        uint32 // milliseconds; 0 keeps it
	DefaultTTL uint32 // for a lease that has no TTL to keep

	Service *string // another one replaces the lease, since an epoch has one service
	Address *string
	Port    *uint16
	Tags    *[]string
	Meta    MetaMerge

	// Failed ends the lease as failed. An id that is not alive is registered first, so that every
	// failure has an end record and an event.
	Failed bool
	Reason string
}

// Bits among the fields of a Ping.
const (
	pingService = 1 << iota
	pingAddress
	pingPort
	pingTags
	pingFailed
	pingAll = 1<<iota - 1
)

func (*Ping) rules() uint32 { return PingRules }

func (c *Ping) effect() effect {
	if c.Failed {
		return changesRecords
	}
	return growsState
}

func (c *Ping) size() int {
	named := c.update(Spec{})
	return namedSize(c.NS, c.ID) + specSize(&named) + stringsSize(c.Meta.Remove) + len(c.Reason)
}

func (c *Ping) encode(dst []byte) []byte { return c.appendFields(kindPing.append(dst)) }

func (c *Ping) appendFields(dst []byte) []byte {
	dst = record.AppendUvarints(record.AppendString(record.AppendString(dst, c.NS), c.ID), uint64(c.TTL), uint64(c.DefaultTTL))
	dst = append(dst, record.Bit(c.Service != nil, pingService)|record.Bit(c.Address != nil, pingAddress)|
		record.Bit(c.Port != nil, pingPort)|record.Bit(c.Tags != nil, pingTags)|record.Bit(c.Failed, pingFailed))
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
	return record.AppendString(record.AppendStrings(appendPairs(dst, c.Meta.Set), c.Meta.Remove), c.Reason)
}

func (*Ping) decode(r *reader, _ commandKind) Command { return r.ping() }

func (r *reader) ping() *Ping {
	c := &Ping{NS: r.Text(), ID: r.Text(), TTL: r.Uvarint32(), DefaultTTL: r.Uvarint32()}
	named := r.Flags(pingAll)
	if named&pingService != 0 {
		c.Service = new(r.Text())
	}
	if named&pingAddress != 0 {
		c.Address = new(r.Text())
	}
	if named&pingPort != 0 {
		c.Port = new(r.Uvarint16())
	}
	if named&pingTags != 0 {
		c.Tags = new(r.Texts())
	}
	c.Meta = MetaMerge{Set: r.pairs(), Remove: r.Texts()}
	c.Failed, c.Reason = named&pingFailed != 0, r.Text()
	return c
}

// update returns spec with the values that the ping names.
func (c *Ping) update(spec Spec) Spec {
	patch := Patch{Address: c.Address, Port: c.Port, Tags: c.Tags, Merge: &c.Meta}
	spec = patch.patched(Lease{Spec: spec}).Spec
	if c.Service != nil {
		spec.Service = *c.Service
	}
	spec.Pinged = true
	return spec
}

func (c *Ping) apply(s *State) Result { return c.applyAndEnd(s, c.Failed) }

// applyAndEnd applies the ping, and then ends the lease if ends is set.
func (c *Ping) applyAndEnd(s *State, ends bool) Result {
	slot, alive := s.findID(c.NS, c.ID)
	var last Lease
	if !alive {
		last = s.lastPinged(c.NS, c.ID)
	} else if last = s.leaseCopy(slot); !last.Spec.Pinged {
		return s.presentLease(Taken, slot)
	}
	g := &Grant{NS: c.NS, ID: c.ID, Spec: c.update(last.Spec), TTL: cmp.Or(c.TTL, last.TTL, c.DefaultTTL), Draining: last.drains()}
	var r Result
	switch {
	case len(g.Spec.Meta) > MaxMetaPairs:
		return s.unchangedResult(TooMuchMeta)
	case !alive && ends && s.overNamespaceLimit(c.NS):
		return s.unchangedResult(OverQuota)
	case !alive || g.Spec.Service != last.Spec.Service:
		r = s.grantLease(g, !ends) // a lease that ends at once takes nothing of the quota
	default:
		if !ends {
			s.renewPinged(slot)
		}
		s.updatePinged(slot, g)
		r = s.presentLease(OK, slot)
	}
	if r.Code != OK || !ends {
		return r
	}
	return (&Leave{NS: c.NS, ID: c.ID, Epoch: r.Lease.Epoch, Failed: c.Failed, Reason: c.Reason}).apply(s)
}

// lastPinged returns the Spec and the TTL of an id's newest end record, if that is of a pinged lease.
func (s *State) lastPinged(ns, id string) Lease {
	if c := s.certificates.newest(ns, id); c != nil {
		if spec, _ := c.Spec(); spec.Pinged {
			return Lease{Spec: spec, TTL: c.TTL}
		}
	}
	return Lease{}
}

// PingedService returns the service that a Ping of an id keeps if it names none.
func (s *State) PingedService(ns, id string) string {
	if slot, alive := s.findID(ns, id); alive {
		return s.groups.at(s.leases.at(slot).group).service
	}
	return s.lastPinged(ns, id).Spec.Service
}

// renewPinged counts a ping as the next seq, so that an Expire that was decided before it has no
// effect. It makes no event and no revision. Unlike a heartbeat it is not replayed, but changes the
// record of the lease.
func (s *State) renewPinged(slot uint32) {
	l := s.leases.at(slot)
	s.core.Sum -= s.digestLease(l)
	s.pingedAt[l.epoch] = s.core.ClusterMS
	s.core.Sum += s.digestLease(l)
	s.recordRenewal(l, l.seq+1)
	s.image.leaseChanged(l)
	s.restartPinged(slot)
}

// updatePinged gives a pinged lease the Spec and the TTL of g. That is one event, or none if
// nothing changes.
func (s *State) updatePinged(slot uint32, g *Grant) {
	before := s.leaseCopy(slot)
	if before.TTL == g.TTL && before.Spec.equal(&g.Spec) {
		return
	}
	after := before
	after.Spec, after.TTL = g.Spec, g.TTL
	s.core.NextRevision()
	s.rewriteLease(slot, &after)
	s.restartPinged(slot)
	s.emitEvent(EventUpdated, &before, new(s.leaseCopy(slot)), nil)
}

// restartPinged tells the timer that the last ping or the TTL of a lease has changed.
func (s *State) restartPinged(slot uint32) {
	s.timer.stopLease(slot)
	s.timer.startLease(slot, s.leases.at(slot).ttl)
}

// HasPinged reports whether any live lease is pinged.
func (s *State) HasPinged() bool { return len(s.pingedAt) > 0 }

// IsPinged reports whether the live lease of an id is pinged.
func (s *State) IsPinged(ns, id string) bool {
	slot, alive := s.findID(ns, id)
	return alive && s.leases.at(slot).marks&pinged != 0
}

// pingRecord is the end of a pinged lease's record: the fields that pings change.
type pingRecord struct {
	clusterMS uint64
	seq       uint64
	wall      int64
}

func (s *State) appendPingRecord(dst []byte, l *lease) []byte {
	return binary.AppendVarint(record.AppendUvarints(dst, s.pingedAt[l.epoch], l.seq), l.renewed)
}

func (r *reader) pingRecord() pingRecord { return pingRecord{r.Uvarint(), r.Uvarint(), r.Varint()} }

func (s *State) loadPingRecord(l *lease, p pingRecord) {
	s.pingedAt[l.epoch] = p.clusterMS
	l.seq, l.renewals, l.renewed = p.seq, p.seq, p.wall
}
