package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// Fate is what has become of the holder of a lease that was taken over.
type Fate uint8

// The fates.
const (
	// FateUnknown says that the holder's silence proves nothing, or that this replica has no note of the takeover.
	FateUnknown Fate = iota
	// FatePending says that the holder may still be heard from.
	FatePending
	// FateAlive says that the holder has outlived its lease: it made the takeover itself, or was refused afterwards.
	FateAlive
	// FateKilled says that the holder was sending heartbeats, and has been silent for a TTL since the takeover.
	FateKilled
)

// maxTakeovers limits the takeovers that a replica remembers.
const maxTakeovers = 100_000

// takeovers follows the former holders of ids. Every refusal of a heartbeat or a write is an entry of the log, so each
// replica learns of it, whichever node and transport have carried the request.
//
// Like the deadlines, these notes belong to one replica. They are not stored, and no command depends on them.
type takeovers struct {
	byEpoch map[uint64]takeover // by the epoch that has ended
	epochs  []uint64            // a ring of the keys
	oldest  int                 // in the ring, once it is full

	holdAt LeaseTime // when the latest hold of protection began
}

type takeover struct {
	at        LeaseTime
	renewedAt LeaseTime // of the old lease
	fate      Fate      // never FateKilled, which only time shows
}

func newTakeovers() takeovers { return takeovers{byEpoch: map[uint64]takeover{}, holdAt: longAgo} }

func (ts *takeovers) add(epoch uint64, t takeover) {
	if len(ts.epochs) < maxTakeovers {
		ts.epochs = append(ts.epochs, epoch)
	} else {
		delete(ts.byEpoch, ts.epochs[ts.oldest])
		ts.epochs[ts.oldest] = epoch
		ts.oldest = (ts.oldest + 1) % maxTakeovers
	}
	ts.byEpoch[epoch] = t
}

// NoteTakeover is called before a grant replaces the lease in slot. holderLives says that its
// holder is known to be alive.
func (d *Tracker) NoteTakeover(slot uint32, holderLives bool) {
	l := d.leases.At(slot)
	if l.IsPinged() || l.Relations().Owner != "" { // people and devices register again whenever they reconnect
		return
	}

	t := takeover{at: d.present, fate: FateUnknown}
	switch {
	case holderLives:
		t.fate = FateAlive
	case sendsHeartbeats(l) && !d.protector.isHolding(d.protector.serviceOf(slot)):
		t.fate = FatePending
		t.renewedAt = d.lastRenewal(slot)
	}
	d.takeovers.add(l.Epoch, t)
}

func sendsHeartbeats(l *lease.Live) bool { return l.Seq > 0 && !l.FollowsParent() }

// NoteRefusal is called when a request is refused because its epoch has ended.
func (d *Tracker) NoteRefusal(epoch uint64) {
	if t, known := d.takeovers.byEpoch[epoch]; known {
		t.fate = FateAlive
		d.takeovers.byEpoch[epoch] = t
	}
}

// isHolding reports whether protection holds the overdue leases of a service.
func (g *protector) isHolding(name serviceName) bool {
	h := g.leases.HoldOf(name.ns, name.service)
	return h != nil && !h.HasEnded(g.core.ClusterMS)
}

// FateOf returns the fate of the holder of an epoch that was taken over. Only the serving leader finds that a holder
// was killed.
func (d *Tracker) FateOf(epoch uint64, mono time.Duration) Fate {
	t := d.takeovers.byEpoch[epoch]
	if t.fate != FatePending {
		return t.fate
	}

	ended, isKept := d.ends.EndRecordOf(epoch) // without it, a refusal goes unnoticed
	if !isKept || !d.wasReachableSince(t.renewedAt) || d.takeovers.holdAt >= t.renewedAt {
		return FateUnknown
	}

	ttl := LeaseTime(ended.TTL)
	due := max(t.at+ttl+margin(ended.TTL), d.pauses.graceFrom+ttl/2) + d.commits.delay()
	if !d.mayDecide(mono) || d.Read(mono) < due {
		return FatePending
	}
	return FateKilled
}

// wasReachableSince reports whether this node has served as the leader since a renewal, without a long pause. Otherwise
// the holder may have stopped cleanly while nobody could take its leave.
func (d *Tracker) wasReachableSince(renewedAt LeaseTime) bool {
	// A lease that was loaded counts as renewed up to TickCap later.
	servedAt := d.role.since + LeaseTime(TickCap/time.Millisecond)
	if !d.role.serving || renewedAt <= servedAt {
		return false
	}
	return d.pauses.stalledSince(renewedAt) <= clearlyMS
}
