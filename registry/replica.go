package registry

import (
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/query"
)

// Replica is one node's copy of the state, together with the node's own deadlines. It has no
// lock, so its owner has to synchronize calls. Every `mono` is a reading of the monotonic clock: the
// time since the process started.
type Replica struct {
	*State
	*expiry.ClusterClock
	expiry  *expiry.Tracker
	query   *query.Reader
	version Version
}

// NewReplica returns an empty replica for the node of that id.
func NewReplica(node string) *Replica {
	s := newState()
	tracker := expiry.NewTracker(node, expiry.Sources{
		Core:         &s.core,
		Leases:       s.Leases(),
		Ends:         s.History(),
		Contenders:   s.Locks(),
		Declarations: s.Tables(),
	})
	s.timer = tracker

	return &Replica{
		State:        s,
		ClusterClock: &tracker.ClusterClock,
		expiry:       tracker,
		query:        query.NewReader(&s.core, s.Leases(), s.History(), s.Presence(), tracker),
		version:      Version{replica: new(byte)},
	}
}

// Expiry returns this node's tracker of deadlines. It is not part of the replicated state.
func (r *Replica) Expiry() *expiry.Tracker { return r.expiry }

// Query returns the reader of the lists and searches that span several topics.
func (r *Replica) Query() *query.Reader { return r.query }

// Apply applies one committed entry. Entries at or below the index with which
// the state was loaded change nothing but renewals (see State.Load).
func (r *Replica) Apply(at Position, e *Entry, mono time.Duration) Outcome {
	isNew := at.Index > r.core.Index
	r.version.applied++
	r.expiry.BeginEntry(mono, isNew)

	out := r.apply(at, e)
	if isNew {
		r.informTracker(e, &out)
	}
	return out
}

// ApplyUnheard is Apply for an entry whose results nobody waits for, which is the usual case
// on a follower. It saves work by leaving Result.Beats empty.
func (r *Replica) ApplyUnheard(at Position, e *Entry, mono time.Duration) Outcome {
	r.entry.unheard = true
	defer func() { r.entry.unheard = false }()
	return r.Apply(at, e, mono)
}

// Loaded ends a load, see State.Loaded. Every lease that is not pinged then has a fresh TTL.
func (r *Replica) Loaded() error {
	if err := r.State.Loaded(); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	r.expiry.Loaded()
	return nil
}

// RoutineTTL returns the TTL of a lease if its renewal with that seq may wait, else 0. A renewal may wait
// if its seq is new, more than half of the TTL is left, and the lease does not contend for a lock.
func (r *Replica) RoutineTTL(epoch, seq uint64, mono time.Duration) time.Duration {
	slot, ok := r.leases.FindEpoch(epoch)
	if !ok {
		return 0
	}

	l := r.leases.At(slot)
	if seq <= l.Seq || l.IsContender() || r.expiry.Remaining(slot, mono) <= int64(l.TTL/2) {
		return 0
	}

	// A deadline counts from when this replica loaded the lease or applied its renewal, which may be much later.
	silence := r.WallNow(mono) - max(l.Renewed, l.Granted)
	if silence < 0 || silence >= int64(l.TTL/2) {
		return 0
	}
	return time.Duration(l.TTL) * time.Millisecond
}

// NeedsEntry reports whether the leader should commit an entry even without commands: a message,
// tombstone, dead letter or blocked slot is overdue, the history exceeds its limits, or the state is Cascading.
func (r *Replica) NeedsEntry(mono time.Duration) bool {
	now := r.ClusterNow(mono)
	if r.locks.Overdue(now) || r.Cascading() || r.hasExcessHistory() {
		return true
	}
	return slices.ContainsFunc(r.topics, func(t core.Topic) bool { return t.Overdue(now) })
}

// Version identifies the content of a replica at a moment. Every entry that the replica
// applies makes a new version, also in a replay. Versions are valid in this process only,
// and do not keep the replica in memory. No replica has the zero Version.
type Version struct {
	replica *byte // a different address for each replica
	applied uint64
}

// Version returns the current version. It does not change as time passes.
func (r *Replica) Version() Version { return r.version }

// Reaches reports whether v belongs to the same replica as other, and is not older.
func (v Version) Reaches(other Version) bool {
	return v.replica != nil && v.replica == other.replica && v.applied >= other.applied
}
