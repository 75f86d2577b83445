package statedb

import (
	"bytes"
	"hash/crc32"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry/record"
)

// writer writes one batch of captures in one transaction and updates the head to match.
type writer struct {
	tx      *bolt.Tx
	head    *format.StateHead
	buckets [1 << 8]*kindWriter // by kind; nil until first used
	block   []byte              // holds the stored values, which bbolt needs until the commit
}

// kindWriter writes to the bucket of one kind.
type kindWriter struct {
	*bolt.Bucket
	cursor *bolt.Cursor
	// nextKey is the first stored key after those that were written, and atEnd says that there is none.
	nextKey []byte
	atEnd   bool
}

// writeCaptures writes captures with ascending indexes; only the last one may have
// renewals. For each record it writes only the newest value. It writes in the order of
// the keys, so that no page is searched or written twice.
func (w *writer) writeCaptures(batch ...*Capture) error {
	last := batch[len(batch)-1]
	for _, r := range latestChanges(batch) {
		if err := w.writeRecord(r); err != nil {
			return err
		}
	}

	w.head.Index = max(w.head.Index, last.Index)
	if last.Renewals == nil {
		return nil
	}
	return w.writeRenewals(last)
}

// writeRecord writes or deletes one record, and updates the count and the sum in the
// head.
func (w *writer) writeRecord(r *change) error {
	b, err := w.bucket(r.kind)
	if err != nil {
		return err
	}

	old := b.find(r.key)
	if old != nil {
		w.head.Sum -= format.RecordHash(r.kind, r.key, old)
		w.head.Count--
	}

	switch {
	case r.value != nil:
		stored := w.encode(r)
		w.head.Sum += format.RecordHash(r.kind, r.key, stored)
		w.head.Count++
		return b.Put(r.key, stored)
	case old != nil:
		return b.cursor.Delete()
	}
	return nil
}

// storedBlock is the size in bytes up to which the blocks of a writer grow.
const storedBlock = 64 << 10

// encode returns the stored form of a value.
func (w *writer) encode(r *change) []byte {
	if size := len(r.value) + crc32.Size; cap(w.block)-len(w.block) < size {
		w.block = make([]byte, 0, max(size, min(2*cap(w.block), storedBlock)))
	}
	start := len(w.block)
	w.block = format.AppendRecord(w.block, r.kind, r.key, r.value)
	return w.block[start:]
}

// find returns the value stored under a key, and leaves the cursor there. Keys must ascend from
// call to call. So one search serves all new keys between two stored ones, such as the new messages
// of a mailbox.
func (k *kindWriter) find(key []byte) []byte {
	if k.atEnd || bytes.Compare(key, k.nextKey) < 0 {
		return nil
	}
	found, stored := k.cursor.Seek(key)
	k.nextKey = found
	k.atEnd = found == nil
	if bytes.Equal(found, key) {
		return stored
	}
	return nil
}

// bucket returns the writer for a kind. It creates the bucket if necessary.
func (w *writer) bucket(kind record.Kind) (*kindWriter, error) {
	if w.buckets[kind] == nil {
		b, err := w.tx.CreateBucketIfNotExists([]byte(format.KindBucket(kind)))
		if err != nil {
			return nil, err
		}
		if hasAscendingKeys(kind) {
			b.FillPercent = 0.9
		}
		w.buckets[kind] = &kindWriter{Bucket: b, cursor: b.Cursor()}
	}
	return w.buckets[kind], nil
}

// writeRenewals replaces the packed renewals with those of a capture.
func (w *writer) writeRenewals(c *Capture) error {
	b := w.tx.Bucket([]byte(format.RenewalsBucket))
	w.head.Generation++

	var chunks uint64
	for rest := c.Renewals; len(rest) > 0; chunks++ {
		n := min(len(rest), format.RenewalsChunk)
		if err := b.Put(format.ChunkKey(chunks), format.EncodeChunk(chunks, w.head.Generation, rest[:n])); err != nil {
			return err
		}
		rest = rest[n:]
	}
	for i := chunks; i < w.head.Chunks; i++ {
		if err := b.Delete(format.ChunkKey(i)); err != nil {
			return err
		}
	}

	w.head.Chunks = chunks
	w.head.Renewals = c.Index
	return nil
}

// writeHead stores the head, which must be the last change of the transaction.
func (w *writer) writeHead() error {
	return w.tx.Bucket([]byte(format.HeadBucket)).Put(format.HeadKey, w.head.Encode())
}
