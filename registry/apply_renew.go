package registry

import (
	"encoding/binary"
	"math"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// BeatSize is the length of one encoded beat: epoch and seq, big-endian.
const BeatSize = 16

// Beats is a packed list of heartbeats, [BeatSize] bytes each: the body of
// application/vnd.rollcall.beats, and the same bytes in the log.
type Beats []byte

// Len returns the number of beats.
func (b Beats) Len() int { return len(b) / BeatSize }

// At returns the beat at i.
func (b Beats) At(i int) (epoch, seq uint64) {
	p := b[i*BeatSize : i*BeatSize+BeatSize]
	return binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])
}

// Append returns b with one beat more.
func (b Beats) Append(epoch, seq uint64) Beats {
	b = binary.BigEndian.AppendUint64(b, epoch)
	return binary.BigEndian.AppendUint64(b, seq)
}

// Renew renews many leases at once. If NS is set, only leases of that namespace are
// renewed. If it is "", the proposer has checked that each epoch belongs to the id (or
// namespace) that the client named. Any replica that knows the epoch can check that,
// since an epoch's id never changes.
type Renew struct {
	NS    string
	Beats Beats
}

func (*Renew) rules() uint32  { return 0 }
func (*Renew) effect() effect { return keepsRecords }
func (c *Renew) size() int    { return commandOverhead + len(c.NS) + len(c.Beats) }

func (c *Renew) encode(dst []byte) []byte {
	dst = kindRenew.append(dst)
	dst = record.AppendString(dst, c.NS)
	return append(dst, c.Beats...)
}

func (*Renew) decode(r *reader, _ commandKind) Command {
	c := &Renew{
		NS:    r.Text(),
		Beats: r.Rest(),
	}
	if len(c.Beats)%BeatSize != 0 {
		r.Fail()
	}
	return c
}

// apply renews many leases at once.
func (c *Renew) apply(s *State) Result {
	r := s.unchangedResult(core.OK)
	if !s.entry.unheard {
		r.Beats = s.entry.makeBeatResults(c.Beats.Len())
	}

	filter := namespaceFilter{table: &s.leases, ns: c.NS}
	for i := range c.Beats.Len() {
		if i%fetchAhead == 0 {
			s.prefetchBeats(c.Beats[i*BeatSize:])
		}
		result := s.renewBeat(c, i, &filter)
		if r.Beats != nil {
			r.Beats[i] = result
		}
	}

	r.Revision = s.core.Revision // beats may have released held leases
	return r
}

// renewBeat applies beat i of a batch.
func (s *State) renewBeat(c *Renew, i int, filter *namespaceFilter) BeatResult {
	epoch, seq := c.Beats.At(i)
	slot, alive := s.leases.FindEpoch(epoch)
	switch {
	case !alive:
		return s.deadEpochBeat(c.NS, epoch)
	case !filter.includes(s.leases.At(slot).Group):
		return BeatResult{Code: core.NotFound}
	}
	return s.applyBeat(slot, seq)
}

// applyBeat applies one heartbeat to a live lease. Only a new seq renews the lease.
func (s *State) applyBeat(slot uint32, seq uint64) BeatResult {
	l := s.leases.At(slot)
	switch {
	case l.Born > s.entry.moment: // a replayed beat from before the lease was granted
		return BeatResult{Code: core.NotFound}
	case l.IsPinged():
		return BeatResult{Code: core.NeedsPing}
	case seq == l.Seq && seq > 0:
		return s.beatWithoutEffect(core.Duplicate, slot, 0)
	case seq <= l.Seq:
		return s.beatWithoutEffect(core.StaleSequence, slot, l.Seq)
	case seq-l.Seq > MaxJump:
		return s.beatWithoutEffect(core.Jump, slot, l.Seq)
	}

	// Move this node's deadline, then record the renewal in the replicated lease.
	s.timer.Renew(slot, l.TTL)
	s.leases.Renew(l, seq, s.entry.wall)

	// A renewal releases a held lease. In a replay the loaded state has that change already,
	// and a child is released only with its parent.
	if l.State == lease.Held && !s.entry.replayed && !l.IsChild() {
		s.releaseLease(slot)
	}
	return BeatResult{TTL: l.TTL, RemainingMS: l.TTL, Pending: s.mail.Pending(l.Box)}
}

// beatWithoutEffect returns the result of a beat that did not renew its live lease.
func (s *State) beatWithoutEffect(code core.Code, slot uint32, current uint64) BeatResult {
	l := s.leases.At(slot)
	return BeatResult{
		Code:        code,
		TTL:         l.TTL,
		RemainingMS: s.remainingMS(slot),
		Pending:     s.mail.Pending(l.Box),
		Current:     current,
	}
}

// remainingMS returns the remaining time of a lease for a BeatResult.
func (s *State) remainingMS(slot uint32) uint32 {
	return uint32(min(max(0, s.timer.RemainingInEntry(slot)), math.MaxUint32))
}

// deadEpochBeat returns the result of a beat of an epoch that is not live. Only the epoch's
// end record knows its id.
func (s *State) deadEpochBeat(ns string, epoch uint64) BeatResult {
	end := s.history.End(epoch)
	if end == nil || ns != "" && end.NS != ns {
		return BeatResult{Code: core.NotFound}
	}

	s.timer.NoteRefusal(epoch)
	if slot, alive := s.leases.FindID(end.NS, end.ID); alive {
		return BeatResult{Code: core.Superseded, Current: s.leases.At(slot).Epoch}
	}
	return BeatResult{Code: core.Ended}
}

// fetchAhead is how many beats are prefetched at once.
const fetchAhead = 32

// prefetchBeats reads the memory that is needed to find and renew the leases of the next
// beats. These reads do not depend on each other, so the CPU waits for many of them
// at once. Without them it would wait three times for each lease.
//
//go:noinline
func (s *State) prefetchBeats(next Beats) (read uint64) {
	var cells [fetchAhead]uint32
	for i := range min(fetchAhead, next.Len()) {
		epoch, _ := next.At(i)
		cells[i] = s.leases.PrefetchEpoch(epoch)
	}

	for _, cell := range cells {
		if cell != 0 {
			l := s.leases.At(cell - 1)
			read ^= l.Epoch ^ uint64(l.State) // these are usually on two cache lines
		}
	}
	return read
}

// namespaceFilter reports which groups belong to a namespace. It caches its last result,
// since most beats of a batch are of the same group as the beat before.
type namespaceFilter struct {
	table  *lease.Table
	ns     string
	last   uint32 // the cached group + 1, or 0 for none
	inside bool   // the cached group belongs to ns
}

// includes reports whether a group belongs to the namespace; "" includes all.
func (f *namespaceFilter) includes(group uint32) bool {
	if f.ns == "" {
		return true
	}

	if f.last != group+1 {
		f.last = group + 1
		f.inside = f.table.Group(group).NS() == f.ns
	}
	return f.inside
}

// RenewNamed renews the lease of one id. It is used when the proposing node does not
// know the epoch: its replica may lag, or the client may be wrong.
type RenewNamed struct {
	NS, ID     string
	Epoch, Seq uint64
}

func (*RenewNamed) rules() uint32  { return 0 }
func (*RenewNamed) effect() effect { return keepsRecords }
func (c *RenewNamed) size() int    { return namedSize(c.NS, c.ID) }

func (c *RenewNamed) encode(dst []byte) []byte {
	dst = kindRenewNamed.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.ID)
	dst = binary.AppendUvarint(dst, c.Epoch)
	return binary.AppendUvarint(dst, c.Seq)
}

func (*RenewNamed) decode(r *reader, _ commandKind) Command {
	return &RenewNamed{
		NS:    r.Text(),
		ID:    r.Text(),
		Epoch: r.Uvarint(),
		Seq:   r.Uvarint(),
	}
}

// apply renews the lease of one id, if that lease has the epoch.
func (c *RenewNamed) apply(s *State) Result {
	slot, alive := s.leases.FindID(c.NS, c.ID)
	if !alive || s.leases.At(slot).Epoch != c.Epoch {
		r := s.refuseHolder(c.NS, c.ID, c.Epoch)
		r.Beats = []BeatResult{{Code: r.Code, Current: r.CurrentEpoch}}
		return r
	}

	b := s.applyBeat(slot, c.Seq)
	r := s.unchangedResult(b.Code)
	if b.Code == core.StaleSequence || b.Code == core.Jump {
		r.CurrentSeq = b.Current
	}
	r.RemainingMS = int64(b.RemainingMS)
	r.Beats = []BeatResult{b}
	return r
}
