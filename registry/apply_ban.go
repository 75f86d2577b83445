package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// PutBan stores a ban, and evicts the leases of the owner's tickets that it covers. IssuedBefore never
// goes back, and a kick, which has no Until, leaves a running ban as it is. The codes are OK,
// OverQuota, Busy, NotFound (only with Lift) and RulesTooOld.
type PutBan struct {
	Ban  policy.Ban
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
	return &PutBan{policy.ReadBan(&r.Reader), r.Flags(1) != 0, r.Text()}
}

func (c *PutBan) apply(s *State) Result {
	b, found := s.policy.Ban(c.Ban.BanKey)
	before := b
	switch {
	case s.presence.IsBusy():
		return s.unchangedResult(core.Busy)
	case c.Lift && !found:
		return s.unchangedResult(core.NotFound)
	case c.Lift:
		b.Until, b.Reason = 0, ""
		s.policy.PutBan(b)
		return s.unchangedResult(core.OK)
	case c.Ban.Until != 0 || b.Until <= c.Ban.IssuedBefore:
		b.Until, b.Reason = c.Ban.Until, c.Ban.Reason
	}
	if b.IssuedBefore = max(b.IssuedBefore, c.Ban.IssuedBefore); !s.policy.PutBan(b) {
		return s.unchangedResult(core.OverQuota)
	}
	if b == before { // a retry spares the leases of newer tickets
		return s.unchangedResult(core.OK)
	}
	for _, slot := range s.presence.LeasesOf(s.presence.Find(b.NS, b.Owner)) {
		// The children of a device follow it.
		if l := s.leases.Copy(slot); l.ByTicket() && (b.Room == "" && l.Spec.IsDevice() || b.Room != "" && l.Spec.Service == b.Room) {
			s.endByCommand(slot, ending{cause: lease.CauseEvicted, evictedBy: c.By}, history.EventEvicted)
		}
	}
	return s.unchangedResult(core.OK)
}
