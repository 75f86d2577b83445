package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/record"
)

// renewalSize is about the size of one packed renewal.
const renewalSize = 20

// renewalsRules is the first byte of packed renewals that include the rules level at their
// index. They do so above level 0.
const renewalsRules = 2

// Renewals packs the fields that renewals change, as of the current index: epoch, seq,
// number of renewals and time of the last one, for every lease that ever had a heartbeat. Save
// them in one transaction with a Flush, or after a Flush of the same index, since packed
// renewals must not be newer than the state DB.
func (s *State) Renewals() []byte {
	dst := make([]byte, 0, 32+s.leases.Len()*renewalSize)
	if s.core.Rules == 0 {
		dst = append(dst, record.Version)
	} else {
		dst = append(dst, renewalsRules)
		dst = binary.AppendUvarint(dst, uint64(s.core.Rules))
	}
	dst = binary.AppendUvarint(dst, s.core.Index)
	dst = binary.AppendVarint(dst, s.core.Wall)
	return s.leases.AppendRenewals(dst)
}

// LoadRenewals loads packed renewals. Call it after the last Load. Epochs that ended between
// the renewals and the state DB are ignored. Errors are
// [record.ErrMalformed] or [record.ErrInconsistent].
func (s *State) LoadRenewals(packed []byte) error {
	if err := s.leases.EnterLoaded(); err != nil {
		return fmt.Errorf("load renewals: %w", err)
	}

	r := newReader(packed)
	switch r.Byte() {
	case record.Version:
	case renewalsRules:
		s.replay.rules = r.Uvarint32()
	default:
		return fmt.Errorf("load renewals: version: %w", record.ErrMalformed)
	}

	from := r.Uvarint()
	wall := r.Varint()
	s.leases.LoadRenewals(&r.Reader, wall)
	if err := r.err(); err != nil {
		return fmt.Errorf("load renewals: %w", err)
	}

	s.replay.from = from
	s.replay.at = from
	s.replay.wall = wall
	return nil
}

// ReplayFrom returns the index after which a loaded state needs the log. It is the index of
// the packed renewals, 0 if there were none.
func (s *State) ReplayFrom() uint64 { return s.replay.from }
