package registry

import (
	"iter"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/bans"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Ban refuses the tickets that were issued up to IssuedBefore, and all tickets before Until.
type Ban = bans.Ban

// BanKey identifies a ban by NS, Owner and Room. The room "" is the whole namespace.
type BanKey = bans.Key

// The limits of bans.
const (
	MaxBans          = bans.Max
	MaxNamespaceBans = bans.MaxPerNS
	MaxOwnerBans     = bans.MaxPerOwner
)

// PutBan stores a ban, and evicts the leases of the owner's tickets that it covers. IssuedBefore never
// goes back, and a kick, which has no Until, leaves a running ban as it is. The codes are OK,
// OverQuota, Busy, NotFound (only with Lift) and RulesTooOld.
type PutBan struct {
	Ban  Ban
	Lift bool   // only clears Until
	By   string // id of a token, or ""
}

func (*PutBan) rules() uint32  { return core.BanRules }
func (*PutBan) effect() effect { return changesRecords }

func (c *PutBan) size() int {
	return namedSize(c.Ban.NS, c.Ban.Owner) + len(c.Ban.Room) + len(c.Ban.Reason) + len(c.By)
}

func (c *PutBan) encode(dst []byte) []byte {
	return record.AppendString(append(c.Ban.Append(kindPutBan.append(dst)), record.Bit(c.Lift, 1)), c.By)
}

func (*PutBan) decode(r *reader, _ commandKind) Command {
	return &PutBan{bans.Read(&r.Reader), r.Flags(1) != 0, r.Text()}
}

func (c *PutBan) apply(s *State) Result {
	b, found := s.bans.Get(c.Ban.Key)
	before := b
	switch {
	case s.entry.ownerSteps > ownerSteps:
		return s.unchangedResult(core.Busy)
	case c.Lift && !found:
		return s.unchangedResult(core.NotFound)
	case c.Lift:
		b.Until, b.Reason = 0, ""
		s.bans.Put(b)
		return s.unchangedResult(core.OK)
	case c.Ban.Until != 0 || b.Until <= c.Ban.IssuedBefore:
		b.Until, b.Reason = c.Ban.Until, c.Ban.Reason
	}
	if b.IssuedBefore = max(b.IssuedBefore, c.Ban.IssuedBefore); !s.bans.Put(b) {
		return s.unchangedResult(core.OverQuota)
	}
	if b == before { // a retry spares the leases of newer tickets
		return s.unchangedResult(core.OK)
	}
	for _, slot := range s.leasesOf(s.owners.Find(b.NS, b.Owner)) {
		// The children of a device follow it.
		if l := s.leases.Copy(slot); l.ByTicket() && (b.Room == "" && l.Spec.IsDevice() || b.Room != "" && l.Spec.Service == b.Room) {
			s.endByCommand(slot, ending{cause: lease.CauseEvicted, evictedBy: c.By}, EventEvicted)
		}
	}
	return s.unchangedResult(core.OK)
}

// Ban returns the ban with a key.
func (s *State) Ban(k BanKey) (Ban, bool) { return s.bans.Get(k) }

// BansOf returns the bans of an owner, by room.
func (s *State) BansOf(ns, owner string) []Ban { return s.bans.Of(ns, owner) }

// BansFrom returns all bans in the order of their keys, beginning at k. The state must not change meanwhile.
func (s *State) BansFrom(k BanKey) iter.Seq[Ban] { return s.bans.From(k) }

// BansVersion returns a hash of all bans, which is 0 without any.
func (s *State) BansVersion() uint64 { return s.bans.Digest() }
