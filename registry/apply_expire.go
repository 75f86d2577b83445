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

// Expire ends leases that fell silent. It has no effect on a lease that was renewed since the
// leader decided (its seq has changed), and none at all if the entry's own Raft term is not Term.
type Expire struct {
	Term        uint64 // of the leader's Serve
	StallMS     uint32 // how long the leader stalled since the last renewal of a lease; the longest of all
	Expirations []expiry.Expiration
}

func (*Expire) rules() uint32  { return 0 }
func (*Expire) effect() effect { return changesRecords }
func (c *Expire) size() int    { return commandOverhead + expirationSize*len(c.Expirations) }

func (c *Expire) encode(dst []byte) []byte {
	dst = kindExpire.append(dst)
	dst = binary.AppendUvarint(dst, c.Term)
	dst = binary.AppendUvarint(dst, uint64(c.StallMS))
	return appendExpirations(dst, c.Expirations)
}

func (*Expire) decode(r *reader, _ commandKind) Command {
	return &Expire{
		Term:        r.Uvarint(),
		StallMS:     r.Uvarint32(),
		Expirations: r.expirations(),
	}
}

// apply expires the leases that were not renewed since the leader decided. It does
// nothing if the leader's term has passed.
func (c *Expire) apply(s *State) Result {
	if c.Term != s.core.Term || s.unserved {
		return s.unchangedResult(core.WrongTerm)
	}

	expired := 0
	s.entry.events = slices.Grow(s.entry.events, len(c.Expirations))
	for next := range slices.Chunk(c.Expirations, fetchAhead) {
		s.prefetchExpirations(next)
		for _, x := range next {
			if s.expireLease(x, c.StallMS) {
				expired++
			}
		}
	}

	r := s.unchangedResult(core.OK)
	r.Affected = expired
	return r
}

// expireLease ends one lease unless it was renewed since the decision, and reports whether it did.
func (s *State) expireLease(x expiry.Expiration, stallMS uint32) bool {
	slot, alive := s.leases.FindEpoch(x.Epoch)
	if !alive || s.leases.At(slot).Seq != x.Seq {
		return false
	}

	if s.leases.At(slot).IsPinged() {
		s.countExpiredJob(new(s.leases.Copy(slot)))
	}

	s.core.NextRevision()
	before, ended := s.endLease(slot, ending{
		cause:     lease.CauseExpired,
		measured:  true,
		ageMS:     x.AgeMS,
		overdueMS: x.OverdueMS,
		stallMS:   stallMS,
	})
	s.emitEvent(history.EventExpired, before, nil, ended)
	return true
}

// prefetchExpirations is prefetchBeats for leases that are about to end. Each loop reads the
// memory that the results of the loop before point to.
//
//go:noinline
func (s *State) prefetchExpirations(next []expiry.Expiration) (read uint64) {
	var (
		live   [fetchAhead]*lease.Live
		hashes [fetchAhead]uint64
	)

	for _, x := range next {
		read ^= uint64(s.leases.PrefetchEpoch(x.Epoch))
	}
	for _, x := range next {
		if cell := s.leases.PrefetchEpoch(x.Epoch); cell != 0 {
			l := s.leases.At(cell - 1)
			read ^= l.Epoch ^ l.Revision
		}
	}

	leases := live[:0]
	for _, x := range next {
		if slot, alive := s.leases.FindEpoch(x.Epoch); alive {
			leases = append(leases, s.leases.At(slot))
		}
	}
	for _, l := range leases {
		read ^= uint64(l.Packed[0] ^ l.Packed[len(l.Packed)-1])
	}

	for i, l := range leases {
		hashes[i] = s.leases.HashID(s.leases.Group(l.Group).NS(), l.ID())
	}
	for _, hash := range hashes[:len(leases)] {
		read ^= uint64(s.leases.PrefetchID(hash) ^ s.history.PrefetchEvents(hash))
	}
	return read
}

// expirationSize is the largest size of an encoded expiry.Expiration, in bytes.
const expirationSize = 40

func appendExpirations(dst []byte, expirations []expiry.Expiration) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(expirations)))
	for _, x := range expirations {
		dst = record.AppendUvarints(dst, x.Epoch, x.Seq, uint64(x.AgeMS), uint64(x.OverdueMS))
	}
	return dst
}

func (r *reader) expirations() []expiry.Expiration {
	const smallestExpiration = 4
	return record.ReadList(&r.Reader, smallestExpiration, func() expiry.Expiration {
		return expiry.Expiration{
			Epoch:     r.Uvarint(),
			Seq:       r.Uvarint(),
			AgeMS:     r.Uvarint32(),
			OverdueMS: r.Uvarint32(),
		}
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
