package registry_test

import (
	"cmp"
	"maps"
	"slices"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// modelSlot is a contender or a blocked slot. The model keeps no queues: it computes them.
type modelSlot struct {
	core.Identity // of the lease
	epoch         uint64
	limit         uint32
	until         uint64 // of a blocked slot
}

// lock returns the epochs of the holders, waiters and blocked slots of the lock of an id, and
// whether a newcomer with that limit would hold it at once.
func (m *model) lock(who core.Identity, limit uint32) (holders, waiters, blocked []uint64, free bool) {
	same := func(o core.Identity) bool { return o.NS == who.NS && lock.Name(o.ID) == lock.Name(who.ID) }
	capacity := lock.MaxLimit
	for _, b := range m.blocked {
		if same(b.Identity) {
			blocked, capacity = append(blocked, b.epoch), min(capacity, int(b.limit))
		}
	}
	slices.Sort(blocked)
	for _, epoch := range slices.Sorted(maps.Keys(m.contenders)) {
		c := m.contenders[epoch]
		if !same(c.Identity) {
			continue
		}
		if capacity = min(capacity, int(c.limit)); len(holders)+len(blocked) < capacity {
			holders = append(holders, epoch)
		} else {
			waiters = append(waiters, epoch)
		}
	}
	return holders, waiters, blocked, len(holders)+len(blocked) < min(capacity, int(limit))
}

func (m *model) contend(c *Contend) response {
	if m.rules < core.LockRules {
		return m.say(core.RulesTooOld)
	}
	g, who := c.Grant, core.Identity{NS: c.Grant.NS, ID: c.Grant.ID}
	g.IfAbsent, g.Spec.Service, g.Spec.Contends = true, "", m.rules >= core.ContenderRules
	repeated := slices.ContainsFunc(m.ended, func(e modelEnd) bool {
		return g.Key != "" && e.key == g.Key && who == core.Identity{NS: e.NS, ID: e.ID}
	})
	if holders, _, blocked, free := m.lock(who, c.Limit); c.Try && !free && !repeated && m.leases[who] == nil {
		a := m.say(core.Locked)
		if len(holders) > 0 {
			a.epoch = holders[0]
		} else {
			a.current = blocked[0]
		}
		return a
	}
	a := m.grant(&g)
	if a.code == core.OK {
		m.contenders[a.epoch] = &modelSlot{Identity: who, epoch: a.epoch, limit: c.Limit}
	}
	return a
}

// endContender takes a lease out of its lock, if it has one.
func (m *model) endContender(l *modelLease, cause lease.Cause) {
	holders, _, _, _ := m.lock(core.Identity{NS: l.NS, ID: l.ID}, 1)
	if c := m.contenders[l.Epoch]; slices.Contains(holders, l.Epoch) && cause != lease.CauseLeft && cause != lease.CauseExpired {
		c.until = m.time + uint64(l.TTL+min(100, l.TTL/10))
		m.blocked = append(m.blocked, c)
	}
	delete(m.contenders, l.Epoch)
}

// releaseBlocked frees the blocked slot of an epoch, and reports whether there was one.
func (m *model) releaseBlocked(who core.Identity, epoch uint64) bool {
	i := slices.IndexFunc(m.blocked, func(b *modelSlot) bool { return b.Identity == who && b.epoch == epoch })
	if i >= 0 {
		m.blocked = slices.Delete(m.blocked, i, i+1)
		m.next()
	}
	return i >= 0
}

// unblock frees the blocked slots whose time is over.
func (m *model) unblock() {
	slices.SortFunc(m.blocked, func(a, b *modelSlot) int { return cmp.Compare(a.until, b.until) })
	for ; len(m.blocked) > 0 && m.blocked[0].until <= m.time; m.blocked = m.blocked[1:] {
		m.next()
	}
}

func compareLock(t *rapid.T, s *Replica, m *model) {
	who := core.Identity{NS: testbed.SomeNS.Draw(t, "lock ns"), ID: testbed.SomeID.Draw(t, "lock id")}
	l := s.Locks().Status(who.NS, lock.Name(who.ID), 100)
	var got [3][]uint64
	for i, leases := range [][]lease.Lease{l.Holders, l.Waiters} {
		for _, lease := range leases {
			got[i] = append(got[i], lease.Epoch)
		}
	}
	for _, b := range l.Blocked {
		got[2] = append(got[2], b.Epoch)
	}
	holders, waiters, blocked, _ := m.lock(who, 1)
	if want := [][]uint64{holders, waiters, blocked}; !slices.EqualFunc(got[:], want, slices.Equal) {
		t.Fatalf("the holders, waiters and blocked slots of %v are %v, want %v", who, got, want)
	}
}
