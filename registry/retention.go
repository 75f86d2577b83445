package registry

import (
	"encoding/binary"
	"time"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Retention limits which end records, events, messages and last-seen times are kept.
type Retention struct {
	History history.Limits
	Mail    mail.Limits

	// LastSeen limits the last-seen times of owners. It needs BudgetRules. 0 is no limit beyond those of the rules.
	LastSeen uint32
}

// DefaultRetention returns the limits that hold until a Serve sets others.
func DefaultRetention() Retention { return Retention{}.WithDefaults() }

// WithDefaults returns r with the defaults in place.
func (r Retention) WithDefaults() Retention {
	r.History = r.History.WithDefaults()
	r.Mail = r.Mail.WithDefaults()
	return r
}

// Retention returns the limits as the last Serve has set them.
func (s *State) Retention() Retention { return s.retention }

// setRetention sets the limits, and passes them to the topics.
func (s *State) setRetention(r Retention) {
	s.retention = r
	s.history.SetLimits(r.History)
	s.mail.SetLimits(r.Mail)
}

// hasExcessHistory reports whether a list exceeds its limit of number or size. Each entry trims only a part.
func (s *State) hasExcessHistory() bool {
	return s.history.ExceedsLimits() || s.presence.HasMoreLastSeen(s.retention.LastSeen) || s.mail.HasTooManyIdle()
}

// FitTombstones returns the command that a serving leader should propose so that tombstones keep to their
// share of a disk's capacity, or nil. configured is the Retention with which it began to serve.
//
// Replicas know no disks, and would differ if they did. So while there are too many tombstones, the leader
// shortens their age until the excess is too old, and afterwards restores it. Every rules level applies that
// alike. A lower mail.Limits.TotalBytes would trim them too, but would also refuse messages that fit the disk.
func (r *Replica) FitTombstones(mono time.Duration, configured Retention, capacity uint64) *Serve {
	term, serving := r.expiry.Serving()
	if !serving {
		return nil
	}

	want := configured
	if cutoff, exceeds := r.mail.TombstoneCutoff(capacity); exceeds {
		age := r.ClusterNow(mono) - cutoff
		shortened := max(2, age) - 1 // at least 1, since 0 would be the default
		want.Mail.TombstoneMS = min(shortened, configured.WithDefaults().Mail.TombstoneMS)
	}
	if want == r.retention {
		return nil
	}
	return &Serve{Term: term, ClusterID: r.clusterID, Retention: want}
}

func appendRetention(dst []byte, k Retention) []byte {
	for _, v := range k.values() {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// values lists all limits except the budget, in the order in which they are encoded.
func (k *Retention) values() [14]uint64 {
	return [...]uint64{
		k.History.EndMS,
		uint64(k.History.EndMax),
		k.History.EventMS,
		uint64(k.History.EventMax),
		k.History.EventBytes,
		uint64(k.Mail.Messages),
		k.Mail.Bytes,
		k.Mail.TotalBytes,
		uint64(k.Mail.MaxAttempts),
		uint64(k.Mail.Tombstones),
		k.Mail.TombstoneMS,
		uint64(k.Mail.Dead),
		k.Mail.DeadMS,
		uint64(k.Mail.Idle),
	}
}

func (r *reader) retention() Retention {
	return Retention{
		History: history.Limits{
			EndMS:      r.Uvarint(),
			EndMax:     r.Uvarint32(),
			EventMS:    r.Uvarint(),
			EventMax:   r.Uvarint32(),
			EventBytes: r.Uvarint(),
		},
		Mail: mail.Limits{
			Messages:    r.Uvarint32(),
			Bytes:       r.Uvarint(),
			TotalBytes:  r.Uvarint(),
			MaxAttempts: r.Uvarint32(),
			Tombstones:  r.Uvarint32(),
			TombstoneMS: r.Uvarint(),
			Dead:        r.Uvarint32(),
			DeadMS:      r.Uvarint(),
			Idle:        r.Uvarint32(),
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
