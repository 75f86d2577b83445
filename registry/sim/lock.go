package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// In half of the seeds, the clients from firstContender on contend for lockNames.
const firstContender = leases - 7

var lockNames = [...]string{"a", "b"}

func (w *World) hasLocks() bool { return w.seed%4 >= 2 }

// turn is one lease of a contender, as the client sees it. The client is the worst that
// promise 13 allows: it has the slowest clock, believes stale replicas, and keeps working
// until its deadline even if it is told that its lease has ended.
type turn struct {
	lock  string
	epoch uint64
	limit uint32
	held  bool          // a node has said that it holds the lock
	until time.Duration // its deadline, in true time
}

// contend wraps a grant in a request for the client's lock.
func (c *client) contend(g *registry.Grant) registry.Command {
	r := &c.w.random
	limit := [...]uint32{1, 1, 2, 2, 3}[r.n(5)]
	return &registry.Contend{Grant: *g, Limit: limit, Try: r.p(0.1)}
}

// extendTurn moves the deadline after an acknowledged grant or renewal. A duplicate
// extends nothing, so it counts from the first attempt.
func (c *client) extendTurn(code core.Code) {
	if request, ok := c.command.(*registry.Contend); ok {
		c.turn, c.plan = &turn{lock: lock.Name(c.id), epoch: c.epoch, limit: request.Limit}, 0
	}
	if c.turn == nil {
		return
	}
	sent := c.lastSent
	if code == core.Duplicate {
		sent = c.firstSent
	}
	c.turn.until = sent + onSlowestClock(c.ttl)
	c.pollTurn()
}

// pollTurn asks the client's node whether it holds the lock, and works if it does.
func (c *client) pollTurn() {
	t, n := c.turn, c.w.nodes[c.endpoint]
	if !t.held && n.up && !n.isPaused() && !c.w.links.clients[c.index][n.id] {
		t.held = n.replica.Turn(ns, c.id, t.epoch).Code == core.OK
	}
	if t.held && t.until > c.w.now {
		c.w.oracle.checkWork(t)
	}
}

// wakeContenders ends the long polls at this node whose ids an entry has named.
func (n *node) wakeContenders(changed []core.Identity) {
	for _, who := range changed {
		if lock.Name(who.ID) == "" {
			continue // a lock, not a contender
		}
		if c := &n.w.clients[n.w.clientIndex(who.ID)]; c.turn != nil && c.endpoint == n.id {
			c.pollTurn()
		}
	}
}

// endTurn is deviate for a contender. A holder soon ends its turn, a waiter seldom.
func (c *client) endTurn() bool {
	r := &c.w.random
	if c.plan = 0; !c.turn.held && r.p(0.9) {
		return false
	}
	switch r.n(10) {
	case 0, 1, 2, 3:
		c.turn.until, c.turn = 0, nil
		c.sendCommand(c.newLeave())
		return true
	case 4: // it stops renewing, and works until its deadline
		c.forgetLease()
		c.startTimer(r.between(0, 2*c.ttl))
		return true
	case 5:
		c.w.sendRequest(c, &request{client: -1, command: &registry.Evict{NS: ns, ID: c.id}}, r.between(0, c.ttl/3))
	case 6:
		takeover := &registry.Grant{NS: ns, ID: c.id, TTL: uint32(ttlMin / time.Millisecond)}
		c.w.sendRequest(c, &request{client: -1, command: takeover}, r.between(0, c.ttl/3))
	}
	return false
}

// checkWork is called whenever a contender starts to work or extends its deadline. It checks
// in true time that no more work at once than the limit of any of them.
func (g *oracle) checkWork(t *turn) {
	g.working = slices.DeleteFunc(g.working, func(o *turn) bool { return o.until <= g.w.now })
	if !slices.Contains(g.working, t) {
		g.w.report.Turns++
		g.logf("epoch %d works under lock %s, limit %d", t.epoch, t.lock, t.limit)
		g.working = append(g.working, t)
	}
	count, strictest := uint32(0), t
	for _, o := range g.working {
		if o.lock == t.lock {
			if count++; o.limit < strictest.limit {
				strictest = o
			}
		}
	}
	if count > strictest.limit {
		g.w.fail("promise 13: with epoch %d, %d work under lock %s, but epoch %d has the limit %d", t.epoch, count, t.lock, strictest.epoch, strictest.limit)
	}
}

// stopWork ends the work of an epoch. A contender does that before it sends a Leave.
func (g *oracle) stopWork(epoch uint64) {
	g.working = slices.DeleteFunc(g.working, func(t *turn) bool { return t.epoch == epoch })
}

// followLocks checks the locks after an entry that changed one. The oracle does not predict
// blocked slots: checkWork finds one that ends early, and checkBlockedSlots one that ends late.
func (g *oracle) followLocks(n *node) {
	before := g.blocked
	g.blocked, g.maybeBlocked = nil, 0
	for _, name := range lockNames {
		status := n.replica.Locks().Status(ns, name, leases)
		g.checkQueue(&status)
		for _, b := range status.Blocked {
			g.blocked = append(g.blocked, b.Epoch)
			if l := g.leaseOf(b.Epoch); l.blocked == 0 {
				g.w.report.Blocked++
				l.blocked = g.w.now
			}
		}
	}
	for _, epoch := range before {
		if !slices.Contains(g.blocked, epoch) {
			g.revision++ // a freed slot takes a revision, and makes no event
		}
	}
}

// checkQueue checks that the holders of a lock are its live contenders with the lowest epochs,
// and that the first waiter does not fit beside them.
func (g *oracle) checkQueue(status *lock.Status) {
	var want []*leaseModel
	for _, holder := range g.holders {
		if holder != 0 && g.leases[holder-1].limit > 0 && lock.Name(g.leases[holder-1].id) == status.Name {
			want = append(want, &g.leases[holder-1])
		}
	}
	slices.SortFunc(want, func(a, b *leaseModel) int { return cmp.Compare(a.epoch, b.epoch) })
	if !slices.EqualFunc(slices.Concat(status.Holders, status.Waiters), want, func(a lease.Lease, b *leaseModel) bool { return a.Epoch == b.epoch }) {
		g.w.fail("promise 13: the queue of lock %s is not its %d contenders in the order of their epochs: %+v", status.Name, len(want), *status)
		return
	}
	if status.Waiting == 0 {
		return
	}
	slots := want[:len(status.Holders)+1]
	for _, b := range status.Blocked {
		slots = append(slots, g.leaseOf(b.Epoch))
	}
	if !slices.ContainsFunc(slots, func(l *leaseModel) bool { return len(slots) > int(l.limit) }) {
		g.w.fail("promise 13: epoch %d waits for lock %s, which has a free slot", status.Waiters[0].Epoch, status.Name)
	}
}

// checkBlockedSlots checks that no slot stays blocked for much more than its TTL while s serves
// without a fault. With checkQueue and promise 4, this means that no lock stays stuck.
func (g *oracle) checkBlockedSlots(s *node) {
	for _, epoch := range g.blocked {
		l := g.leaseOf(epoch)
		if since := max(l.blocked, g.disturbed, s.serving.at); g.w.now > since+onSlowestClock(l.ttl)+recoveryTime {
			g.w.fail("promise 13: the slot of epoch %d, TTL %v, is still blocked after %v without faults", epoch, l.ttl, g.w.now-since)
		}
	}
}
