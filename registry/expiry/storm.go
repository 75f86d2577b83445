package expiry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/lease"
)

// A reconnect storm begins when a node goes away. Its clients connect again at once, and wait in a queue
// that the leader cannot see: for handshakes on a node, or in a proxy. The leader sees only that devices
// return late. While they do, it assumes that the silent devices are further back in that queue.

const (
	// minStormOwners is how many owners must return late to be a storm. One person's tabs share a bad link.
	minStormOwners = 3
	// maxStormSilenceMS is the longest silence under one leader that a storm can explain.
	maxStormSilenceMS = 120_000
)

// storm tracks the devices that return after an interruption: a change of leader, or the loss of a follower.
type storm struct {
	interrupted LeaseTime // when the last interruption was; longAgo on a node that does not serve
	lateOwners  []string  // the owners that have returned late since then, at most minStormOwners
	until       LeaseTime // devices that have not returned wait until then
}

func newStorm() storm { return storm{interrupted: longAgo, until: longAgo} }

// interrupt restarts the count of late owners. A storm in progress keeps its time.
func (s *storm) interrupt(now LeaseTime) {
	s.interrupted = now
	s.lateOwners = nil
}

// noteLate counts a late return. If there is a storm, its next device may take until next.
func (s *storm) noteLate(owner string, next LeaseTime) {
	if len(s.lateOwners) < minStormOwners && !slices.Contains(s.lateOwners, owner) {
		s.lateOwners = append(s.lateOwners, owner)
	}
	if len(s.lateOwners) == minStormOwners {
		s.until = max(s.until, next)
	}
}

// noteReturn looks at a renewal before it changes its lease, and counts it if a device has returned late.
func (t *Tracker) noteReturn(slot uint32) {
	if t.present > t.storm.interrupted+maxStormSilenceMS {
		return // the usual case, which must be cheap
	}

	l := t.leases.At(slot)
	if !t.isAwaitedDevice(slot, l) {
		return
	}

	silence := t.present - t.silentSince(slot)
	if silence > lateAfter(l) && silence <= maxStormSilenceMS {
		// The longer a queue lasts, the longer it can seem to stand still: clients back off,
		// and the handshakes that they have given up take turns too.
		wait := max(LeaseTime(l.TTL), silence)
		t.storm.noteLate(l.Relations().Owner, t.present+wait)
	}
}

// waitForStorm returns when a lease may expire. due is when it would expire without a storm.
func (t *Tracker) waitForStorm(slot uint32, due LeaseTime) LeaseTime {
	if t.storm.until <= due {
		return due
	}

	l := t.leases.At(slot)
	isProtected := t.protector.protects(slot) // then it must fall due, to count towards its scope's threshold
	waits := t.isAwaitedDevice(slot, l) && !isProtected && !t.needsPromptExpiry(l)
	if !waits {
		return due
	}

	limit := t.silentSince(slot) + maxStormSilenceMS
	return max(due, min(t.storm.until, limit))
}

// isAwaitedDevice reports whether a lease is a device that has not been renewed since the last interruption.
func (t *Tracker) isAwaitedDevice(slot uint32, l *lease.Live) bool {
	if t.lastRenewal(slot) > t.storm.interrupted || l.IsContender() || l.FollowsParent() {
		return false
	}
	relations := l.Relations()
	return relations.IsDevice()
}

// silentSince returns when this leader began to wait for the next renewal of a lease.
func (t *Tracker) silentSince(slot uint32) LeaseTime {
	return max(t.lastRenewal(slot), t.role.since)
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
func (t *Tracker) needsPromptExpiry(device *lease.Live) bool {
	found := t.isDeclaredOrServes(device)
	t.leases.VisitChildren(device.Epoch, func(slot uint32) bool {
		found = found || t.isDeclaredOrServes(t.leases.At(slot))
		return !found
	})
	return found
}

// isDeclaredOrServes reports whether a lease has a declared id, or is an address of a service.
func (t *Tracker) isDeclaredOrServes(l *lease.Live) bool {
	group := t.leases.Group(l.Group)
	serves := group.Service != "" && l.Packed.Details().HasAddress()
	return serves || t.declarations.IsDeclared(group.NS(), l.ID())
}
