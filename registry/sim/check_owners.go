package sim

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

// ownerOracle knows who is online, and when the others were last seen.
type ownerOracle struct {
	w        *World
	devices  [ids]string      // by id: the owner whose device it is after the last event
	lastSeen map[string]int64 // by owner
}

// DeviceOwner returns the owner whom a lease keeps online, or "".
func (g *oracle) deviceOwner(l *leaseModel) string {
	if parent := g.parentOf(l); parent != nil && parent.spec.Owner == l.spec.Owner {
		return ""
	}
	return l.spec.Owner
}

func (o *ownerOracle) isOnline(owner string) bool {
	return owner != "" && slices.Contains(o.devices[:], owner)
}

// followEvent checks what an event says about owners.
func (o *ownerOracle) followEvent(ev *history.Event) {
	g := &o.w.oracle
	device := &o.devices[o.w.clientIndex(ev.ID)]
	gone, came := *device, ""
	if ev.Lease != nil {
		l := g.leaseOf(ev.Epoch)
		came = g.deviceOwner(l)
		if got := &ev.Lease.Spec; got.Owner != l.spec.Owner || got.Parent != l.spec.Parent || got.OnClose != l.spec.OnClose {
			o.w.fail("owners: epoch %d has the spec %+v, want %+v", l.epoch, *got, l.spec)
		}
	}
	first := came != "" && !o.isOnline(came)
	*device = came
	last, seen := gone != "" && !o.isOnline(gone), int64(0)
	if gone != "" && ev.EndRecord != nil {
		if wall := o.noteSeen(g.leaseOf(ev.EndRecord.Epoch)); last {
			o.w.report.Offline++
			seen = wall
		}
	}
	if ev.OwnerFirst != first || ev.OwnerLast != last || ev.LastSeen != seen {
		o.w.fail("owners: event %d of %s says first %v, last %v, seen %d, want %v, %v, %d",
			ev.Revision, ev.ID, ev.OwnerFirst, ev.OwnerLast, ev.LastSeen, first, last, seen)
	}
}

// noteSeen returns when the owner of a device that has ended was last heard from.
func (o *ownerOracle) noteSeen(l *leaseModel) int64 {
	g := &o.w.oracle
	heard := g.wall
	if l.cause == lease.CauseExpired {
		if heard = l.heard; l.follows() {
			heard = max(heard, g.parentOf(l).heard)
		}
	}
	owner := l.spec.Owner
	if seen := o.lastSeen[owner]; seen > g.wall || seen < heard { // a time in the future is from a wrong clock
		o.lastSeen[owner] = heard
	}
	return o.lastSeen[owner]
}

// followForget checks that only an offline owner is forgotten, and reports whether this one was.
func (o *ownerOracle) followForget(c *registry.ForgetOwner, res *registry.Result) bool {
	if o.w.oracle.rules < core.ForgetRules || res.Code == core.Busy {
		return false
	}

	online := o.isOnline(c.Owner)
	if online != (res.Code == core.Taken) {
		o.w.fail("owners: forgetting %s has code %d, but online is %v", c.Owner, res.Code, online)
	}
	if !online {
		delete(o.lastSeen, c.Owner)
	}
	return !online
}

// checkReads checks the indexes of a node that has applied all entries. The digest does not cover
// them, and a restart builds them again.
func (o *ownerOracle) checkReads(n *node) {
	g := &o.w.oracle
	online := 0
	for _, owner := range owners {
		want := presence.Presence{LastSeen: o.lastSeen[owner]}
		if o.isOnline(owner) {
			want = presence.Presence{Online: true}
			online++
		}
		if got := n.replica.Presence().Of(ns, owner); got != want {
			o.w.fail("owners: %s says that %s is %+v, want %+v", n.name, owner, got, want)
		}
		o.checkList(n, "devices of "+owner, n.replica.Presence().Devices(ns, owner), func(l *leaseModel) bool { return g.deviceOwner(l) == owner })
		page := n.replica.Query().List(query.Query{NS: ns, Owner: owner, Limit: ids})
		o.checkList(n, "leases of "+owner, page.Leases, func(l *leaseModel) bool { return l.spec.Owner == owner })
	}
	o.checkCount(n, "", presence.Count{Leases: g.live, Owners: online})
	for _, room := range rooms {
		members, people := g.selectLive(func(l *leaseModel) bool { return l.spec.Service == room }), map[string]bool{}
		for _, epoch := range members {
			people[g.leaseOf(epoch).spec.Owner] = true
		}
		delete(people, "")
		o.checkCount(n, room, presence.Count{Leases: len(members), Owners: len(people)})
	}
	for _, epoch := range g.selectLive(func(l *leaseModel) bool { return l.client < devices }) {
		o.checkList(n, "children", slices.Collect(n.replica.Leases().Children(epoch)), func(l *leaseModel) bool { return l.spec.Parent.Epoch == epoch })
	}
}

func (o *ownerOracle) checkList(n *node, name string, list []lease.Lease, match func(*leaseModel) bool) {
	var got []uint64
	for i := range list {
		got = append(got, list[i].Epoch)
	}
	slices.Sort(got)
	if want := o.w.oracle.selectLive(match); !slices.Equal(got, want) {
		o.w.fail("owners: %s lists the epochs %v as the %s, want %v", n.name, got, name, want)
	}
}

func (o *ownerOracle) checkCount(n *node, service string, want presence.Count) {
	if got := n.replica.Presence().Count(ns, service); got != want {
		o.w.fail("owners: %s counts %+v in service %q, want %+v", n.name, got, service, want)
	}
}
