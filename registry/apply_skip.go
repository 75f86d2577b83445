package registry

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

const (
	// maxSkippedTo is the revision of the year 2100. It leaves 6 × 10^14 revisions below 2^53,
	// from where JavaScript rounds integers.
	maxSkippedTo = 4_102_444_800_000 * revisionsPerMilli
	// maxDowntimeMS limits how far a start skips while the clock is behind the revisions.
	maxDowntimeMS = int64(30 * 24 * time.Hour / time.Millisecond)
	// maxSkips is how many skips the state remembers.
	maxSkips = 16
)

// SkipRevisions raises the revision, and with it the next epoch, to the time of its entry. A sole
// voter proposes it at each start, in its first entry. It cannot tell whether its data directory is
// an older copy, and no other voter remembers the epochs that it granted after that copy was made.
//
// Nothing else changes: unlike a restore, it keeps events, contenders and the offsets of mailboxes.
//
// The codes are OK and RulesTooOld.
type SkipRevisions struct{}

func (*SkipRevisions) rules() uint32                       { return core.SkipRules }
func (*SkipRevisions) effect() effect                      { return changesRecords }
func (*SkipRevisions) size() int                           { return fixedSize }
func (*SkipRevisions) encode(dst []byte) []byte            { return kindSkipRevisions.append(dst) }
func (*SkipRevisions) decode(*reader, commandKind) Command { return &SkipRevisions{} }

func (*SkipRevisions) apply(s *State) Result {
	if to := s.skipTarget(); to <= maxSkippedTo {
		s.skips.add(skip{from: s.core.Revision, to: to})
		s.core.Revision = to
	}
	return s.unchangedResult(core.OK)
}

// skipTarget returns the revision at which a sole voter continues. It is above the current one.
func (s *State) skipTarget() uint64 {
	// From a lower revision, short indexes would go back.
	least := (ShortIndex(s.core.Revision, s.IndexOrigin()) + 1) * shortening

	clock := FirstRevision(min(s.core.Wall, maxSkippedTo/revisionsPerMilli+1))
	if least <= clock && clock <= maxSkippedTo {
		return clock
	}

	// The clock is wrong, or was ahead at an earlier start. The time since the last entry still
	// covers what the node may have granted after a copy was made.
	downtime := min(s.core.Wall-s.entry.wallBefore, maxDowntimeMS)
	return least + FirstRevision(downtime)
}

// WasSkipped reports whether this state has passed over a revision at one of the last starts of a
// sole voter. A client that has such a revision got it from a state that an older copy has replaced.
func (s *State) WasSkipped(revision uint64) bool {
	return slices.ContainsFunc(s.skips.newest, func(k skip) bool {
		return k.from < revision && revision < k.to
	})
}

// skip is the effect of one SkipRevisions. The state has had both revisions, and none between them.
type skip struct{ from, to uint64 }

// skips records how SkipRevisions has raised the revision.
type skips struct {
	total  uint64 // by how much, over all skips
	newest []skip // at most maxSkips, oldest first
}

func (k *skips) add(next skip) {
	k.total += next.to - next.from
	k.newest = append(k.newest, next)
	if len(k.newest) > maxSkips {
		k.newest = slices.Delete(k.newest, 0, 1)
	}
}

// last returns the revision at which the newest skip ended, or 0.
func (k *skips) last() uint64 {
	if len(k.newest) == 0 {
		return 0
	}
	return k.newest[len(k.newest)-1].to
}

func (k *skips) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, k.total)
	dst = binary.AppendUvarint(dst, uint64(len(k.newest)))
	for _, one := range k.newest {
		dst = record.AppendUvarints(dst, one.from, one.to)
	}
	return dst
}

func (k *skips) decode(r *reader) {
	const smallestSkip = 2

	k.total = r.Uvarint()
	k.newest = make([]skip, r.Count(smallestSkip))
	for i := range k.newest {
		k.newest[i] = skip{
			from: r.Uvarint(),
			to:   r.Uvarint(),
		}
	}
}
