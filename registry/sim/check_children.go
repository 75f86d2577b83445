package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// parentOf returns the parent of a lease, which may have ended, or nil.
func (g *oracle) parentOf(l *leaseModel) *leaseModel { return g.leaseOf(l.spec.Parent.Epoch) }

// follows reports whether a lease is a child without a TTL of its own.
func (l *leaseModel) follows() bool { return l.spec.Parent.Epoch != 0 && !l.spec.Parent.OwnTTL }

// inherit returns the spec and the TTL of the lease that a grant makes.
func (g *oracle) inherit(c *registry.Grant) (lease.Spec, time.Duration) {
	spec, ttl := c.Spec, time.Duration(c.TTL)*time.Millisecond
	if parent := g.leaseOf(spec.Parent.Epoch); parent != nil {
		if spec.Owner == "" {
			spec.Owner = parent.spec.Owner
		}
		spec.Parent.SameOwner = spec.Owner != "" && spec.Owner == parent.spec.Owner
		if spec.Parent.OwnTTL = ttl > 0; ttl == 0 {
			ttl = parent.ttl
		}
	}
	return spec, ttl
}

// checkTies checks that a grant was refused for its parent or its owner exactly if it had to be.
func (g *oracle) checkTies(c *registry.Grant, code core.Code) {
	switch code {
	case core.OK, core.NoParent, core.BadParent, core.OverOwnerLimit:
		if want := g.judgeTies(c); code != want {
			g.w.fail("children: the grant %+v has code %d, want %d", *c, code, want)
		}
	}
}

func (g *oracle) judgeTies(c *registry.Grant) core.Code {
	switch parent := g.leaseOf(c.Spec.Parent.Epoch); {
	case parent == nil:
	case !parent.live:
		return core.NoParent
	case g.parentOf(parent) != nil || parent.id == c.ID:
		return core.BadParent
	}
	spec, _ := g.inherit(c)
	if old := g.holderOf(c.ID); c.OwnerLimit == 0 || spec.Owner == "" || old != nil && old.spec.Owner == spec.Owner {
		return core.OK
	}
	if len(g.selectLive(func(l *leaseModel) bool { return l.spec.Owner == spec.Owner })) >= int(c.OwnerLimit) {
		return core.OverOwnerLimit
	}
	return core.OK
}

// selectLive returns the epochs of the live leases that match, in rising order.
func (g *oracle) selectLive(match func(*leaseModel) bool) (epochs []uint64) {
	for _, i := range &g.holders {
		if i != 0 && match(&g.leases[i-1]) {
			epochs = append(epochs, g.leases[i-1].epoch)
		}
	}
	slices.Sort(epochs)
	return epochs
}

// checkBatch checks each grant of a batch as if it had come alone.
func (g *oracle) checkBatch(e *entry, c *registry.GrantBatch, res *registry.Result, events []history.Event) {
	if res.Code == core.RulesTooOld && g.rules < core.PresenceRules {
		return
	}
	if len(res.Beats) != len(c.Grants) {
		g.w.fail("children: a batch of %d grants has %d outcomes", len(c.Grants), len(res.Beats))
		return
	}
	for i, outcome := range res.Beats {
		one, made := registry.Result{Code: outcome.Code, Lease: &lease.Lease{Epoch: outcome.Current}}, 0
		if outcome.Code == core.OK && len(events) > 0 {
			one.Created, made = events[0].Type == history.EventRegistered, 1
		}
		g.checkGrant(e, &c.Grants[i], &one, events[:made])
		events = events[made:]
	}
}

// checkLeaveIdle checks that a close ends a lease exactly if the lease asked for that or its ticket
// has ended, and it was not renewed since.
func (g *oracle) checkLeaveIdle(c *registry.LeaveIdle, events []history.Event) {
	l := g.leaseOf(c.Leave.Epoch)
	switch leaves := l.live && (l.spec.OnClose.Leaves || c.Always) && l.seq <= c.Seq; {
	case leaves != (len(events) == 1):
		g.w.fail("promise 3: a close at seq %d made %d events for epoch %d, which has seq %d and %+v", c.Seq, len(events), l.epoch, l.seq, l.spec.OnClose)
	case leaves:
		g.w.report.Closed++
		g.endLease(&events[0], l, lease.CauseLeft)
	case l.live && l.spec.OnClose.Leaves:
		g.w.report.Reloaded++
	}
}

// checkMerge checks that a merge changed the keys that it names and no others.
func (g *oracle) checkMerge(l *leaseModel, merge *lease.MetaMerge, events []history.Event) {
	before, want := metaMap(l.spec.Meta), metaMap(slices.Concat(l.spec.Meta, merge.Set))
	for _, key := range merge.Remove {
		delete(want, key)
	}
	if len(events) > 0 {
		l.spec.Meta = events[0].Lease.Spec.Meta
	}
	changed := !maps.Equal(before, want) || len(events) > 0 && g.overridesSibling(l, merge.Set)
	if !maps.Equal(metaMap(l.spec.Meta), want) || len(l.spec.Meta) != len(want) || changed != (len(events) > 0) {
		g.w.fail("meta: %+v merged into %v gave %v and %d events", *merge, before, l.spec.Meta, len(events))
	}
}

// overridesSibling reports whether another lease of the same person and room has a different value
// for one of the keys. The latest write wins there, so even a repeated value can cause an event.
func (g *oracle) overridesSibling(l *leaseModel, written []lease.Pair) bool {
	for i := range g.leases {
		other := &g.leases[i]
		if !l.spec.Parent.SameOwner || !other.live || other.spec.Owner != l.spec.Owner || other.spec.Service != l.spec.Service {
			continue
		}
		for _, p := range written {
			if value, ok := metaMap(other.spec.Meta)[p.Key]; ok && value != p.Value {
				return true
			}
		}
	}
	return false
}

func metaMap(pairs []lease.Pair) map[string]string {
	m := make(map[string]string)
	for _, p := range pairs {
		m[p.Key] = p.Value
	}
	return m
}

// checkHold checks that a hold took only leases without a parent that were not renewed since.
func (g *oracle) checkHold(c *registry.Hold, events []history.Event) {
	for i := range events {
		l := g.leaseOf(events[i].Epoch)
		if g.parentOf(l) != nil || !slices.ContainsFunc(c.Expirations, func(b expiry.Expiration) bool { return b.Epoch == l.epoch && b.Seq == l.seq }) {
			g.w.fail("promise 3: epoch %d is held at seq %d by %+v", l.epoch, l.seq, *c)
		}
	}
}

// lags reports whether a live lease has yet to end with its parent, or to be held or released with it.
func (g *oracle) lags(l *leaseModel) bool {
	parent := g.parentOf(l)
	return parent != nil && (!parent.live || parent.held != l.held)
}

// checkCascade checks the events that follow the commands of an entry. They must be one step of the
// cascade, no more and no less. So every orphan ends once, and no other child does.
func (g *oracle) checkCascade(n *node, e *entry, events []history.Event) {
	lagging := 0
	if g.w.app.on {
		lagging = len(g.selectLive(g.lags))
	}
	if want := min(lagging, g.w.app.step); len(events) != want {
		g.w.fail("children: entry %d made %d events that no command explains, while %d children lag behind their parents", e.index, len(events), lagging)
		return
	}
	for i := range events {
		g.checkEvent(&events[i])
		g.followChild(&events[i])
		g.followEvents(events[i : i+1])
	}
	if lagging > len(events) && g.w.failure == nil {
		if !n.replica.NeedsEntry(n.monotonic()) {
			g.w.fail("children: %s asks for no entry, although a cascade is unfinished", n.name)
		}
		g.w.app.noteCascade()
	}
}

// followChild checks one event of a cascade.
func (g *oracle) followChild(ev *history.Event) {
	l := g.leaseOf(ev.Epoch)
	if l == nil || !l.live || !g.lags(l) {
		g.w.fail("children: the cascade made an event for epoch %d, which has no parent to follow", ev.Epoch)
		return
	}
	parent, want := g.parentOf(l), history.EventReleased
	switch {
	case !parent.live:
		cause := parent.cause
		if cause == lease.CauseReplaced {
			cause = lease.CauseLeft
		}
		want, l.withParent, l.failure = endEvents[cause], true, parent.failure
		g.w.report.Orphans++
		g.endLease(ev, l, cause)
	case parent.held:
		want = history.EventHeld
		g.w.report.HeldChildren++
	}
	if ev.Type != want {
		g.w.fail("children: epoch %d follows its parent with an event of type %v, want %v", l.epoch, ev.Type, want)
	}
}

var endEvents = map[lease.Cause]history.EventType{
	lease.CauseLeft: history.EventLeft, lease.CauseExpired: history.EventExpired, lease.CauseEvicted: history.EventEvicted,
}

// mayBeHeld reports whether the protection covers a lease.
func (g *oracle) mayBeHeld(l *leaseModel) bool {
	return g.w.app.protected && l.spec.Service == deviceService
}

// parentIsSilent reports whether a lease is a child that waits for the fate of its parent, because
// the parent is held or about to be, or the child is not released yet. It goes by what node n knows.
func (g *oracle) parentIsSilent(n *node, l *leaseModel) bool {
	parent := g.parentOf(l)
	if parent == nil || !g.mayBeHeld(parent) {
		return false
	}
	known, _ := n.replica.Leases().Get(ns, parent.id)
	child, _ := n.replica.Leases().Get(ns, l.id)
	held := known.State == lease.Held || child.Epoch == l.epoch && child.State == lease.Held
	return known.Epoch == parent.epoch && (held || n.replica.Expiry().Remaining(known.Slot, n.monotonic()) <= 0)
}

// checkOrphan checks that a child without a TTL does not outlive its parent for long while s serves
// without a fault.
func (g *oracle) checkOrphan(s *node, l *leaseModel) {
	parent := g.parentOf(l)
	steps := time.Duration(ids / g.w.app.step)
	if since := max(parent.ended, g.disturbed, s.serving.at); !parent.live && g.w.now > since+recoveryTime+steps*mailEvery {
		g.w.fail("children: epoch %d lives %v after its parent", l.epoch, g.w.now-parent.ended)
	}
}
