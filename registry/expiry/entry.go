package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// The replica tells the Tracker of each entry that it applies. BeginEntry comes first, and the
// other methods of this file after the commands.

// BeginEntry sets the time of the grants and renewals that follow. isNew is false in a replay.
func (d *Tracker) BeginEntry(mono time.Duration, isNew bool) {
	d.present = d.Read(mono)
	if isNew {
		d.lastEntry = d.present
		d.applied = d.clock.read(mono)
	}
}

// NoteServe is called for every Serve that took effect. This node begins to judge if the
// Serve is its own and of the term in which it leads.
func (d *Tracker) NoteServe(term uint64, proposer string) {
	o := &d.role
	if proposer != d.node || term != o.led || term == 0 || o.serving && o.term == term {
		return
	}
	o.term, o.serving, o.since = term, true, d.present
	d.storm.interrupt(d.present)
}

// NoteExpired counts a lease that has expired towards the Protection of its scope. It must not have been a contender.
func (d *Tracker) NoteExpired(l *lease.Lease) {
	if !l.IsProtectable() {
		return
	}
	if s := d.protector.scopeOf(serviceName{l.NS, l.Spec.Service}); s != nil {
		s.expired.add(d.core.ClusterMS)
	}
}

// NoteApplied notes that a part of a Decision was applied, with or without an effect.
func (d *Tracker) NoteApplied(part []Expiration) {
	if len(part) > 0 && part[len(part)-1].Epoch == d.protector.awaited {
		d.protector.awaited = 0
	}
}

// NoteHoldBegun notes that a hold has begun.
func (d *Tracker) NoteHoldBegun() { d.takeovers.holdAt = d.present }

// RequestsTimeOut reports whether commits are so slow that requests time out. Then call NoteRetry.
func (d *Tracker) RequestsTimeOut() bool { return d.commits.delay() >= timeoutDelayMS }

// NoteRetry postpones the expiry of a lease whose renewal was repeated. A holder that gets no
// acknowledgement retries the same seq, which renews nothing, but the holder is not silent and
// the fault is the cluster's. Its next retry waits on a follower and again on the leader, so the
// lease gets the delay twice.
func (d *Tracker) NoteRetry(epoch uint64) {
	slot, alive := d.leases.FindEpoch(epoch)
	if !alive {
		return
	}
	if l := d.leases.At(slot); !l.FollowsParent() {
		d.scheduleCheck(slot, d.present+LeaseTime(l.TTL)+2*d.commits.delay())
	}
}

// Loaded gives every loaded lease that is not pinged a fresh TTL.
func (d *Tracker) Loaded() {
	d.leases.Each(func(slot uint32, l *lease.Live) { d.startLoaded(slot, l.TTL) })
	d.applied = d.clock.now
	d.lastEntry = d.now()
}
