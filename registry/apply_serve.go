package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Serve starts a leader's service: the leader may expire leases only after the Serve of its
// own term has been applied. The first Serve bootstraps the cluster. Each one sets the retention
// limits, so that all replicas forget the same records. A leader may repeat it to
// change those limits, see Replica.FitTombstones.
type Serve struct {
	Term      uint64
	ClusterID string
	Retention Retention
}

func (c *Serve) rules() uint32 {
	if c.Retention.hasBudget() {
		return core.BudgetRules
	}
	return 0
}

func (*Serve) effect() effect { return changesRecords }
func (*Serve) size() int      { return fixedSize }

func (c *Serve) encode(dst []byte) []byte {
	dst = kindServe.append(dst)
	dst = binary.AppendUvarint(dst, c.Term)
	dst = record.AppendString(dst, c.ClusterID)
	dst = appendRetention(dst, c.Retention)
	return appendBudget(dst, c.Retention)
}

func (*Serve) decode(r *reader, _ commandKind) Command {
	c := &Serve{
		Term:      r.Uvarint(),
		ClusterID: r.Text(),
		Retention: r.retention(),
	}
	if r.Len() > 0 {
		c.Retention = r.budget(c.Retention)
	}
	return c
}

func (c *Serve) apply(s *State) Result {
	switch {
	case c.Term != s.core.Term:
		return s.unchangedResult(core.WrongTerm)
	case s.clusterID != "" && c.ClusterID != s.clusterID:
		return s.unchangedResult(core.ForeignCluster)
	}

	s.clusterID = c.ClusterID
	s.unserved = false
	s.setRetention(c.Retention)
	return s.unchangedResult(core.OK)
}
