package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// MaxRemovedServers is how many removed servers a cluster remembers; the oldest gives way. It is
// part of the rules.
const MaxRemovedServers = policy.MaxRemovedServers

// RecordRemoval records that the operator has removed a server of Raft, so that no later leader
// adds it again. It makes no revision. The codes are OK, Duplicate and RulesTooOld.
type RecordRemoval struct{ Server string }

func (*RecordRemoval) rules() uint32  { return core.RemovalRules }
func (*RecordRemoval) effect() effect { return changesRecords }
func (c *RecordRemoval) size() int    { return commandOverhead + len(c.Server) }

func (c *RecordRemoval) encode(dst []byte) []byte {
	return record.AppendString(kindRecordRemoval.append(dst), c.Server)
}

func (*RecordRemoval) decode(r *reader, _ commandKind) Command {
	return &RecordRemoval{Server: r.Text()}
}

func (c *RecordRemoval) apply(s *State) Result {
	return s.unchangedResult(s.policy.RecordRemoval(c.Server))
}

// RemovedServers returns the servers that RecordRemoval has recorded, oldest first. The slice is
// shared and never changes.
func (s *State) RemovedServers() []string { return s.policy.RemovedServers() }
