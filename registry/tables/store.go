// Package tables is the topic of the registry that stores numbered tables of records: incidents,
// expectations, silences, jobs, kept drains and more. Package ledger gives them keys and values.
//
// The store does not read the values: their meaning and their limits are the writer's, so both can change
// without a new rules level. Only the counts of runs are its own. None of its changes takes a revision.
package tables

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// Key identifies a record.
type Key struct {
	Table    uint8 // one of the numbers of this package
	NS, Name string
}

// Record is a key with its value. An empty value means that there is no such record.
type Record struct {
	Key
	Value string
}

// prefix begins the keys of the persisted records of every table, which are of record.KindMeta.
const prefix = "incident"

func (k Key) encode() []byte {
	dst := append([]byte(prefix), k.Table)
	dst = record.AppendString(dst, k.NS)
	return append(dst, k.Name...)
}

func (r Record) digest() uint64 {
	h := digest.MixString(uint64(r.Table)+1, r.NS)
	h = digest.MixString(h, r.Name)
	return digest.MixString(h, r.Value)
}

// Reader reads the tables of a Store. Its methods may run concurrently.
type Reader struct {
	core   *core.State
	tables map[uint8]*table
	count  uint64 // of all records
	values int    // bytes of all values

	// changes is allocated by itself, so that a Position does not keep a replaced replica alive.
	changes *[math.MaxUint8 + 1]changeLog
}

// Store is the state of the topic, and a core.Topic.
type Store struct {
	Reader
	stored uint64 // during a load: how many records there must be

	unflushed map[Key]bool // true if the record existed before its first change
	bytes     int          // see FlushSize
}

// table has the records of one table.
type table struct {
	values map[string]map[string]string // by namespace and name; no inner map is empty
	count  int
	sum    uint64 // of the hashes of its records
	bytes  int    // of its values
}

// New returns an empty store.
func New(shared *core.State) *Store {
	return &Store{
		Reader:    Reader{core: shared, tables: map[uint8]*table{}, changes: new([math.MaxUint8 + 1]changeLog)},
		unflushed: map[Key]bool{},
	}
}

// Get returns the value of a key, or "" if there is no such record.
func (r *Reader) Get(k Key) string {
	if t := r.tables[k.Table]; t != nil {
		return t.values[k.NS][k.Name]
	}
	return ""
}

// Version returns a hash of a table's records.
func (r *Reader) Version(number uint8) uint64 {
	if t := r.tables[number]; t != nil {
		return t.sum
	}
	return 0
}

// Size returns the number of all records, and the bytes of their values.
func (r *Reader) Size() (count, bytes int) { return int(r.count), r.values }

// SizeOf is Size for one table.
func (r *Reader) SizeOf(number uint8) (count, bytes int) {
	if t := r.tables[number]; t != nil {
		return t.count, t.bytes
	}
	return 0, 0
}

// List returns the records of a table in no particular order.
func (r *Reader) List(number uint8) (list []Record) {
	if t := r.tables[number]; t != nil {
		list = make([]Record, 0, t.count)
		for ns := range t.values {
			list = t.appendRecords(list, number, ns)
		}
	}
	return list
}

// ListIn is List for one namespace.
func (r *Reader) ListIn(number uint8, ns string) (list []Record) {
	if t := r.tables[number]; t != nil {
		list = t.appendRecords(make([]Record, 0, len(t.values[ns])), number, ns)
	}
	return list
}

// HasRecordsIn reports whether a table has a record of a namespace.
func (r *Reader) HasRecordsIn(number uint8, ns string) bool {
	t := r.tables[number]
	return t != nil && t.values[ns] != nil
}

func (t *table) appendRecords(dst []Record, number uint8, ns string) []Record {
	for name, value := range t.values[ns] {
		dst = append(dst, Record{Key: Key{Table: number, NS: ns, Name: name}, Value: value})
	}
	return dst
}

// Fits reports whether putting some records lets no table grow beyond limit, and no namespace of a
// table beyond limitPerNS. The keys must differ. Deletions make up for additions.
func (s *Store) Fits(records []Record, limit, limitPerNS uint32) bool {
	byTable := map[uint8]int{}
	byNS := map[Key]int{}
	for _, r := range records {
		growth := min(1, len(r.Value)) - min(1, len(s.Get(r.Key))) // 1 for an addition, -1 for a deletion
		byTable[r.Table] += growth
		byNS[Key{Table: r.Table, NS: r.NS}] += growth
	}

	for k, nsGrowth := range byNS { // in any order, since the result is the same
		var count, nsCount int
		if t := s.tables[k.Table]; t != nil {
			count = t.count
			nsCount = len(t.values[k.NS])
		}

		if growth := byTable[k.Table]; growth > 0 && count+growth > int(limit) {
			return false
		}
		if nsGrowth > 0 && nsCount+nsGrowth > int(limitPerNS) {
			return false
		}
	}
	return true
}

// Put sets or deletes a record.
func (s *Store) Put(r Record) {
	if _, noted := s.unflushed[r.Key]; !noted {
		s.unflushed[r.Key] = s.Get(r.Key) != ""
	}
	s.bytes += record.Overhead + len(r.NS) + len(r.Name) + len(r.Value)
	s.core.Sum += s.set(r)
	s.changes[r.Table].add(r.Key)
}

// set stores or deletes a record in memory, and returns the change of the digest.
func (s *Store) set(r Record) uint64 {
	t := s.tables[r.Table]
	if t == nil {
		t = &table{values: map[string]map[string]string{}}
		s.tables[r.Table] = t
	}

	names := t.values[r.NS]
	if names == nil {
		names = map[string]string{}
		t.values[r.NS] = names
	}

	old := names[r.Name]
	growth := len(r.Value) - len(old)
	t.bytes += growth
	s.values += growth

	before := t.sum
	if old != "" {
		delete(names, r.Name)
		t.count--
		t.sum -= Record{Key: r.Key, Value: old}.digest()
		s.count--
	}

	if r.Value != "" {
		names[r.Name] = r.Value
		t.count++
		t.sum += r.digest()
		s.count++
	}

	if len(names) == 0 {
		delete(t.values, r.NS)
	}
	return t.sum - before
}

// EndEntry does nothing: the leader deletes old records.
func (*Store) EndEntry(uint64) {}

// Overdue returns false, because EndEntry has no work.
func (*Store) Overdue(uint64) bool { return false }

// Restored does nothing: the records of a backup agree with its leases.
func (*Store) Restored() {}

// Flush writes the records that changed.
func (s *Store) Flush(w *record.Writer) {
	for k, stored := range s.unflushed {
		if v := s.Get(k); v != "" {
			w.Put(record.KindMeta, k.encode(), append([]byte{record.Version}, v...))
		} else if stored {
			w.Put(record.KindMeta, k.encode(), nil)
		}
	}

	if s.bytes > 0 {
		s.unflushed = map[Key]bool{}
		s.bytes = 0
	}
}

// FlushSize returns about how many bytes Flush would write.
func (s *Store) FlushSize() int { return s.bytes }

// AppendMeta appends the number of records.
func (s *Store) AppendMeta(dst []byte) []byte {
	if s.core.Rules < core.IncidentRules {
		return dst
	}
	return binary.AppendUvarint(dst, s.count)
}

// LoadMeta reads what AppendMeta has appended.
func (s *Store) LoadMeta(r *record.Reader) {
	if s.core.Rules >= core.IncidentRules {
		s.stored = r.Uvarint()
	}
}

// Load adds a record.
func (s *Store) Load(kind record.Kind, key []byte, r record.Reader) (bool, error) {
	if kind != record.KindMeta || !strings.HasPrefix(string(key), prefix) {
		return false, nil
	}

	k := record.NewReader(key[len(prefix):])
	loaded := Record{
		Key: Key{
			Table: k.Byte(),
			NS:    k.Text(),
			Name:  string(k.Rest()),
		},
		Value: string(r.Rest()),
	}
	if k.Failed() || loaded.Value == "" || s.Get(loaded.Key) != "" {
		return true, record.ErrInconsistent
	}

	s.set(loaded)
	return true, nil
}

// Loaded checks that no record is missing.
func (s *Store) Loaded() error {
	if s.count != s.stored {
		return fmt.Errorf("found %d records about incidents, expected %d: %w", s.count, s.stored, record.ErrInconsistent)
	}
	return nil
}

// Digest computes the sum of the hashes of all records.
func (s *Store) Digest() (sum uint64) {
	for number := range s.tables {
		for _, r := range s.List(number) {
			sum += r.digest()
		}
	}
	return sum
}
