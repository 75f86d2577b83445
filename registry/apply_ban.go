package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// PutBan stores a ban, and evicts the leases of the owner's tickets that it covers. IssuedBefore never
// decreases, and a kick, which has no Until, leaves a running ban as it is. The codes are OK,
// OverQuota, Busy, NotFound (only with Lift) and RulesTooOld.
type PutBan struct {
	Ban  policy.Ban
	Lift bool   // only clears Until
	By   string // id of a token, or ""
}

// banLift is the flag for PutBan.Lift.
const banLift = 1

func (*PutBan) rules() uint32  { return core.BanRules }
func (*PutBan) effect() effect { return changesRecords }

func (c *PutBan) size() int {
	return namedSize(c.Ban.NS, c.Ban.Owner) + len(c.Ban.Room) + len(c.Ban.Reason) + len(c.By)
}

func (c *PutBan) encode(dst []byte) []byte {
	dst = kindPutBan.append(dst)
	dst = c.Ban.Append(dst)
	dst = append(dst, record.Bit(c.Lift, banLift))
	return record.AppendString(dst, c.By)
}

func (*PutBan) decode(r *reader, _ commandKind) Command {
	return &PutBan{
		Ban:  policy.ReadBan(&r.Reader),
		Lift: r.Flags(banLift) != 0,
		By:   r.Text(),
	}
}

func (c *PutBan) apply(s *State) Result {
	before, exists := s.policy.Ban(c.Ban.BanKey)
	if s.presence.IsBusy() {
		return s.unchangedResult(core.Busy)
	}

	ban := before
	if c.Lift {
		if !exists {
			return s.unchangedResult(core.NotFound)
		}
		ban.Until = 0
		ban.Reason = ""
		s.policy.PutBan(ban)
		return s.unchangedResult(core.OK)
	}

	kickDuringBan := c.Ban.Until == 0 && ban.Until > c.Ban.IssuedBefore
	if !kickDuringBan {
		ban.Until = c.Ban.Until
		ban.Reason = c.Ban.Reason
	}
	ban.IssuedBefore = max(ban.IssuedBefore, c.Ban.IssuedBefore)
	if !s.policy.PutBan(ban) {
		return s.unchangedResult(core.OverQuota)
	}
	if ban == before { // a retry spares the leases of newer tickets
		return s.unchangedResult(core.OK)
	}

	for _, slot := range s.presence.LeasesOf(s.presence.Find(ban.NS, ban.Owner)) {
		l := s.leases.Copy(slot)
		if banCovers(&ban, &l) {
			s.endByCommand(slot, ending{cause: lease.CauseEvicted, evictedBy: c.By}, history.EventEvicted)
		}
	}
	return s.unchangedResult(core.OK)
}

// banCovers reports whether a ban evicts l, which is a lease of the banned owner.
func banCovers(ban *policy.Ban, l *lease.Lease) bool {
	if !l.ByTicket() {
		return false
	}
	if ban.Room == "" {
		return l.Spec.IsDevice() // its children follow it
	}
	return l.Spec.Service == ban.Room
}
