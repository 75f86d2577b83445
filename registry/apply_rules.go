package registry

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
)

// ErrNewerRules is returned for entries and records of a rules level that this
// program does not know. Only a newer program can read them.
var ErrNewerRules = errors.New("a newer version of rollcall is needed")

func newerRules(level uint32) error {
	return fmt.Errorf("the cluster's data need rules level %d, but this version supports levels up to %d: %w",
		level, core.LatestRules, ErrNewerRules)
}

// SetRules raises the rules level; a level that is not higher changes nothing.
type SetRules struct {
	Level uint32
	// FirstRevision is where the revisions of a new cluster begin. It has no effect once
	// something has happened. Epochs and mailbox offsets are never lower, so the cluster
	// repeats none that an earlier cluster has issued.
	FirstRevision uint64
}

func (*SetRules) rules() uint32  { return 0 }
func (*SetRules) effect() effect { return changesRecords }
func (*SetRules) size() int      { return fixedSize }

func (c *SetRules) encode(dst []byte) []byte {
	dst = kindSetRules.append(dst)
	dst = binary.AppendUvarint(dst, uint64(c.Level))
	return binary.AppendUvarint(dst, c.FirstRevision)
}

func (*SetRules) decode(r *reader, _ commandKind) Command {
	c := &SetRules{
		Level:         r.Uvarint32(),
		FirstRevision: r.Uvarint(),
	}
	if c.Level > core.LatestRules {
		r.newer = c.Level
	}
	return c
}

func (c *SetRules) apply(s *State) Result {
	if s.core.Rules < core.OriginRules && c.Level >= core.OriginRules {
		s.inferOrigin()
	}
	s.core.Rules = max(s.core.Rules, c.Level)

	if s.core.Rules >= core.FirstRevisionRules && s.core.Revision == 0 && c.FirstRevision > 0 {
		s.beginAt(c.FirstRevision)
	}
	return s.unchangedResult(core.OK)
}

// beginAt sets the first revision of a state in which nothing has happened.
func (s *State) beginAt(revision uint64) {
	s.core.Revision = revision
	s.core.First = revision
	s.history.ForgetAllEvents()
	s.mail.RaiseFloor(revision)
}

// Rules returns the rules level.
func (s *State) Rules() uint32 { return s.core.Rules }

// Unchanged reports whether nothing has happened since the cluster began. Tokens and
// quotas do not count.
func (s *State) Unchanged() bool { return s.core.Revision-s.skips.total == s.core.First }

// revisionsPerMilli is how many revisions a new cluster, and a restored one, skips for each
// millisecond since 1970. That is more than any cluster can have used, so that no revision
// is issued twice.
const revisionsPerMilli = 2048

// FirstRevision returns the starting revision of a cluster that is bootstrapped or restored
// at a wall time, in Unix milliseconds.
func FirstRevision(wall int64) uint64 { return uint64(max(0, wall)) * revisionsPerMilli }

// wallStepBack is the largest step back of the wall clock, in milliseconds, that the cluster ignores.
const wallStepBack = 1000

// nextWall returns the wall time of an entry. last is the time of the entry before, and next
// the time on the proposer's clock. If the clocks of two leaders differ a little, the time
// stands still instead of going back. From ClockStepRules on it goes back if they differ by
// more, since one of the clocks is wrong then.
func nextWall(rules uint32, last, next int64) int64 {
	if rules >= core.ClockStepRules && last-next > wallStepBack {
		return next
	}
	return max(last, next)
}
