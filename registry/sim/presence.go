package sim

import (
	"strconv"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

// In a seed with presence, the first clients are devices, and the next ones are their children
// with a TTL. The spare ids are for the children that the app registers.
const (
	devices       = 6
	childClients  = 3
	deviceService = "devices"
)

var (
	owners = [...]string{"ann", "bob", "cy", "di"}
	rooms  = [...]string{"lobby", "attic"}
)

// protection holds the devices as soon as one of them falls silent.
var protection = expiry.Protection{
	NS: ns, Service: deviceService, Threshold: 0.15, MinPopulation: 2, MaxHold: 4 * time.Second, Window: 5 * time.Second, Rate: 0.3,
}

// app is the backend of an application with presence. It registers, changes and ends children.
type app struct {
	actor
	on        bool
	protected bool // devices may be held
	step      int  // children that one entry ends, holds or releases
	keys      int  // idempotency keys and message ids that it has used

	delivers bool // it sends messages to owners and rooms
	lastSent *registry.Deliver
}

// plan decides whether the seed has presence. Every ninth one does.
func (a *app) plan(w *World) {
	*a = app{actor: actor{w, random(w.seed*0xd6e8feb86659fd93 + 5)}}
	if a.on = w.seed%9 == 4; a.on {
		a.protected, a.step = a.random.p(0.5), 1+a.random.n(3)
		a.delivers = !w.hasLocks() // the oracle of locks counts on exact revisions
		w.queue.push(time.Second, evApp, 0, 0)
	}
}

// configure prepares the replica of a new process.
func (a *app) configure(r *registry.Replica) {
	if a.on {
		r.LimitCascade(a.step)
	}
	if a.protected {
		r.Expiry().Protect([]expiry.Protection{protection})
	}
}

// cast lets half of the devices leave on close, and some fall silent for long enough to be held.
func (a *app) cast(c *client) {
	switch {
	case !a.on || c.index >= devices:
	case c.index%2 == 1:
		c.behaviour = closing
	case a.protected && c.index != 2:
		c.behaviour = flapping
	}
}

// displaces reports whether a client stays idle, so that a seed with presence takes no longer than
// others.
func (a *app) displaces(c *client) bool {
	return a.on && c.index >= devices+childClients && c.behaviour != contending
}

// tie makes the lease of a client a device or a child.
func (a *app) tie(c *client, g *registry.Grant) {
	switch {
	case !a.on:
	case c.index < devices:
		g.Spec = lease.Spec{Service: deviceService, OnClose: lease.OnClose{Leaves: c.behaviour == closing}}
		if c.index > 0 { // the first one is a gateway without an owner
			g.Spec.Owner = owners[c.index%3]
		}
	case c.index < devices+childClients:
		if parent := &a.w.clients[a.random.n(devices)]; parent.epoch != 0 {
			g.Spec = lease.Spec{Service: rooms[0], Parent: lease.Parent{ID: parent.id, Epoch: parent.epoch}}
		}
	}
}

// closeSession is deviate for a device that leaves on close. Half of the time its page was only
// reloaded, and the next heartbeat races with the end of the grace period.
func (c *client) closeSession() {
	r := &c.w.random
	grace := r.between(0, c.ttl/3)
	leave := &registry.LeaveIdle{Leave: registry.Leave{NS: ns, ID: c.id, Epoch: c.epoch}, Seq: c.seq}
	c.w.sendRequest(c, &request{client: -1, command: leave}, grace)
	if c.away = true; r.p(0.5) {
		c.startTimer(r.between(0, grace+grace/4))
		return
	}
	c.forgetLease()
	c.startTimer(r.between(0, 2*c.ttl))
}

func (a *app) handleTimer() {
	r := &a.random
	a.w.queue.push(a.w.now+r.between(0, 1500*time.Millisecond), evApp, 0, 0)
	n := a.pickRunning()
	if n == nil {
		return
	}
	if n.replica.Index() == a.w.oracle.newest && r.p(0.3) {
		a.w.oracle.owners.checkReads(n)
	}
	if a.delivers {
		if a.readDeliveries(n); r.p(0.4) {
			a.sendDelivery()
		}
	}
	if r.p(0.6) {
		a.registerChildren(n)
	} else if l, alive := n.replica.Leases().Get(ns, a.spareID()); alive {
		a.changeChild(&l)
	}
}

func (a *app) spareID() string { return a.w.idOf(leases + a.random.n(ids-leases)) }

// registerChildren registers one child or a batch. Their ids may be in use, also by orphans, and
// the parent may have ended or be a child itself.
func (a *app) registerChildren(n *node) {
	r := &a.random
	among := devices
	if r.p(0.1) {
		among = ids
	}
	parent, alive := n.replica.Leases().Get(ns, a.w.idOf(r.n(among)))
	if !alive {
		return
	}
	if r.p(0.6) {
		a.submit(new(a.drawChild(&parent)))
		return
	}
	batch := &registry.GrantBatch{}
	for range 2 + r.n(7) {
		batch.Grants = append(batch.Grants, a.drawChild(&parent))
	}
	a.submit(batch)
}

// drawChild draws a membership, a flag with a TTL, or a device behind a gateway.
func (a *app) drawChild(parent *lease.Lease) registry.Grant {
	r := &a.random
	g := registry.Grant{NS: ns, ID: a.spareID(), IfAbsent: r.p(0.2)}
	g.Spec = lease.Spec{Service: rooms[r.n(len(rooms))], Parent: lease.Parent{ID: parent.ID, Epoch: parent.Epoch}}
	if r.p(0.25) {
		g.TTL = uint32(drawTTL(r) / time.Millisecond)
	}
	if r.p(0.15) {
		g.Spec.Owner = owners[r.n(len(owners))]
	}
	if r.p(0.3) {
		g.OwnerLimit = uint32(3 + r.n(6))
	}
	if r.p(0.3) {
		a.keys++
		g.Key = "app-" + strconv.Itoa(a.keys)
	}
	return g
}

func (a *app) changeChild(l *lease.Lease) {
	r := &a.random
	leave := registry.Leave{NS: ns, ID: l.ID, Epoch: l.Epoch}
	switch r.n(8) {
	case 0:
		a.submit(&leave)
	case 1:
		a.submit(&registry.Evict{NS: ns, ID: l.ID})
	case 2: // it did not ask to leave on close, but its ticket may have ended
		a.submit(&registry.LeaveIdle{Leave: leave, Seq: l.Seq, Always: r.p(0.5)})
	case 3, 4:
		a.w.oracle.noteBeatSent(l.Epoch, l.Seq+1)
		for range 1 + r.n(2) { // a retry
			a.submit(&registry.RenewNamed{NS: ns, ID: l.ID, Epoch: l.Epoch, Seq: l.Seq + 1})
		}
	default:
		key := r.n(3)
		merge := &lease.MetaMerge{Set: []lease.Pair{{Key: strconv.Itoa(key), Value: strconv.Itoa(r.n(2))}}}
		if r.p(0.3) {
			merge.Remove = []string{strconv.Itoa((key + 1) % 3)}
		}
		a.submit(&registry.Patch{NS: ns, ID: l.ID, Epoch: l.Epoch, Merge: merge})
	}
}

// noteCascade is called after an entry that left a cascade unfinished. Cascades are too short for
// random faults and commands, so some are interrupted, and some lose a child to another parent.
func (a *app) noteCascade() {
	g := &a.w.oracle
	if parent := g.holderOf(a.w.idOf(a.random.n(devices))); parent != nil && a.random.p(0.5) {
		lagging := g.selectLive(g.lags)
		if child := g.leaseOf(lagging[len(lagging)-1]); child.client >= leases {
			spec := lease.Spec{Parent: lease.Parent{ID: parent.id, Epoch: parent.epoch}}
			a.submit(&registry.Grant{NS: ns, ID: child.id, Spec: spec})
		}
	}
	if a.w.now < Duration-calm-time.Second && a.random.p(0.05) {
		a.w.queue.push(a.w.now, evInterrupt, 0, 0)
	}
}

// interrupt lets the leader save its image, and kills it.
func (a *app) interrupt() {
	w := a.w
	if n := w.findLeader(); n != nil && !n.isPaused() {
		w.report.Interrupted++
		n.saveImage()
		d := a.random.between(0, time.Second)
		w.oracle.noteFault(w.now + d)
		w.crash(n, d)
	}
}
