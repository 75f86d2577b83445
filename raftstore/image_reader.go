package raftstore

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
)

// errOutgrown is the error of a copy of state.db that was ended so that the mapping
// could grow. The copy can be started again at once.
var errOutgrown = errors.New("state.db grew beyond its memory map while it was being copied; try again")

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
