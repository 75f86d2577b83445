package registry

import (
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/policy"
)

// Restoration says how a state that was loaded from a backup continues. All replicas take
// it from the same log entry.
type Restoration struct {
	At        Position         // of the entry that restores it
	Revision  uint64           // the least revision with which the state continues
	Wall      int64            // the least wall time
	ClusterID string           // the cluster whose state it becomes
	Rules     uint32           // the least rules level
	Policy    *policy.Snapshot // of the state that the backup replaces; nil if it replaces none

	Slots []lock.BlockedSlot // the occupied slots of that state, whose holders may still be working
}

// Restart makes a loaded replica the state of a cluster. The replica must not have applied
// anything since the load. The cluster may differ from the one that made the backup, or be the
// same one at a later revision.
//
//   - Every lease stays live under its epoch, except the contenders of locks. The slots that are
//     occupied in either state are blocked.
//   - Pinged leases get a full TTL, like the others, unless the backup is no older than recentBackupMS.
//   - The revision jumps to c.Revision, or by one if that is lower, so that no revision
//     is issued twice. The offsets of all mailboxes jump with it, since they are never
//     greater than the revision.
//   - All events are forgotten, so that older watches are told `compacted`.
//   - No lease expires or is held before the next Serve, since earlier decisions were about
//     the replaced state.
//   - The cluster keeps its tokens, ticket keys, bans and quotas, and nothing that it has revoked comes back.
func (r *Replica) Restart(c Restoration) {
	r.restart(c)
	r.version.applied++
}

func (s *State) restart(c Restoration) {
	isRecent := c.Wall-s.core.Wall <= recentBackupMS

	// Take the position and the identity of the cluster.
	s.core.Index = c.At.Index
	s.core.Term = c.At.Term
	s.core.Revision = max(s.core.Revision+1, c.Revision)
	s.core.Wall = max(s.core.Wall, c.Wall)
	s.clusterID = c.ClusterID
	s.core.Rules = max(s.core.Rules, c.Rules)
	if s.core.Rules >= core.OriginRules {
		s.origin = s.core.Revision
	}
	s.check = checkpoint{}
	s.unserved = true

	// No earlier entry has to be replayed.
	s.replay.from = s.core.Index
	s.replay.at = s.core.Index
	s.replay.wall = s.core.Wall
	s.replay.rules = s.core.Rules

	// Remove the contenders, and block the slots whose holders may still be working.
	s.locks.Dissolve(func(epoch uint64) {
		slot, _ := s.leases.FindEpoch(epoch)
		s.mail.AbandonCopies(s.leases.At(slot).Box)
		s.removeLease(slot)
	})
	if s.core.Rules >= core.InheritedSlotRules {
		s.locks.Inherit(c.Slots)
	}

	// Let the other topics follow.
	s.history.ForgetAllEvents()
	for _, t := range s.topics {
		t.Restored()
	}
	if c.Policy != nil {
		s.policy.Merge(c.Policy)
	}
	s.leases.Restored()
	if s.core.Rules >= core.RestoredPingRules && !isRecent {
		s.prolongPinged()
	}
}

// recentBackupMS is the age up to which a backup counts as complete. Moving a cluster by a backup
// must not delay the alerts of all its jobs by their TTLs.
const recentBackupMS = 60_000

// prolongPinged gives every pinged lease a full TTL, since a restore may have lost its last ping.
func (s *State) prolongPinged() {
	for _, epoch := range slices.Sorted(maps.Keys(s.leases.Pings())) {
		slot, _ := s.leases.FindEpoch(epoch)
		s.leases.Prolong(s.leases.At(slot))
		s.restartPinged(slot)
	}
}
