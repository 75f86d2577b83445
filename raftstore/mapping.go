package raftstore

import (
	"errors"
	"maps"
	"math/bits"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
)

// bbolt reads a database through a memory mapping. When the file outgrows the mapping,
// the next write has to wait until all readers have ended, and new readers wait behind
// it. A snapshot or a backup is a reader for as long as it copies state.db. So a
// database is opened with a mapping that is far larger than the file. The additional
// addresses cost neither memory nor disk space.
const (
	roomyMapping = 64 << 30
	// tightMapping is the size on 32-bit systems, which have few addresses, and on
	// Windows, where bbolt makes the file as large as its mapping.
	tightMapping = 256 << 20
)

// defaultMapping returns the size of a database's mapping in bytes. allowed is the
// limit on the addresses of this process (ulimit -v), 0 for none. With a limit the
// mapping gets an eighth of it, because three databases are open while a snapshot is
// installed, and the memory of the process needs addresses, too.
func defaultMapping(allowed uint64) int64 {
	if bits.UintSize == 32 || runtime.GOOS == "windows" {
		return tightMapping
	}
	if allowed > 0 {
		return int64(max(tightMapping, min(roomyMapping, allowed/8)))
	}
	return roomyMapping
}

// openDB opens a database with a mapping of at least the given size. Every commit is
// synced. The free list is not stored, but rebuilt when the file is opened.
func openDB(path string, mapping int64) (*bolt.DB, error) {
	return bolt.Open(path, 0o600, &bolt.Options{
		Timeout: time.Second, NoFreelistSync: true, FreelistType: bolt.FreelistMapType, InitialMmapSize: clampInt(mapping),
		NoSync: !failpoint.SyncsWrites(),
	})
}

// openWithRoom opens a database with a mapping that leaves it room to grow, and returns
// the size of the mapping. The mapping is at least twice the size of the file, unless
// this process may not have so many addresses.
func openWithRoom(path string) (db *bolt.DB, mapping int64, err error) {
	mapping = defaultMapping(addressLimit())
	if info, err := os.Stat(path); err == nil && runtime.GOOS != "windows" {
		mapping = max(mapping, 2*info.Size())
	}
	for {
		db, err = openDB(path, mapping)
		if !errors.Is(err, syscall.ENOMEM) || mapping <= tightMapping {
			return db, mapping, err
		}
		mapping /= 4
	}
}

// clampInt returns n, or the largest mapping that bbolt supports on a 32-bit system.
func clampInt(n int64) int {
	if bits.UintSize == 32 {
		return int(min(n, 1<<30))
	}
	return int(n)
}

// errOutgrown is the error of a copy of state.db that was ended so that the mapping
// could grow. The copy can be started again at once.
var errOutgrown = errors.New("state.db has outgrown its mapping while it was copied: try again")

// copyTimeout is how long a write to state.db that may need a larger mapping waits for
// running copies before it ends them.
const copyTimeout = time.Second

// openCopies holds the long-lived readers of state.db: one for each snapshot, backup
// or compaction that is being written.
type openCopies struct {
	mu   sync.Mutex
	open map[*imageReader]struct{}
}

func (c *openCopies) add(f *imageReader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = make(map[*imageReader]struct{})
	}
	c.open[f] = struct{}{}
}

func (c *openCopies) remove(f *imageReader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, f)
}

// abort makes all copies fail with errOutgrown: a copy that has not begun fails at
// once, the others fail at their next record.
func (c *openCopies) abort() {
	c.mu.Lock()
	open := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	for _, f := range open {
		f.endForGrowth()
	}
}

// update changes state.db in one transaction. If more than half of the mapping is in
// use, the transaction may need a larger one, which has to wait for running copies.
// They are ended after copyTimeout.
func (m *image) update(change func(*bolt.Tx) error) error {
	if 2*m.size.Load() > uint64(m.mapping) {
		ended := make(chan struct{})
		timer := time.AfterFunc(m.copyTimeout, func() {
			defer close(ended)
			m.openCopies.abort()
		})
		defer func() {
			if !timer.Stop() {
				<-ended // so that it does not end a copy that begins after this write
			}
		}()
	}
	return m.db.Update(change)
}

// imageReader reads the image exactly as of one capture: a snapshot at Raft's index 7
// must not contain any change of entry 8.
type imageReader struct {
	backup bool // the reader is for a backup
	// outgrown is set when the copy has to end, because state.db needs a larger mapping.
	outgrown atomic.Bool

	mu           sync.Mutex
	tx           *bolt.Tx
	registeredIn *openCopies // the set that contains this reader while tx is open
	inUse        bool        // tx is being copied
	err          error
	released     bool
}

// beginRead opens the read transaction, right after the capture was written.
func (r *imageReader) beginRead(db *bolt.DB, all *openCopies) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.released {
		return
	}
	if r.tx, r.err = db.Begin(false); r.err == nil {
		r.registeredIn = all
		all.add(r)
	}
}

// interrupted returns errOutgrown if the copy has to end.
func (r *imageReader) interrupted() error {
	if r.outgrown.Load() {
		return errOutgrown
	}
	return nil
}

func (r *imageReader) setError(err error) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
}

// startCopy returns the open transaction. The caller may use it until release.
func (r *imageReader) startCopy() (*bolt.Tx, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inUse = true
	return r.tx, r.err
}

// endForGrowth ends a transaction that is not being copied yet, and makes a running
// copy stop at its next record. It must not wait for a copy to begin, because that waits
// for the write that needs the mapping.
func (r *imageReader) endForGrowth() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outgrown.Store(true)
	if !r.inUse && r.tx != nil {
		r.err = errors.Join(errOutgrown, r.close())
	}
}

// release ends the transaction, or prevents it from being opened.
func (r *imageReader) release() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.released = true
	if r.tx == nil {
		return nil
	}
	return r.close()
}

func (r *imageReader) close() error {
	tx := r.tx
	r.tx = nil
	r.registeredIn.remove(r)
	return tx.Rollback()
}
