package statedb

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
)

// ErrOutgrown is the error of a copy of state.db that was ended so that the mapping
// could grow. The copy can be started again at once.
var ErrOutgrown = errors.New("state.db grew beyond its memory map while it was being copied; try again")

// copyTimeout is how long a write to state.db that may need a larger mapping waits for
// running copies before it ends them.
const copyTimeout = time.Second

// openCopies holds the long-lived readers of state.db: one for each snapshot, backup
// or compaction that is being written.
type openCopies struct {
	mu   sync.Mutex
	open map[*reader]struct{}
}

func (c *openCopies) add(r *reader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = make(map[*reader]struct{})
	}
	c.open[r] = struct{}{}
}

func (c *openCopies) remove(r *reader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, r)
}

// abort makes all copies fail with ErrOutgrown: a copy that has not begun fails at
// once, the others fail at their next record.
func (c *openCopies) abort() {
	c.mu.Lock()
	open := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	for _, r := range open {
		r.endForGrowth()
	}
}

// update changes state.db in one transaction. If more than half of the mapping is in
// use, the transaction may need a larger one, which has to wait for running copies.
// They are ended after copyTimeout.
func (db *DB) update(change func(*bolt.Tx) error) error {
	if 2*db.size.Load() > uint64(db.mapping) {
		ended := make(chan struct{})
		timer := time.AfterFunc(db.copyTimeout, func() {
			defer close(ended)
			db.openCopies.abort()
		})
		defer func() {
			if !timer.Stop() {
				<-ended // so that it does not end a copy that begins after this write
			}
		}()
	}
	return db.file.Update(change)
}

// reader reads the file exactly as of one capture: a snapshot at Raft's index 7
// must not contain any change of entry 8.
type reader struct {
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
func (r *reader) beginRead(file *bolt.DB, all *openCopies) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.released {
		return
	}

	r.tx, r.err = file.Begin(false)
	if r.err == nil {
		r.registeredIn = all
		all.add(r)
	}
}

// interrupted returns ErrOutgrown if the copy has to end.
func (r *reader) interrupted() error {
	if r.outgrown.Load() {
		return ErrOutgrown
	}
	return nil
}

func (r *reader) setError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
}

// startCopy returns the open transaction. The caller may use it until release.
func (r *reader) startCopy() (*bolt.Tx, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inUse = true
	return r.tx, r.err
}

// endForGrowth ends a transaction that is not being copied yet, and makes a running
// copy stop at its next record. It must not wait for a copy to begin, because that waits
// for the write that needs the mapping.
func (r *reader) endForGrowth() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outgrown.Store(true)
	if !r.inUse && r.tx != nil {
		r.err = errors.Join(ErrOutgrown, r.close())
	}
}

// release ends the transaction, or prevents it from being opened.
func (r *reader) release() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.released = true
	if r.tx == nil {
		return nil
	}
	return r.close()
}

func (r *reader) close() error {
	tx := r.tx
	r.tx = nil
	r.registeredIn.remove(r)
	return tx.Rollback()
}
