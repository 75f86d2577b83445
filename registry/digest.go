package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
)

// Digest returns the digest of the logical state.
//
// Its main part, core.State.Sum, is a sum of hashes: one for each live lease, end record, hold, kept
// event, message, mailbox, token, contender, blocked slot and last-seen time. So a change has to hash
// only what changed, and the order does not matter. The fields that a renewal changes have a hash of
// their own.
func (s *State) Digest() uint64 {
	h := digest.Mix(s.core.Sum, s.core.Revision)
	h = digest.Mix(h, s.core.ClusterMS)
	h = digest.Mix(h, uint64(s.core.Wall))
	h = digest.MixString(h, s.clusterID)

	dropped, droppedAt := s.history.Dropped()
	h = digest.Mix(h, dropped)
	h = digest.Mix(h, uint64(droppedAt))

	// An optional field counts only if it is set, so that older versions compute the same digest.
	if s.unserved {
		h = digest.Mix(h, 1)
	}
	if s.core.Rules > 0 {
		h = digest.Mix(h, uint64(s.core.Rules))
		h = digest.Mix(h, s.core.First)
	}
	if s.origin > 0 {
		h = digest.Mix(h, s.origin)
	}
	if s.skips.total > 0 {
		h = digest.MixString(h, string(s.skips.encode(nil)))
	}
	if meta := s.appendTopicMeta(nil); len(meta) > 0 {
		h = digest.MixString(h, string(meta))
	}

	for _, v := range s.retention.values() {
		h = digest.Mix(h, v)
	}
	if s.retention.hasBudget() {
		h = digest.Mix(h, s.retention.History.EndBytes)
		h = digest.Mix(h, uint64(s.retention.LastSeen))
	}
	return h
}

// checkpoint is a digest and the index at which it was taken.
type checkpoint struct{ index, digest uint64 }

// Check asks every replica to note its digest at this entry (promise 10).
type Check struct{}

func (*Check) rules() uint32                       { return 0 }
func (*Check) effect() effect                      { return keepsRecords }
func (*Check) size() int                           { return fixedSize }
func (*Check) encode(dst []byte) []byte            { return kindCheck.append(dst) }
func (*Check) decode(*reader, commandKind) Command { return &Check{} }

func (*Check) apply(s *State) Result {
	s.check = checkpoint{index: s.core.Index, digest: s.Digest()}
	return s.unchangedResult(core.OK)
}

// LastCheck returns the index of the last applied Check, and the digest at that index.
func (s *State) LastCheck() (index, digest uint64) { return s.check.index, s.check.digest }
