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

func (ts *takeovers) add(epoch uint64, note takeover) {
	if len(ts.epochs) < maxTakeovers {
		ts.epochs = append(ts.epochs, epoch)
	} else {
		delete(ts.byEpoch, ts.epochs[ts.oldest])
		ts.epochs[ts.oldest] = epoch
		ts.oldest = (ts.oldest + 1) % maxTakeovers
	}
	ts.byEpoch[epoch] = note
}

// NoteTakeover is called before a grant replaces the lease in slot. holderLives says that its
// holder is known to be alive.
func (t *Tracker) NoteTakeover(slot uint32, holderLives bool) {
	l := t.leases.At(slot)
	if l.IsPinged() || l.Relations().Owner != "" { // people and devices register again whenever they reconnect
		return
	}

	note := takeover{at: t.present, fate: FateUnknown}
	switch {
	case holderLives:
		note.fate = FateAlive
	case sendsHeartbeats(l) && !t.protector.isHolding(t.protector.serviceOf(slot)):
		note.fate = FatePending
		note.renewedAt = t.lastRenewal(slot)
	}
	t.takeovers.add(l.Epoch, note)
}

func sendsHeartbeats(l *lease.Live) bool { return l.Seq > 0 && !l.FollowsParent() }

// NoteRefusal is called when a request is refused because its epoch has ended.
func (t *Tracker) NoteRefusal(epoch uint64) {
	if note, known := t.takeovers.byEpoch[epoch]; known {
		note.fate = FateAlive
		t.takeovers.byEpoch[epoch] = note
	}
}

// FateOf returns the fate of the holder of an epoch that was taken over. Only the serving leader finds that a holder
// was killed.
func (t *Tracker) FateOf(epoch uint64, mono time.Duration) Fate {
	note := t.takeovers.byEpoch[epoch]
	if note.fate != FatePending {
		return note.fate
	}

	ended, isKept := t.ends.EndRecordOf(epoch) // without it, a refusal goes unnoticed
	if !isKept || !t.wasReachableSince(note.renewedAt) || t.takeovers.holdAt >= note.renewedAt {
		return FateUnknown
	}

	ttl := LeaseTime(ended.TTL)
	due := max(note.at+ttl+margin(ended.TTL), t.pauses.graceFrom+ttl/2) + t.commits.delay()
	if !t.mayDecide(mono) || t.Read(mono) < due {
		return FatePending
	}
	return FateKilled
}

// wasReachableSince reports whether this node has served as the leader since a renewal, without a long pause. Otherwise
// the holder may have stopped cleanly while no leader could receive its leave.
func (t *Tracker) wasReachableSince(renewedAt LeaseTime) bool {
	// A lease that was loaded counts as renewed up to TickCap later.
	servedAt := t.role.since + LeaseTime(TickCap/time.Millisecond)
	if !t.role.serving || renewedAt <= servedAt {
		return false
	}
	return t.pauses.stalledSince(renewedAt) <= clearlyMS
}
