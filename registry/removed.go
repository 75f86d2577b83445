package registry

import (
	"slices"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// RemovalRules is the rules level from which RecordRemoval may be proposed.
const RemovalRules = 4

// MaxRemovedServers is how many removed servers a cluster remembers; the oldest gives way. It is
// part of the rules.
const MaxRemovedServers = 256

// RecordRemoval records that the operator has removed a server of Raft, so that no later leader
// adds it again. It makes no revision. The codes are OK, Duplicate and RulesTooOld.
type RecordRemoval struct{ Server string }

func (*RecordRemoval) rules() uint32  { return RemovalRules }
func (*RecordRemoval) effect() effect { return changesRecords }
func (c *RecordRemoval) size() int    { return commandOverhead + len(c.Server) }

func (c *RecordRemoval) encode(dst []byte) []byte {
	return record.AppendString(kindRecordRemoval.append(dst), c.Server)
}

func (*RecordRemoval) decode(r *reader, _ commandKind) Command {
	return &RecordRemoval{Server: r.Text()}
}

func (c *RecordRemoval) apply(s *State) Result {
	removed := s.policy.removedServers
	if slices.Contains(removed, c.Server) {
		return s.unchangedResult(Duplicate)
	}
	s.policy.removedServers = append(slices.Clone(removed[max(0, len(removed)+1-MaxRemovedServers):]), c.Server)
	return s.unchangedResult(OK)
}

// RemovedServers returns the servers that RecordRemoval has recorded, oldest first. The slice is
// shared and never changes.
func (s *State) RemovedServers() []string { return s.policy.removedServers }
