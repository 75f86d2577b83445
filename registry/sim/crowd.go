package sim

import (
	"strconv"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// crowdSize is how many of the first clients belong to the crowd. The others are instances and contenders.
const crowdSize = 12

// crowd makes devices of some clients. When a node crashes they all connect again, and get in one by one.
type crowd struct {
	actor
	on  bool
	ttl time.Duration // of all its devices
	gap time.Duration // between two devices that get in
}

// plan decides whether the seed has a crowd. Every ninth one does, and none that has presence.
func (c *crowd) plan(w *World) {
	*c = crowd{actor: actor{w, random(w.seed*0xa0761d6478bd642f + 7)}, on: w.seed%9 == 7}
	c.ttl = c.random.between(2*time.Second, 4*time.Second).Truncate(time.Millisecond)
	c.gap = c.random.between(c.ttl/20, c.ttl/4)
}

func (c *crowd) has(member *client) bool { return c.on && member.index < crowdSize }

// cast lets most devices renew steadily, and the others fall silent now and then.
func (c *crowd) cast(member *client) {
	if !c.has(member) {
		return
	}

	member.id, member.namesake = member.name, member.index
	member.ttl = c.ttl
	member.behaviour = steady
	if member.index%4 == 3 {
		member.behaviour = silent
	}
}

// tie gives the lease of a member an owner. The first two share one, and the last serves an address.
func (c *crowd) tie(member *client, g *registry.Grant) {
	if !c.has(member) {
		return
	}

	g.Spec = lease.Spec{Owner: "person-" + strconv.Itoa(max(1, member.index))}
	if member.index == crowdSize-1 {
		g.Spec.Service, g.Spec.Address = "web", "10.0.0.1"
	}
}

// queueUp is called when a node crashes for some time. The queue moves at once, or when that node is back.
func (c *crowd) queueUp(down time.Duration) {
	if !c.on {
		return
	}

	next := c.w.now
	if c.random.p(0.5) {
		next += down
	}
	for i := range crowdSize {
		next += c.gap
		c.w.clients[i].admitted = next
	}
}

// hasOwners reports whether the seed has leases with an owner.
func (w *World) hasOwners() bool { return w.app.on || w.crowd.on }
