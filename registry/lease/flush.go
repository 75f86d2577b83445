package lease

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/record"
)

// servicePrefix begins the key of a group's record, which has its revision.
const servicePrefix = "service"

// unflushed lists the records that changed since the last Flush.
type unflushed struct {
	epochs []uint64
	bytes  int // of those leases
	groups record.Changes
	holds  record.Changes
}

func (u *unflushed) noteLease(l *Live) {
	if l.marks&dirty == 0 {
		l.marks |= dirty
		u.epochs = append(u.epochs, l.Epoch)
		u.bytes += len(l.Packed) + record.Overhead
	}
}

// markChanged notes that a lease changed with the current revision.
func (t *Table) markChanged(l *Live) {
	t.markGroupChanged(t.Group(l.Group))
	t.unflushed.noteLease(l)
}

func (t *Table) markGroupChanged(g *Group) {
	g.Revision = t.core.Revision
	t.unflushed.groups.Note(g.NS(), g.Service, g.stored)
}

// FlushSize returns about how many bytes Flush and FlushNamed would write.
func (t *Table) FlushSize() int {
	return t.unflushed.bytes + t.unflushed.groups.Size() + t.unflushed.holds.Size()
}

// Flush writes the records of the live leases that changed since the last Flush.
// appendEnd may append further fields to the record of a lease.
func (t *Table) Flush(w *record.Writer, appendEnd func(dst []byte, epoch uint64) []byte) {
	for _, epoch := range t.unflushed.epochs {
		slot, alive := t.FindEpoch(epoch)
		if !alive {
			continue
		}
		l := t.At(slot)
		l.marks = l.marks&^dirty | stored

		value := t.appendRecord(w.Buffer(), l)
		value = w.Keep(appendEnd(value, epoch))
		key := w.Keep(binary.BigEndian.AppendUint64(w.Buffer(), epoch))
		w.Put(record.KindLease, key, value)
	}

	t.unflushed.epochs = nil
	t.unflushed.bytes = 0
}

// FlushNamed is Flush for the records of groups and holds.
func (t *Table) FlushNamed(w *record.Writer) {
	t.unflushed.groups.Flush(w, servicePrefix, func(ns, service string) []byte {
		number, ok := t.FindGroup(ns, service)
		if !ok {
			return nil
		}

		g := t.Group(number)
		g.stored = true
		return binary.AppendUvarint([]byte{record.Version}, g.Revision)
	})
	t.flushHolds(w)
}

// appendRecord appends the record of a lease without the fields that renewals change.
// A load restores these exactly from the packed renewals and the log, unless the lease is pinged.
func (t *Table) appendRecord(dst []byte, l *Live) []byte {
	g := t.Group(l.Group)
	dst = append(dst, record.Version)
	dst = record.AppendString(dst, g.NS())
	dst = record.AppendString(dst, g.Service)
	dst = append(dst, byte(l.State), byte(l.Resumes()))
	dst = record.AppendString(dst, string(l.Packed))
	dst = record.AppendUvarints(dst, uint64(l.Port), uint64(l.TTL), l.Revision, uint64(l.Born))
	dst = binary.AppendVarint(dst, l.Granted)

	if l.IsPinged() {
		dst = record.AppendUvarints(dst, t.pingedAt[l.Epoch], l.Seq)
		dst = binary.AppendVarint(dst, l.Renewed)
	}
	return dst
}

// AppendRenewals appends the fields that heartbeats change, for every lease that has had one.
func (t *Table) AppendRenewals(dst []byte) []byte {
	t.Each(func(_ uint32, l *Live) {
		if l.Renewals > 0 && !l.IsPinged() {
			dst = binary.AppendUvarint(dst, l.Epoch)
			dst = binary.AppendUvarint(dst, l.Seq)
			dst = binary.AppendUvarint(dst, l.Missed())
			dst = binary.AppendVarint(dst, t.core.Wall-l.Renewed)
		}
	})
	return dst
}
