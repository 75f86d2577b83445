package policy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/record"
)

// The limits of bans. They are part of the rules.
const (
	MaxBans          = 1_000_000
	MaxNamespaceBans = 100_000
	MaxOwnerBans     = 1000           // bans from rooms
	KeepKickMS       = 62 * 60 * 1000 // how long a ticket may be valid after a kick, with the leeway for clocks
	forgetBansAtOnce = 100            // in one entry
)

// banPrefix begins the keys of the persisted records, which are of record.KindMeta.
const banPrefix = "ban"

// BanKey identifies a ban. The room "" is the whole namespace.
type BanKey struct{ NS, Owner, Room string }

func (k BanKey) compare(o BanKey) int {
	return cmp.Or(cmp.Compare(k.NS, o.NS), cmp.Compare(k.Owner, o.Owner), cmp.Compare(k.Room, o.Room))
}

func (k BanKey) append(dst []byte) []byte {
	dst = record.AppendString(dst, k.NS)
	dst = record.AppendString(dst, k.Owner)
	return record.AppendString(dst, k.Room)
}

// recordKey returns the key of the ban's persisted record.
func (k BanKey) recordKey() []byte { return k.append([]byte(banPrefix)) }

// Ban refuses the tickets that were issued up to IssuedBefore, and all tickets before Until. Both
// are Unix milliseconds.
type Ban struct {
	BanKey
	IssuedBefore, Until int64
	Reason              string
}

// Append appends the encoding of a ban.
func (b *Ban) Append(dst []byte) []byte {
	dst = b.BanKey.append(dst)
	dst = binary.AppendVarint(dst, b.IssuedBefore)
	dst = binary.AppendVarint(dst, b.Until)
	return record.AppendString(dst, b.Reason)
}

// ReadBan reads what Ban.Append has appended.
func ReadBan(r *record.Reader) Ban {
	return Ban{
		BanKey: BanKey{
			NS:    r.Text(),
			Owner: r.Text(),
			Room:  r.Text(),
		},
		IssuedBefore: r.Varint(),
		Until:        r.Varint(),
		Reason:       r.Text(),
	}
}

// keptBan is a stored ban. It never changes.
type keptBan struct {
	Ban
	forgetAt uint64 // cluster time, so that a leader with a wrong clock lifts nothing
}

func (k *keptBan) record() []byte {
	dst := k.Append([]byte{record.Version})
	return binary.AppendUvarint(dst, k.forgetAt)
}

func (k *keptBan) digest() uint64 { return digest.MixString(0, string(k.record())) }

// banTable keeps the kicks and bans of owners. It is a core.Topic of its own; see Store.BanRecords.
type banTable struct {
	core         *core.State
	byKey, byAge ordered.Set[*keptBan]
	counts       map[BanKey]int  // by namespace, and by owner
	sum          uint64          // of the hashes of all bans
	stored       uint64          // during a load: how many bans there must be
	unflushed    map[BanKey]bool // true if the record existed before its first change
}

// newBanTable returns an empty table.
func newBanTable(shared *core.State) *banTable {
	const degree = 32
	byKey := func(a, b *keptBan) bool { return a.compare(b.BanKey) < 0 }
	byAge := func(a, b *keptBan) bool {
		return cmp.Or(cmp.Compare(a.forgetAt, b.forgetAt), a.compare(b.BanKey)) < 0
	}

	return &banTable{
		core:      shared,
		byKey:     ordered.New(degree, byKey),
		byAge:     ordered.New(degree, byAge),
		counts:    map[BanKey]int{},
		unflushed: map[BanKey]bool{},
	}
}

func (s *banTable) find(k BanKey) (*keptBan, bool) { return s.byKey.Get(&keptBan{Ban: Ban{BanKey: k}}) }

// Ban returns the ban with a key.
func (r *Reader) Ban(k BanKey) (Ban, bool) {
	if b, found := r.bans.find(k); found {
		return b.Ban, true
	}
	return Ban{BanKey: k}, false
}

// BansOf returns the bans of an owner, sorted by room.
func (r *Reader) BansOf(ns, owner string) []Ban {
	k := BanKey{NS: ns, Owner: owner}
	n := r.bans.counts[k]
	if n == 0 {
		return nil
	}

	list := make([]Ban, 0, n)
	r.bans.byKey.AscendGreaterOrEqual(&keptBan{Ban: Ban{BanKey: k}}, func(b *keptBan) bool {
		list = append(list, b.Ban)
		return len(list) < n
	})
	return list
}

// BansFrom returns all bans in the order of their keys, beginning at k. The store must not change meanwhile.
func (r *Reader) BansFrom(k BanKey) iter.Seq[Ban] {
	return func(yield func(Ban) bool) {
		r.bans.byKey.AscendGreaterOrEqual(&keptBan{Ban: Ban{BanKey: k}}, func(b *keptBan) bool { return yield(b.Ban) })
	}
}

// BansVersion returns a hash of all bans, which is 0 without any.
func (r *Reader) BansVersion() uint64 { return r.bans.sum }

// PutBan adds or replaces a ban. It returns false at a limit.
func (s *Store) PutBan(b Ban) bool {
	if _, found := s.bans.find(b.BanKey); !found && s.bans.isFull(b.BanKey) {
		return false
	}

	keepMS := uint64(max(KeepKickMS, b.Until-s.core.Wall))
	s.bans.change(b.BanKey, &keptBan{Ban: b, forgetAt: core.AddMS(s.core.ClusterMS, keepMS)})
	return true
}

// BanRecords returns the topic that persists the bans. Its fields have their own place in the meta record.
func (s *Store) BanRecords() core.Topic { return s.bans }

// isFull reports whether a limit refuses a new ban with that key.
func (s *banTable) isFull(k BanKey) bool {
	if s.byKey.Len() >= MaxBans || s.counts[BanKey{NS: k.NS}] >= MaxNamespaceBans {
		return true
	}
	return k.Room != "" && s.counts[BanKey{NS: k.NS, Owner: k.Owner}] >= MaxOwnerBans
}

// change replaces the ban with a key, or deletes it if to is nil.
func (s *banTable) change(k BanKey, to *keptBan) {
	old, existed := s.find(k)
	if _, noted := s.unflushed[k]; !noted {
		s.unflushed[k] = existed
	}

	s.core.Sum -= s.sum
	if existed {
		s.byKey.Delete(old)
		s.byAge.Delete(old)
		s.sum -= old.digest()
		s.count(k, -1)
	}
	if to != nil {
		s.add(to)
	}
	s.core.Sum += s.sum
}

func (s *banTable) add(b *keptBan) {
	s.byKey.ReplaceOrInsert(b)
	s.byAge.ReplaceOrInsert(b)
	s.sum += b.digest()
	s.count(b.BanKey, 1)
}

// count adds delta to the counts of a key's namespace and owner.
func (s *banTable) count(k BanKey, delta int) {
	for _, of := range [...]BanKey{{NS: k.NS}, {NS: k.NS, Owner: k.Owner}} {
		s.counts[of] += delta
		if s.counts[of] == 0 {
			delete(s.counts, of)
		}
	}
}

// EndEntry forgets bans that no longer refuse any ticket.
func (s *banTable) EndEntry(uint64) {
	for i := 0; i < forgetBansAtOnce && s.Overdue(s.core.ClusterMS); i++ {
		oldest, _ := s.byAge.Min()
		s.change(oldest.BanKey, nil)
	}
}

// Overdue reports whether there is a ban to forget.
func (s *banTable) Overdue(now uint64) bool {
	oldest, some := s.byAge.Min()
	return some && oldest.forgetAt <= now
}

// Restored does nothing; see Store.Merge.
func (*banTable) Restored() {}

// Flush writes the bans that changed.
func (s *banTable) Flush(w *record.Writer) {
	for k, stored := range s.unflushed {
		if b, found := s.find(k); found {
			w.Put(record.KindMeta, k.recordKey(), b.record())
		} else if stored {
			w.Put(record.KindMeta, k.recordKey(), nil)
		}
	}
	clear(s.unflushed)
}

// FlushSize returns about how many bytes Flush would write.
func (s *banTable) FlushSize() int { return len(s.unflushed) * (record.Overhead + 256) }

// AppendMeta appends the number of bans.
func (s *banTable) AppendMeta(dst []byte) []byte {
	if s.core.Rules < core.BanRules {
		return dst
	}
	return binary.AppendUvarint(dst, uint64(s.byKey.Len()))
}

// LoadMeta reads what AppendMeta has appended.
func (s *banTable) LoadMeta(r *record.Reader) {
	if s.core.Rules >= core.BanRules {
		s.stored = r.Uvarint()
	}
}

// Load adds the record of a ban.
func (s *banTable) Load(kind record.Kind, key []byte, r record.Reader) (bool, error) {
	if kind != record.KindMeta || !bytes.HasPrefix(key, []byte(banPrefix)) {
		return false, nil
	}

	b := &keptBan{Ban: ReadBan(&r), forgetAt: r.Uvarint()}
	if r.Err() != nil || !bytes.Equal(key, b.recordKey()) || s.byKey.Has(b) {
		return true, record.ErrInconsistent
	}

	s.add(b)
	return true, nil
}

// Loaded checks that no record is missing.
func (s *banTable) Loaded() error {
	if n := s.byKey.Len(); uint64(n) != s.stored {
		return fmt.Errorf("found %d bans, expected %d: %w", n, s.stored, record.ErrInconsistent)
	}
	return nil
}

// Digest returns the sum of the hashes of all bans, in constant time.
func (s *banTable) Digest() uint64 { return s.sum }
