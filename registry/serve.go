package registry

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Serve begins the service of a leader: the leader may judge only after the Serve of its
// own term has been applied. The first one founds the cluster. Each sets the limits of
// what is kept, so that all replicas forget the same records. A leader may repeat it to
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
	dst = record.AppendString(binary.AppendUvarint(kindServe.append(dst), c.Term), c.ClusterID)
	return appendBudget(appendRetention(dst, c.Retention), c.Retention)
}

func (*Serve) decode(r *reader, _ commandKind) Command {
	c := &Serve{Term: r.Uvarint(), ClusterID: r.Text(), Retention: r.retention()}
	if r.Len() > 0 {
		c.Retention = r.budget(c.Retention)
	}
	return c
}

// apply begins the service of a leader, founds the cluster and sets the limits of
// what is kept.
func (c *Serve) apply(s *State) Result {
	switch {
	case c.Term != s.core.Term:
		return s.unchangedResult(core.WrongTerm)
	case s.clusterID != "" && c.ClusterID != s.clusterID:
		return s.unchangedResult(core.ForeignCluster)
	}
	s.clusterID, s.unserved = c.ClusterID, false
	s.setRetention(c.Retention)
	return s.unchangedResult(core.OK)
}

// Retention limits which end records, events, messages and last-seen times are kept.
type Retention struct {
	History history.Limits
	Mail    mail.Limits

	// LastSeen limits the last-seen times of owners. It needs BudgetRules. 0 is no limit beyond those of the rules.
	LastSeen uint32
}

func appendRetention(dst []byte, k Retention) []byte {
	for _, v := range k.values() {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// values lists all limits, in the order in which they are encoded.
func (k *Retention) values() [14]uint64 {
	m := &k.Mail
	return [...]uint64{
		k.History.EndMS, uint64(k.History.EndMax), k.History.EventMS, uint64(k.History.EventMax), k.History.EventBytes,
		uint64(m.Messages), m.Bytes, m.TotalBytes, uint64(m.MaxAttempts), uint64(m.Tombstones), m.TombstoneMS,
		uint64(m.Dead), m.DeadMS, uint64(m.Idle),
	}
}

func (r *reader) retention() Retention {
	return Retention{
		History: history.Limits{
			EndMS: r.Uvarint(), EndMax: r.Uvarint32(),
			EventMS: r.Uvarint(), EventMax: r.Uvarint32(), EventBytes: r.Uvarint(),
		},
		Mail: mail.Limits{
			Messages: r.Uvarint32(), Bytes: r.Uvarint(), TotalBytes: r.Uvarint(), MaxAttempts: r.Uvarint32(),
			Tombstones: r.Uvarint32(), TombstoneMS: r.Uvarint(), Dead: r.Uvarint32(), DeadMS: r.Uvarint(), Idle: r.Uvarint32(),
		},
	}
}

// hasBudget reports whether a field is set that needs BudgetRules.
func (k *Retention) hasBudget() bool { return k.History.EndBytes != 0 || k.LastSeen != 0 }

// appendBudget appends the fields that need BudgetRules, if one is set.
func appendBudget(dst []byte, k Retention) []byte {
	if !k.hasBudget() {
		return dst
	}
	return record.AppendUvarints(dst, k.History.EndBytes, uint64(k.LastSeen))
}

// budget adds to k the fields that appendBudget has appended.
func (r *reader) budget(k Retention) Retention {
	k.History.EndBytes = r.Uvarint()
	k.LastSeen = r.Uvarint32()
	if !k.hasBudget() {
		r.Fail()
	}
	return k
}

// DefaultRetention returns the limits that hold until a Serve sets others.
func DefaultRetention() Retention { return Retention{}.WithDefaults() }

// WithDefaults returns r with the defaults in place.
func (r Retention) WithDefaults() Retention {
	r.History = r.History.WithDefaults()
	r.Mail = r.Mail.WithDefaults()
	return r
}

// setRetention sets the limits of what is kept.
func (s *State) setRetention(r Retention) {
	s.retention = r
	s.history.SetLimits(r.History)
	s.mail.SetLimits(r.Mail)
}

// Retention returns the limits as the last Serve has set them.
func (s *State) Retention() Retention { return s.retention }

// hasExcessHistory reports whether a list exceeds its limit of number or size. Each entry trims only a part.
func (s *State) hasExcessHistory() bool {
	return s.history.ExceedsLimits() || s.presence.HasMoreLastSeen(s.retention.LastSeen) || s.mail.HasTooManyIdle()
}
