package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Txn changes several leases at once, unless a lease that its proposer has read has changed since. The
// codes are OK and, without any effect, Superseded (a condition is false), OverQuota and
// RulesTooOld. A namespace whose quota allows one more lease takes all grants of a Txn.
type Txn struct {
	If []Condition
	// Then has commands of the types Grant, Patch and Leave. Their results are dropped, so
	// the conditions must make sure that they succeed.
	Then []Command
}

// Condition is true if the live lease of an id has that Lease.Revision, or with 0 if the id
// has no live lease.
type Condition struct {
	NS, ID   string
	Revision uint64
}

// txnKinds are the kinds of the commands in a Txn.
var txnKinds = []commandKind{kindGrant, kindGrantDraining, kindPatch, kindLeave, kindLeaveFailed}

// Grants reports whether the transaction has a Grant.
func (c *Txn) Grants() bool {
	return slices.ContainsFunc(c.Then, func(step Command) bool {
		_, ok := step.(*Grant)
		return ok
	})
}

func (c *Txn) rules() uint32 {
	level := uint32(core.TxnRules)
	for _, step := range c.Then {
		level = max(level, step.rules())
	}
	return level
}

func (c *Txn) effect() effect {
	if c.Grants() {
		return growsState
	}
	return changesRecords
}

func (c *Txn) size() int {
	n := commandOverhead
	for _, want := range c.If {
		n += namedSize(want.NS, want.ID)
	}
	for _, step := range c.Then {
		n += CommandSize(step)
	}
	return n
}

func (c *Txn) encode(dst []byte) []byte {
	dst = kindTxn.append(dst)
	dst = binary.AppendUvarint(dst, uint64(len(c.If)))
	for _, want := range c.If {
		dst = record.AppendString(dst, want.NS)
		dst = record.AppendString(dst, want.ID)
		dst = binary.AppendUvarint(dst, want.Revision)
	}

	dst = binary.AppendUvarint(dst, uint64(len(c.Then)))
	for _, step := range c.Then {
		dst = step.encode(dst)
	}
	return dst
}

func (*Txn) decode(r *reader, _ commandKind) Command {
	const (
		smallestCondition = 3
		smallestStep      = 4
	)

	c := &Txn{}
	for n := r.Count(smallestCondition); n > 0 && !r.Failed(); n-- {
		c.If = append(c.If, Condition{
			NS:       r.Text(),
			ID:       r.Text(),
			Revision: r.Uvarint(),
		})
	}

	for n := r.Count(smallestStep); n > 0 && !r.Failed(); n-- {
		if !slices.Contains(txnKinds, commandKind(r.Peek())) {
			return nil
		}
		c.Then = append(c.Then, r.command())
	}
	return c
}

func (c *Txn) apply(s *State) Result {
	for _, want := range c.If {
		var revision uint64
		if slot, alive := s.leases.FindID(want.NS, want.ID); alive {
			revision = s.leases.At(slot).Revision
		}
		if revision != want.Revision {
			return s.unchangedResult(core.Superseded)
		}
	}

	// Check the quota before the first step, so that all steps apply or none.
	for _, step := range c.Then {
		if g, ok := step.(*Grant); ok && s.overLeaseQuota(g.NS) {
			if _, alive := s.leases.FindID(g.NS, g.ID); !alive {
				return s.unchangedResult(core.OverQuota)
			}
		}
	}

	s.entry.inTxn = true
	for _, step := range c.Then {
		if g, ok := step.(*Grant); ok {
			s.grantLease(g, ignoreQuota)
		} else {
			s.applyCommand(step)
		}
	}
	s.entry.inTxn = false
	return s.unchangedResult(core.OK)
}
