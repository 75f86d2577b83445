package presence

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/record"
)

// The prefixes of the named records of an owner.
const (
	seenPrefix   = "seen"
	choicePrefix = "choice"
)

// flagDevice ends the record of a device's last-seen time.
const flagDevice = 1

// record returns the record of a last-seen time, or nil if there is none.
func (s lastSeen) record() []byte {
	if s.revision == 0 {
		return nil
	}

	b := record.AppendUvarints([]byte{record.Version}, s.revision, s.cluster)
	b = binary.AppendVarint(b, s.wall)
	if s.isDevice {
		b = append(b, flagDevice)
	}
	return b
}

// record returns the record of a choice, or nil if there is none.
func (c choice) record() []byte {
	if c == (choice{}) {
		return nil
	}

	b := binary.AppendVarint([]byte{record.Version, c.status}, c.wall)
	return record.AppendUvarints(b, c.by.device, c.by.seq, c.before.device, c.before.seq)
}

// FlushSize returns about how many bytes Flush would write.
func (t *Table) FlushSize() int { return t.unflushedLastSeen.Size() + t.unflushedChoices.Size() }

// Flush writes the last-seen times and choices that changed since the last Flush.
func (t *Table) Flush(w *record.Writer) {
	t.unflushedLastSeen.Flush(w, seenPrefix, func(ns, name string) []byte { return t.Find(ns, name).seen.record() })
	t.unflushedChoices.Flush(w, choicePrefix, func(ns, name string) []byte { return t.Find(ns, name).choice.record() })
}

// Load adds a record of KindMeta, or returns false if it is not an owner's. r is past the version byte.
func (t *Table) Load(key string, r record.Reader) (bool, error) {
	if ns, name, ok := record.CutNamedKey(key, seenPrefix); ok {
		return true, t.loadLastSeen(ns, name, &r)
	}
	if ns, name, ok := record.CutNamedKey(key, choicePrefix); ok {
		return true, t.loadChoice(ns, name, &r)
	}
	return false, nil
}

func (t *Table) loadLastSeen(ns, name string, r *record.Reader) error {
	seen := lastSeen{
		revision: r.Uvarint(),
		cluster:  r.Uvarint(),
		wall:     r.Varint(),
	}
	seen.isDevice = r.Len() > 0 && r.Peek() == flagDevice
	if seen.isDevice {
		r.Byte()
	}
	if err := r.Err(); err != nil {
		return err
	}

	if seen.revision == 0 || t.Find(ns, name).seen.revision != 0 || t.lastSeen.all.Has(&Owner{seen: seen}) {
		return record.ErrInconsistent
	}

	o := t.ensure(ns, name)
	o.isDevice = seen.isDevice
	t.setLastSeen(o, seen)
	return nil
}

func (t *Table) loadChoice(ns, name string, r *record.Reader) error {
	o := t.ensure(ns, name)
	if o.choice != (choice{}) {
		return record.ErrInconsistent
	}

	o.choice = choice{
		status: r.Byte(),
		wall:   r.Varint(),
		by:     chooser{device: r.Uvarint(), seq: r.Uvarint()},
		before: chooser{device: r.Uvarint(), seq: r.Uvarint()},
	}
	t.core.Sum += o.digestChoice()
	return r.Err()
}

// Loaded ends a load, and checks that no last-seen time is newer than the state.
func (t *Table) Loaded() error {
	o, ok := t.lastSeen.all.Max()
	if ok && (o.seen.revision > t.core.Revision || o.seen.cluster > t.core.ClusterMS) {
		return fmt.Errorf("last-seen time of owner %q: %w", o.name, record.ErrInconsistent)
	}
	return nil
}

// Digest computes the table's share of core.State.Sum from all last-seen times and choices. It is for tests.
func (t *Table) Digest() (sum uint64) {
	t.lastSeen.all.Ascend(func(o *Owner) bool {
		sum += o.digestLastSeen()
		return true
	})
	for _, o := range t.byName {
		sum += o.digestChoice()
	}
	return sum
}
