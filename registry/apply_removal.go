package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// RecordRemoval records that the operator has removed a Raft server, so that no later leader
// adds it again. It makes no revision. The codes are OK, Duplicate and RulesTooOld.
type RecordRemoval struct{ Server string }

func (*RecordRemoval) rules() uint32  { return core.RemovalRules }
func (*RecordRemoval) effect() effect { return changesRecords }
func (c *RecordRemoval) size() int    { return commandOverhead + len(c.Server) }

func (c *RecordRemoval) encode(dst []byte) []byte {
	dst = kindRecordRemoval.append(dst)
	return record.AppendString(dst, c.Server)
}

func (*RecordRemoval) decode(r *reader, _ commandKind) Command {
	return &RecordRemoval{Server: r.Text()}
}

func (c *RecordRemoval) apply(s *State) Result {
	return s.unchangedResult(s.policy.RecordRemoval(c.Server))
}
