package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/record"
)

// image is state.db, the durable image of the state machine. Changes are captured under
// the lock of the state machine and queued. A flush writes the queue in order: one
// transaction for all captures, or up to the next one that a snapshot or backup has to
// read, or up to maxPlaces.
type image struct {
	path  string
	disk  *watchdog.Watchdog
	owner format.FileOwner

	// writeLock is held while the file is written or replaced. It guards db, mapping,
	// head and changed.
	writeLock sync.Mutex
	db        *bolt.DB
	mapping   int64 // size of the memory mapping when db was opened, in bytes
	head      format.StateHead
	changed   changedRecords // nil unless a compaction is running
	// swapLock is held, in addition, while a new file and its replica replace the
	// present ones. So readers do not wait for writers. A reader that found a record's
	// name in the old replica reads the old file, or finds the new replica in place as
	// well.
	swapLock sync.RWMutex
	// closingFiles counts the replaced files that still have readers. Each is closed
	// when its last reader ends, and close waits for them.
	closingFiles sync.WaitGroup
	// index and count are copies of head.Index and head.Count for readers without the
	// lock, and size and live are the file's usage.
	index, count, size, live atomic.Uint64

	openCopies  openCopies
	copyTimeout time.Duration // the constant copyTimeout, unless a test changes it

	queue     captureQueue
	maxPlaces int // that one transaction changes; see batchLen
}

func newImage(path string, db *bolt.DB, mapping int64, head format.StateHead, disk *watchdog.Watchdog) *image {
	m := &image{path: path, disk: disk, owner: head.FileOwner, db: db, mapping: mapping, copyTimeout: copyTimeout}
	m.setHead(head)
	m.measure()
	return m
}

func (m *image) setHead(h format.StateHead) {
	m.head = h
	m.index.Store(h.Index)
	m.count.Store(h.Count)
}

// measure updates size and live. The caller holds writeLock.
func (m *image) measure() {
	_ = m.db.View(func(tx *bolt.Tx) error { // fails only if the file is closed
		u := boltfile.UsageOf(tx)
		m.size.Store(u.Size)
		m.live.Store(u.Live)
		return nil
	})
}

func (m *image) usage() boltfile.Usage {
	return boltfile.Usage{Size: m.size.Load(), Live: m.live.Load()}
}

// useFile replaces the open database after another file has taken its name. The old file is closed
// when its last reader ends. That may be a backup, and nothing here waits for it. The caller holds
// writeLock and swapLock.
func (m *image) useFile(db *bolt.DB, mapping int64) {
	old := m.db
	m.closingFiles.Go(func() {
		for old.Stats().OpenTxN > 0 { // Close would wait on a mutex, which stops the clock of a synctest bubble
			time.Sleep(20 * time.Millisecond)
		}
		_ = old.Close() // the file was replaced
	})
	m.db, m.mapping = db, mapping
	m.measure()
}

// writeQueue writes all queued captures, and returns when they are on disk.
func (m *image) writeQueue() error {
	m.writeLock.Lock()
	defer m.writeLock.Unlock()
	for {
		batch := m.queue.takeBatch(m.maxPlaces)
		if len(batch) == 0 {
			return nil
		}
		err := m.writeBatch(batch)
		m.queue.finishBatch(err)
		if err != nil {
			return fmt.Errorf("write %s: %w", imageName, err)
		}
		if f := batch[len(batch)-1].reader; f != nil {
			f.beginRead(m.db, &m.openCopies)
		}
	}
}

// writeBatch writes captures in one transaction.
func (m *image) writeBatch(batch []*capture) error {
	head := m.head
	err := m.disk.WriteInBackground("image write", func() error {
		return m.update(func(tx *bolt.Tx) error {
			w := imageWriter{tx: tx, head: &head}
			if err := w.writeCaptures(batch...); err != nil {
				return err
			}
			failpoint.At("image write", "inside")
			return tx.Bucket([]byte(format.HeadBucket)).Put(format.HeadKey, head.Encode())
		})
	})
	if err == nil {
		m.noteChanges(batch, head)
		m.setHead(head)
		m.measure()
	}
	return err
}

// dir returns the directory of the file.
func (m *image) dir() string { return filepath.Dir(m.path) }

// unmap releases the memory of the pages that were read.
func (m *image) unmap() error {
	tx, err := m.beginRead()
	if err != nil {
		return err
	}
	return errors.Join(boltfile.Unmap(tx), tx.Rollback())
}

func (m *image) close() error {
	m.writeLock.Lock()
	defer m.writeLock.Unlock()
	defer m.closingFiles.Wait()
	return m.db.Close()
}

// renewalsIndex returns the index that the packed renewals cover.
func (m *image) renewalsIndex() uint64 {
	m.writeLock.Lock()
	defer m.writeLock.Unlock()
	return m.head.Renewals
}

// imageWriter writes one batch of captures in one transaction and updates the head to match.
type imageWriter struct {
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
func (w *imageWriter) writeCaptures(batch ...*capture) error {
	last := batch[len(batch)-1]
	for _, r := range latestChanges(batch) {
		if err := w.writeRecord(r); err != nil {
			return err
		}
	}
	w.head.Index = max(w.head.Index, last.index)
	if last.renewals == nil {
		return nil
	}
	return w.writeRenewals(last)
}

// writeRecord writes or deletes one record, and updates the count and the sum in the
// head.
func (w *imageWriter) writeRecord(r *change) error {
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

// storedBlock is the size in bytes up to which the blocks of an imageWriter grow.
const storedBlock = 64 << 10

// encode returns the stored form of a value.
func (w *imageWriter) encode(r *change) []byte {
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
	if k.nextKey, k.atEnd = found, found == nil; bytes.Equal(found, key) {
		return stored
	}
	return nil
}

// hasAscendingKeys says whether new keys of a kind are greater than all earlier ones, or than
// all of their mailbox. The pages of such a kind can be filled more, because records are rarely
// inserted in their middle.
func hasAscendingKeys(kind record.Kind) bool {
	switch kind {
	case record.KindLease, record.KindEndRecord, record.KindEvent, record.KindMessage, record.KindBody:
		return true
	}
	return false
}

// bucket returns the writer for a kind. It creates the bucket if necessary.
func (w *imageWriter) bucket(kind record.Kind) (*kindWriter, error) {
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
func (w *imageWriter) writeRenewals(c *capture) error {
	b, chunks := w.tx.Bucket([]byte(format.RenewalsBucket)), uint64(0)
	w.head.Generation++
	for rest := c.renewals; len(rest) > 0; chunks++ {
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
	w.head.Chunks, w.head.Renewals = chunks, c.index
	return nil
}

// loadImage loads all records of the image into an empty replica.
func loadImage(db *bolt.DB, r *registry.Replica) error { return loadImageWithin(db, r, 0) }

// loadImageWithin is loadImage, but returns ErrNoMemory before the process exceeds limit.
func loadImageWithin(db *bolt.DB, r *registry.Replica, limit memory.Limit) error {
	return boltfile.CatchPanic(func() error {
		return db.View(func(tx *bolt.Tx) error {
			if err := loadRecords(tx, r, &heapGuard{limit: limit}); err != nil {
				return err
			}
			if err := loadRenewals(tx, r); err != nil {
				return err
			}
			return r.Loaded()
		})
	})
}

func loadRecords(tx *bolt.Tx, r *registry.Replica, guard *heapGuard) error {
	return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
		kind, ok := format.ParseKind(string(name))
		if !ok {
			return nil
		}
		return b.ForEach(func(key, stored []byte) error {
			if err := guard.admitRecord(); err != nil {
				return err
			}
			value, err := format.DecodeRecord(kind, key, stored)
			if err != nil {
				return err
			}
			return r.Load(kind, key, value)
		})
	})
}

func loadRenewals(tx *bolt.Tx, r *registry.Replica) error {
	head, err := format.DecodeStateHead(tx.Bucket([]byte(format.HeadBucket)).Get(format.HeadKey))
	if err != nil || head.Chunks == 0 {
		return err
	}
	var packed []byte
	for i := range head.Chunks {
		data, err := format.DecodeChunk(i, head.Generation, tx.Bucket([]byte(format.RenewalsBucket)).Get(format.ChunkKey(i)))
		if err != nil {
			return err
		}
		packed = append(packed, data...)
	}
	return r.LoadRenewals(packed)
}

// Record returns a record that the registry keeps only on disk: the body of a message,
// or the reason of a nack. ok is false if the record does not exist any more. The
// caller must not change the value. The error is ErrClosed, or an error of the disk,
// after which this node stops.
func (s *Store) Record(kind record.Kind, key []byte) (value []byte, ok bool, err error) {
	if len(key) != len(registry.BodyKey{}) {
		return nil, false, nil
	}
	value, err = s.machine.readRecord(kind, registry.BodyKey(key))
	return value, value != nil, err
}

// readRecord looks for a record in the replica, then in the queue, then in the file.
// Records move in the same order, so that none is missed on its way. It returns nil if
// there is no such record.
func (m *machine) readRecord(kind record.Kind, key registry.BodyKey) (value []byte, err error) {
	known := false
	m.view(func(r *registry.Replica, _ time.Duration) { value, known = r.Record(kind, key[:]) })
	if !known {
		value, known = m.image.queue.findRecord(kind, key)
	}
	if known {
		return value, nil
	}
	return m.image.readRecord(kind, key[:])
}

// readRecord reads one record from the file.
func (m *image) readRecord(kind record.Kind, key []byte) (value []byte, err error) {
	tx, err := m.beginRead()
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()
	err = m.disk.ReadInBackground("image read", func() error {
		return boltfile.CatchPanic(func() error {
			value, err = readRecordTx(tx, kind, key)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", imageName, err)
	}
	return value, nil
}

// beginRead begins a read transaction on the present file.
func (m *image) beginRead() (*bolt.Tx, error) {
	m.swapLock.RLock()
	defer m.swapLock.RUnlock()
	tx, err := m.db.Begin(false)
	if errors.Is(err, berrors.ErrDatabaseNotOpen) {
		return nil, ErrClosed
	}
	return tx, err
}

// readRecordTx returns a copy of a record, nil if there is none.
func readRecordTx(tx *bolt.Tx, kind record.Kind, key []byte) ([]byte, error) {
	b := tx.Bucket([]byte(format.KindBucket(kind)))
	if b == nil {
		return nil, nil
	}
	stored := b.Get(key)
	if stored == nil {
		return nil, nil
	}
	value, err := format.DecodeRecord(kind, key, stored)
	return bytes.Clone(value), err
}
