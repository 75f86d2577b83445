package registry

import (
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Expire buries leases, that is, ends those that fell silent. It has no effect on a
// lease that was renewed since the judge decided (its seq has changed), and none at all
// if the entry's own Raft term is not Term.
type Expire struct {
	Term        uint64 // of the judge's Serve
	StallMS     uint32 // how long the judge stalled since the last renewal of a lease, the longest of all
	Expirations []expiry.Expiration
}

func (*Expire) rules() uint32 { return 0 }

func (*Expire) effect() effect { return changesRecords }

func (c *Expire) size() int { return commandOverhead + expirationSize*len(c.Expirations) }

func (c *Expire) encode(dst []byte) []byte {
	dst = binary.AppendUvarint(kindExpire.append(dst), c.Term)
	dst = binary.AppendUvarint(dst, uint64(c.StallMS))
	return appendExpirations(dst, c.Expirations)
}

func (*Expire) decode(r *reader, _ commandKind) Command {
	return &Expire{Term: r.Uvarint(), StallMS: r.Uvarint32(), Expirations: r.expirations()}
}

// apply buries the leases that were not renewed since the judge decided. It does
// nothing if the judge's term has passed.
func (c *Expire) apply(s *State) Result {
	if c.Term != s.core.Term || s.unserved {
		return s.unchangedResult(core.WrongTerm)
	}
	buried := 0
	s.entry.events = slices.Grow(s.entry.events, len(c.Expirations))
	for next := range slices.Chunk(c.Expirations, fetchAhead) {
		s.prefetchExpirations(next)
		for _, b := range next {
			if s.expireLease(b, c.StallMS) {
				buried++
			}
		}
	}
	r := s.unchangedResult(core.OK)
	r.Affected = buried
	return r
}

// prefetchExpirations is prefetchBeats for leases that are about to end. Each loop reads what the
// one before it has found.
//
//go:noinline
func (s *State) prefetchExpirations(next []expiry.Expiration) (read uint64) {
	var (
		live   [fetchAhead]*lease.Live
		hashes [fetchAhead]uint64
	)
	for _, b := range next {
		read ^= uint64(s.leases.PrefetchEpoch(b.Epoch))
	}
	for _, b := range next {
		if c := s.leases.PrefetchEpoch(b.Epoch); c != 0 {
			l := s.leases.At(c - 1)
			read ^= l.Epoch ^ l.Revision
		}
	}
	found := live[:0]
	for _, b := range next {
		if slot, alive := s.leases.FindEpoch(b.Epoch); alive {
			found = append(found, s.leases.At(slot))
		}
	}
	for _, l := range found {
		read ^= uint64(l.Packed[0] ^ l.Packed[len(l.Packed)-1])
	}
	for i, l := range found {
		hashes[i] = s.leases.HashID(s.leases.Group(l.Group).NS(), l.ID())
	}
	for _, hash := range hashes[:len(found)] {
		read ^= uint64(s.leases.PrefetchID(hash) ^ s.history.PrefetchEvents(hash))
	}
	return read
}

func (s *State) expireLease(b expiry.Expiration, stallMS uint32) bool {
	slot, alive := s.leases.FindEpoch(b.Epoch)
	if !alive || s.leases.At(slot).Seq != b.Seq {
		return false
	}
	s.core.NextRevision()
	before, c := s.endLease(slot, ending{cause: lease.CauseExpired, measured: true, ageMS: b.AgeMS, overdueMS: b.OverdueMS, stallMS: stallMS})
	s.emitEvent(history.EventExpired, before, nil, c)
	return true
}

// expirationSize is the largest size of an encoded Burial, in bytes.
const expirationSize = 40

func appendExpirations(dst []byte, burials []expiry.Expiration) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(burials)))
	for _, b := range burials {
		dst = record.AppendUvarints(dst, b.Epoch, b.Seq, uint64(b.AgeMS), uint64(b.OverdueMS))
	}
	return dst
}

func (r *reader) expirations() []expiry.Expiration {
	return record.ReadList(&r.Reader, 4, func() expiry.Expiration {
		return expiry.Expiration{Epoch: r.Uvarint(), Seq: r.Uvarint(), AgeMS: r.Uvarint32(), OverdueMS: r.Uvarint32()}
	})
}

// ExpirationsOf returns the leases of an Expire or a Hold, and nil for other commands.
func ExpirationsOf(c Command) []expiry.Expiration {
	switch c := c.(type) {
	case *Expire:
		return c.Expirations
	case *Hold:
		return c.Expirations
	}
	return nil
}
