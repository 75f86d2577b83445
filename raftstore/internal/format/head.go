package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Each database has one head record, which every transaction updates. It names the node
// that owns the file and says which records the file must contain, so that a missing
// part is noticed.
const (
	HeadBucket  = "head"
	headVersion = 1
)

// HeadKey is the key of the head record.
var HeadKey = []byte("head")

// FileOwner names the node that a file belongs to.
type FileOwner struct{ Node, Incarnation string }

// Owner gives both kinds of heads the same method to return their owner.
func (o FileOwner) Owner() FileOwner { return o }

func (o FileOwner) append(dst []byte) []byte {
	return AppendString(AppendString(dst, o.Node), o.Incarnation)
}

func (r *Reader) owner() FileOwner { return FileOwner{Node: r.Text(), Incarnation: r.Text()} }

// LogHead is the head of raft.db.
type LogHead struct {
	FileOwner
	First, Last uint64 // indexes of the first and last entry; both 0 when the log is empty
	// Stable holds the values that Raft keeps beside its log: its term and its vote.
	// They are part of the head, because a missing record of their own would go
	// unnoticed.
	Stable map[string][]byte
}

// Encode returns the record.
func (h *LogHead) Encode() []byte {
	b := h.FileOwner.append([]byte{headVersion})
	b = binary.BigEndian.AppendUint64(b, h.First)
	b = binary.BigEndian.AppendUint64(b, h.Last)
	b = binary.AppendUvarint(b, uint64(len(h.Stable)))
	for _, key := range slices.Sorted(maps.Keys(h.Stable)) {
		b = AppendString(b, key)
		b = AppendString(b, string(h.Stable[key]))
	}
	return appendChecksum(HeadKey, b)
}

// DecodeLogHead verifies and decodes the head of raft.db.
func DecodeLogHead(record []byte) (LogHead, error) {
	r, err := decodeDatabaseHead(record)
	if err != nil {
		return LogHead{}, err
	}
	h := LogHead{FileOwner: r.owner(), First: r.Uint64(), Last: r.Uint64(), Stable: make(map[string][]byte)}
	for n := r.Uvarint(); n > 0 && !r.bad; n-- {
		key := r.Text()
		h.Stable[key] = []byte(r.Text())
	}
	return h, r.Finish()
}

// StateHead is the head of state.db.
type StateHead struct {
	FileOwner
	Index uint64 // of the last entry whose changes are in the records
	Count uint64 // number of records
	Sum   uint64 // sum of the records' hashes, modulo 2^64
	// Renewals is the index that the packed renewals cover. They are stored in so many
	// chunks, and each chunk contains Generation, which counts how often the renewals
	// were written.
	Renewals, Chunks, Generation uint64
}

// Encode returns the record.
func (h *StateHead) Encode() []byte {
	b := h.FileOwner.append([]byte{headVersion})
	for _, v := range [...]uint64{h.Index, h.Count, h.Sum, h.Renewals, h.Chunks, h.Generation} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return appendChecksum(HeadKey, b)
}

// DecodeStateHead verifies and decodes the head of state.db.
func DecodeStateHead(record []byte) (StateHead, error) {
	r, err := decodeDatabaseHead(record)
	if err != nil {
		return StateHead{}, err
	}
	h := StateHead{
		FileOwner: r.owner(), Index: r.Uint64(), Count: r.Uint64(), Sum: r.Uint64(),
		Renewals: r.Uint64(), Chunks: r.Uint64(), Generation: r.Uint64(),
	}
	return h, r.Finish()
}

// decodeDatabaseHead checks the checksum and the version of a head record, and returns a reader
// for its fields.
func decodeDatabaseHead(record []byte) (*Reader, error) {
	b, err := verifyChecksum(HeadKey, record)
	if err != nil {
		return nil, fmt.Errorf("head record: %w", err)
	}
	r := &Reader{b: b}
	if v := r.Byte(); v != headVersion {
		return nil, fmt.Errorf("head record: format version %d is not known to this program", v)
	}
	return r, nil
}

// keyJournal is the key, among Raft's own values, of the journal's generation. Without it raft.db
// has the whole log.
const keyJournal = "Journal"

// JournalGeneration returns the journal's generation; 0 if there is no journal.
func (h *LogHead) JournalGeneration() uint64 {
	r := Reader{b: h.Stable[keyJournal]}
	return r.Uint64()
}

// SetJournalGeneration sets the generation; 0 stands for no journal.
func (h *LogHead) SetJournalGeneration(generation uint64) {
	h.Stable = maps.Clone(h.Stable)
	delete(h.Stable, keyJournal)
	if generation != 0 {
		h.Stable[keyJournal] = binary.BigEndian.AppendUint64(nil, generation)
	}
}

// JournalOwner returns the owner as the journal stores it.
func (o FileOwner) JournalOwner() string { return string(o.append(nil)) }

// DecodeOwnedHead decodes the head of a file, and checks that it is the only one and
// that this node owns the file.
func DecodeOwnedHead[H interface{ Owner() FileOwner }](key, value []byte, found bool, own FileOwner, decode func([]byte) (H, error)) (bool, H, error) {
	h, err := decode(value)
	switch {
	case err != nil:
		return false, h, err
	case found || !bytes.Equal(key, HeadKey):
		return false, h, errors.New("there is more than one head record")
	case h.Owner() != own:
		m := h.Owner()
		return false, h, fmt.Errorf("it belongs to node %s/%s, not to %s/%s", m.Node, m.Incarnation, own.Node, own.Incarnation)
	}
	return true, h, nil
}
