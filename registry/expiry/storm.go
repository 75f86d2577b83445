package expiry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
)

// When a node goes away, its clients connect again at once, and stand in a queue that the leader
// cannot see: for handshakes on a node, or in a proxy. The leader sees only that devices return late.
// While they do, it takes the devices that it has not heard from to be further back in that queue.

const (
	// minStormOwners is how many owners must return late to be a crowd. One person's tabs share a bad link.
	minStormOwners = 3
	// maxStormSilenceMS is the longest silence under one leader that a crowd can explain.
	maxStormSilenceMS = 120_000
)

// storm tracks the devices that return after an interruption: a change of leader, or the loss of a follower.
type storm struct {
	interrupted LeaseTime // when the last interruption was; longAgo on a node that does not serve
	lateOwners  []string  // who has returned late since then, at most minStormOwners
	until       LeaseTime // devices that have not returned wait until then
}

func newStorm() storm { return storm{interrupted: longAgo, until: longAgo} }

// interrupt starts to count late owners anew. A crowd that is still returning keeps its time.
func (c *storm) interrupt(now LeaseTime) {
	c.interrupted = now
	c.lateOwners = nil
}

// noteLate counts a late return. If there is a crowd, its next device may take until next.
func (c *storm) noteLate(owner string, next LeaseTime) {
	if len(c.lateOwners) < minStormOwners && !slices.Contains(c.lateOwners, owner) {
		c.lateOwners = append(c.lateOwners, owner)
	}
	if len(c.lateOwners) == minStormOwners {
		c.until = max(c.until, next)
	}
}

// noteReturn looks at a renewal before it changes its lease, and counts it if a device has returned late.
func (d *Tracker) noteReturn(slot uint32) {
	if d.present > d.storm.interrupted+maxStormSilenceMS {
		return // the usual case, which must be cheap
	}

	l := d.leases.At(slot)
	if !d.isAwaitedDevice(slot, l) {
		return
	}

	silence := d.present - d.silentSince(slot)
	if silence > lateAfter(l) && silence <= maxStormSilenceMS {
		// The longer a queue lasts, the longer it can seem to stand still: clients back off,
		// and the handshakes that they have given up take turns too.
		wait := max(LeaseTime(l.TTL), silence)
		d.storm.noteLate(l.Relations().Owner, d.present+wait)
	}
}

// waitForStorm returns when a lease may expire. due is when it would expire without a crowd.
func (d *Tracker) waitForStorm(slot uint32, due LeaseTime) LeaseTime {
	if d.storm.until <= due {
		return due
	}

	l := d.leases.At(slot)
	isProtected := d.protector.protects(slot) // then it must fall due, to count towards its scope's threshold
	waits := d.isAwaitedDevice(slot, l) && !isProtected && !d.needsPromptExpiry(l)
	if !waits {
		return due
	}

	limit := d.silentSince(slot) + maxStormSilenceMS
	return max(due, min(d.storm.until, limit))
}

// isAwaitedDevice reports whether a lease is a device that has not been renewed since the last interruption.
func (d *Tracker) isAwaitedDevice(slot uint32, l *lease.Live) bool {
	if d.lastRenewal(slot) > d.storm.interrupted || l.IsContender() || l.FollowsParent() {
		return false
	}
	ties := l.Relations()
	return ties.IsDevice()
}

// silentSince returns when this leader began to wait for the next renewal of a lease.
func (d *Tracker) silentSince(slot uint32) LeaseTime {
	return max(d.lastRenewal(slot), d.role.since)
}

// lateAfter returns the silence after which a renewal is late: T/6 beyond the holder's usual interval.
// That is T/2 for the clients, which renew every T/3, and more for a sensor that always reports late.
//
// The usual interval is the mean since the grant. Only the wall times of a lease survive a restart,
// and they include outages. A mean beyond T must be due to one, and says nothing about the holder.
func lateAfter(l *lease.Live) LeaseTime {
	ttl := LeaseTime(l.TTL)
	if l.Renewals == 0 {
		return ttl / 2
	}

	usual := LeaseTime(l.Renewed-l.Granted) / LeaseTime(l.Renewals)
	if usual > ttl {
		return ttl / 2
	}
	return max(ttl/2, usual+ttl/6)
}

// needsPromptExpiry reports whether an alert or a load balancer waits for the end of a device, or of one of
// the children that end with it.
func (d *Tracker) needsPromptExpiry(device *lease.Live) bool {
	found := d.isDeclaredOrServes(device)
	d.leases.VisitChildren(device.Epoch, func(slot uint32) bool {
		found = found || d.isDeclaredOrServes(d.leases.At(slot))
		return !found
	})
	return found
}

// isDeclaredOrServes reports whether a lease has a declared id, or is an address of a service.
func (d *Tracker) isDeclaredOrServes(l *lease.Live) bool {
	group := d.leases.Group(l.Group)
	serves := group.Service != "" && l.Packed.Details().HasAddress()
	return serves || d.declarations.IsDeclared(group.NS(), l.ID())
}
