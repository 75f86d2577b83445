package registry

import (
	"cmp"
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/owners"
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

// Retention limits which certificates, events and messages are kept. Ages are in
// cluster time.
type Retention struct {
	CertificateMS  uint64 // 0 takes the default, 24 h
	CertificateMax uint32 // 0 takes the default, 100,000
	EventMS        uint64 // 0 takes the default, 24 h
	EventMax       uint32 // 0 takes the default, 100,000
	EventBytes     uint64 // 0 takes the default, 64 MiB
	Mail           mail.Limits

	// These need BudgetRules. 0 is no limit beyond those of the rules.
	CertificateBytes uint64 // the weight of each list of certificates
	Sightings        uint32 // last-seen times of owners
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
		k.CertificateMS, uint64(k.CertificateMax), k.EventMS, uint64(k.EventMax), k.EventBytes,
		uint64(m.Messages), m.Bytes, m.TotalBytes, uint64(m.MaxAttempts), uint64(m.Tombstones), m.TombstoneMS,
		uint64(m.Dead), m.DeadMS, uint64(m.Idle),
	}
}

func (r *reader) retention() Retention {
	return Retention{
		CertificateMS: r.Uvarint(), CertificateMax: r.Uvarint32(),
		EventMS: r.Uvarint(), EventMax: r.Uvarint32(), EventBytes: r.Uvarint(),
		Mail: mail.Limits{
			Messages: r.Uvarint32(), Bytes: r.Uvarint(), TotalBytes: r.Uvarint(), MaxAttempts: r.Uvarint32(),
			Tombstones: r.Uvarint32(), TombstoneMS: r.Uvarint(), Dead: r.Uvarint32(), DeadMS: r.Uvarint(), Idle: r.Uvarint32(),
		},
	}
}

// hasBudget reports whether a field is set that needs BudgetRules.
func (k *Retention) hasBudget() bool { return k.CertificateBytes != 0 || k.Sightings != 0 }

// appendBudget appends the fields that need BudgetRules, if one is set.
func appendBudget(dst []byte, k Retention) []byte {
	if !k.hasBudget() {
		return dst
	}
	return record.AppendUvarints(dst, k.CertificateBytes, uint64(k.Sightings))
}

// budget adds to k the fields that appendBudget has appended.
func (r *reader) budget(k Retention) Retention {
	k.CertificateBytes = r.Uvarint()
	k.Sightings = r.Uvarint32()
	if !k.hasBudget() {
		r.Fail()
	}
	return k
}

// MaxSightings is how many last-seen times are kept without Retention.Sightings.
const MaxSightings = owners.MaxSightings

// DefaultRetention returns the limits that hold until a Serve sets others.
func DefaultRetention() Retention { return Retention{}.WithDefaults() }

// WithDefaults returns r with the defaults in place.
func (r Retention) WithDefaults() Retention {
	r.CertificateMS = cmp.Or(r.CertificateMS, defaultCertificateMS)
	r.CertificateMax = cmp.Or(r.CertificateMax, defaultCertificateMax)
	r.EventMS = cmp.Or(r.EventMS, defaultEventMS)
	r.EventMax = cmp.Or(r.EventMax, defaultEventMax)
	r.EventBytes = cmp.Or(r.EventBytes, defaultEventBytes)
	r.Mail = r.Mail.WithDefaults()
	return r
}

// setRetention sets the limits of what is kept.
func (s *State) setRetention(r Retention) {
	s.retention, s.kept = r, r.WithDefaults()
	s.mail.SetLimits(r.Mail)
}

// Retention returns the limits as the last Serve has set them.
func (s *State) Retention() Retention { return s.retention }

// hasExcessHistory reports whether a list exceeds its limit of number or size. Each entry trims only a part.
func (s *State) hasExcessHistory() bool {
	for i := range s.certificates.lists {
		if s.certificates.lists[i].overLimit(&s.kept) {
			return true
		}
	}
	return s.events.isTooLarge(&s.kept) || s.owners.HasMoreSightings(s.kept.Sightings) || s.mail.HasTooManyIdle()
}
