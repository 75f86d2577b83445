// Package bans is the topic of the registry that keeps the kicks and bans of owners. It stores them;
// other packages enforce them. None of its changes takes a revision.
package bans

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/ordered"
	"github.com/rollcall/rollcall/registry/record"
)

// The limits are part of the rules.
const (
	Max          = 1_000_000
	MaxPerNS     = 100_000
	MaxPerOwner  = 1000           // bans from rooms
	KeepMS       = 62 * 60 * 1000 // how long a ticket may be valid after a kick, with the leeway for clocks
	forgetAtOnce = 100
)

// prefix begins the keys of the persisted records, which are of record.KindMeta.
const prefix = "ban"

// Key identifies a ban. The room "" is the whole namespace.
type Key struct{ NS, Owner, Room string }

func (k Key) compare(o Key) int {
	return cmp.Or(cmp.Compare(k.NS, o.NS), cmp.Compare(k.Owner, o.Owner), cmp.Compare(k.Room, o.Room))
}

func (k Key) append(dst []byte) []byte {
	return record.AppendString(record.AppendString(record.AppendString(dst, k.NS), k.Owner), k.Room)
}

// Ban refuses the tickets that were issued up to IssuedBefore, and all tickets before Until. Both
// are Unix milliseconds.
type Ban struct {
	Key
	IssuedBefore, Until int64
	Reason              string
}

// Append appends the encoding of a ban.
func (b *Ban) Append(dst []byte) []byte {
	return record.AppendString(binary.AppendVarint(binary.AppendVarint(b.append(dst), b.IssuedBefore), b.Until), b.Reason)
}

// Read reads what Append has appended.
func Read(r *record.Reader) Ban {
	return Ban{Key{r.Text(), r.Text(), r.Text()}, r.Varint(), r.Varint(), r.Text()}
}

// kept is a stored ban. It never changes.
type kept struct {
	Ban
	forgetAt uint64 // cluster time, so that a leader with a wrong clock lifts nothing
}

func (k *kept) record() []byte {
	return binary.AppendUvarint(k.Append([]byte{record.Version}), k.forgetAt)
}

func (k *kept) digest() uint64 { return digest.MixString(0, string(k.record())) }

// Store is the state of the topic, and a core.Topic. Methods that only read may run concurrently.
type Store struct {
	core         *core.State
	byKey, byAge ordered.Set[*kept]
	counts       map[Key]int  // by namespace, and by owner
	sum          uint64       // of the hashes of all bans
	stored       uint64       // during a load: how many there must be
	unflushed    map[Key]bool // true if the record existed before its first change
}

// New returns an empty store.
func New(shared *core.State) *Store {
	return &Store{
		core: shared, counts: map[Key]int{}, unflushed: map[Key]bool{},
		byKey: ordered.New(32, func(a, b *kept) bool { return a.compare(b.Key) < 0 }),
		byAge: ordered.New(32, func(a, b *kept) bool { return cmp.Or(cmp.Compare(a.forgetAt, b.forgetAt), a.compare(b.Key)) < 0 }),
	}
}

func (s *Store) find(k Key) (*kept, bool) { return s.byKey.Get(&kept{Ban: Ban{Key: k}}) }

// Get returns the ban with a key.
func (s *Store) Get(k Key) (Ban, bool) {
	if b, found := s.find(k); found {
		return b.Ban, true
	}
	return Ban{Key: k}, false
}

// From returns the bans in the order of their keys, beginning at k.
func (s *Store) From(k Key) iter.Seq[Ban] {
	return func(yield func(Ban) bool) {
		s.byKey.AscendGreaterOrEqual(&kept{Ban: Ban{Key: k}}, func(b *kept) bool { return yield(b.Ban) })
	}
}

// Of returns the bans of an owner, by room.
func (s *Store) Of(ns, owner string) []Ban {
	k := Key{NS: ns, Owner: owner}
	n := s.counts[k]
	if n == 0 {
		return nil
	}
	list := make([]Ban, 0, n)
	s.byKey.AscendGreaterOrEqual(&kept{Ban: Ban{Key: k}}, func(b *kept) bool {
		list = append(list, b.Ban)
		return len(list) < n
	})
	return list
}

// Put adds or replaces a ban. It returns false at a limit.
func (s *Store) Put(b Ban) bool {
	if _, found := s.find(b.Key); !found &&
		(s.byKey.Len() >= Max || s.counts[Key{NS: b.NS}] >= MaxPerNS || b.Room != "" && s.counts[Key{NS: b.NS, Owner: b.Owner}] >= MaxPerOwner) {
		return false
	}
	s.change(b.Key, &kept{b, core.AddMS(s.core.ClusterMS, uint64(max(KeepMS, b.Until-s.core.Wall)))})
	return true
}

// Merge adds the bans of the cluster to a store that was loaded from a backup. They take precedence,
// also at a limit.
func (s *Store) Merge(cluster []Ban) {
	backup := slices.Collect(s.From(Key{}))
	for _, b := range backup {
		s.change(b.Key, nil)
	}
	for _, b := range slices.Concat(cluster, backup) {
		if _, found := s.find(b.Key); !found {
			s.Put(b)
		}
	}
}

// change replaces the ban with a key, or deletes it if to is nil.
func (s *Store) change(k Key, to *kept) {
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

func (s *Store) add(b *kept) {
	s.byKey.ReplaceOrInsert(b)
	s.byAge.ReplaceOrInsert(b)
	s.sum += b.digest()
	s.count(b.Key, 1)
}

func (s *Store) count(k Key, delta int) {
	for _, of := range [...]Key{{NS: k.NS}, {NS: k.NS, Owner: k.Owner}} {
		if s.counts[of] += delta; s.counts[of] == 0 {
			delete(s.counts, of)
		}
	}
}

// DropRestedHolds forgets bans that no longer refuse any ticket.
func (s *Store) EndEntry(uint64) {
	for i := 0; i < forgetAtOnce && s.Overdue(s.core.ClusterMS); i++ {
		oldest, _ := s.byAge.Min()
		s.change(oldest.Key, nil)
	}
}

// Overdue reports whether there is a ban to forget.
func (s *Store) Overdue(now uint64) bool {
	oldest, some := s.byAge.Min()
	return some && oldest.forgetAt <= now
}

// Restored does nothing; see Merge.
func (*Store) Restored() {}

// Flush writes the bans that changed.
func (s *Store) Flush(w *record.Writer) {
	for k, stored := range s.unflushed {
		if b, found := s.find(k); found {
			w.Put(record.KindMeta, k.append([]byte(prefix)), b.record())
		} else if stored {
			w.Put(record.KindMeta, k.append([]byte(prefix)), nil)
		}
	}
	clear(s.unflushed)
}

// FlushSize returns about how many bytes Flush would write.
func (s *Store) FlushSize() int { return len(s.unflushed) * (record.Overhead + 256) }

// AppendMeta appends the number of bans.
func (s *Store) AppendMeta(dst []byte) []byte {
	if s.core.Rules < core.BanRules {
		return dst
	}
	return binary.AppendUvarint(dst, uint64(s.byKey.Len()))
}

// LoadMeta reads what AppendMeta has appended.
func (s *Store) LoadMeta(r *record.Reader) {
	if s.core.Rules >= core.BanRules {
		s.stored = r.Uvarint()
	}
}

// Load adds the record of a ban.
func (s *Store) Load(kind record.Kind, key []byte, r record.Reader) (bool, error) {
	if kind != record.KindMeta || !bytes.HasPrefix(key, []byte(prefix)) {
		return false, nil
	}
	b := &kept{Read(&r), r.Uvarint()}
	if r.Err() != nil || !bytes.Equal(key, b.append([]byte(prefix))) || s.byKey.Has(b) {
		return true, record.ErrInconsistent
	}
	s.add(b)
	return true, nil
}

// Loaded checks that no record is missing.
func (s *Store) Loaded() error {
	if n := s.byKey.Len(); uint64(n) != s.stored {
		return fmt.Errorf("found %d bans, expected %d: %w", n, s.stored, record.ErrInconsistent)
	}
	return nil
}

// Digest returns the sum of the hashes of all bans, in constant time.
func (s *Store) Digest() uint64 { return s.sum }
