package expiry

import (
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// The replica tells the Tracker of each entry that it applies. BeginEntry comes first, and the
// other methods of this file after the commands.

// BeginEntry sets the time of the grants and renewals that follow. isNew is false in a replay.
func (t *Tracker) BeginEntry(mono time.Duration, isNew bool) {
	t.present = t.Read(mono)
	if isNew {
		t.lastEntry = t.present
		t.applied = t.clock.read(mono)
	}
}

// NoteServe is called for every Serve that took effect. This node begins to serve if the
// Serve is its own and of the term in which it leads.
func (t *Tracker) NoteServe(term uint64, proposer string) {
	r := &t.role
	if proposer != t.node || term != r.led || term == 0 {
		return
	}
	if r.serving && r.term == term {
		return
	}

	r.term = term
	r.serving = true
	r.since = t.present
	t.storm.interrupt(t.present)
}

// NoteExpired counts a lease that has expired towards the Protection of its scope. It must not have
// been a contender.
func (t *Tracker) NoteExpired(l *lease.Lease) {
	if !l.IsProtectable() {
		return
	}
	if s := t.protector.scopeOf(serviceName{l.NS, l.Spec.Service}); s != nil {
		s.expired.add(t.core.ClusterMS)
	}
}

// NoteApplied notes that a part of a Decision was applied, with or without an effect.
func (t *Tracker) NoteApplied(part []Expiration) {
	if len(part) > 0 && part[len(part)-1].Epoch == t.protector.awaited {
		t.protector.awaited = 0
	}
}

// NoteHoldBegun notes that a hold has begun.
func (t *Tracker) NoteHoldBegun() { t.takeovers.holdAt = t.present }

// RequestsTimeOut reports whether commits are so slow that requests time out. Then call NoteRetry.
func (t *Tracker) RequestsTimeOut() bool { return t.commits.delay() >= timeoutDelayMS }

// NoteRetry postpones the expiry of a lease whose renewal was repeated. A holder that gets no
// acknowledgement retries the same seq, which renews nothing, but the holder is not silent and
// the fault is the cluster's. Its next retry waits on a follower and again on the leader, so the
// lease gets the delay twice.
func (t *Tracker) NoteRetry(epoch uint64) {
	slot, alive := t.leases.FindEpoch(epoch)
	if !alive {
		return
	}
	if l := t.leases.At(slot); !l.FollowsParent() {
		t.scheduleCheck(slot, t.present+LeaseTime(l.TTL)+2*t.commits.delay())
	}
}
