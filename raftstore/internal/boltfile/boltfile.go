// Package boltfile creates, opens, verifies, copies and compacts bbolt files, and manages their memory
// mappings. It does not interpret their records.
package boltfile

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// bbolt reads a database through a memory mapping. When the file outgrows the mapping,
// the next write has to wait until all readers have ended, and new readers wait behind
// it. A snapshot or a backup is a reader for as long as it copies state.db. So a
// database is opened with a mapping that is far larger than the file. The additional
// addresses cost neither memory nor disk space.
const (
	RoomyMapping = 64 << 30
	// tightMapping is the size on 32-bit systems, which have few addresses, and on
	// Windows, where bbolt makes the file as large as its mapping.
	tightMapping = 256 << 20
)

// DefaultMapping returns the size in bytes of a database's mapping in this process.
func DefaultMapping() int64 { return mappingFor(addressLimit()) }

// mappingFor returns the size of a database's mapping in bytes. allowed is the
// limit on the addresses of this process (ulimit -v), 0 for none. With a limit the
// mapping gets an eighth of it, because three databases are open while a snapshot is
// installed, and the memory of the process needs addresses, too.
func mappingFor(allowed uint64) int64 {
	if bits.UintSize == 32 || runtime.GOOS == "windows" {
		return tightMapping
	}
	if allowed > 0 {
		return int64(max(tightMapping, min(RoomyMapping, allowed/8)))
	}
	return RoomyMapping
}

// Open opens a database with a mapping of at least the given size. Every commit is
// synced. The free list is not stored, but rebuilt when the file is opened.
func Open(path string, mapping int64) (*bolt.DB, error) {
	return bolt.Open(path, 0o600, &bolt.Options{
		Timeout: time.Second, NoFreelistSync: true, FreelistType: bolt.FreelistMapType, InitialMmapSize: clampInt(mapping),
		NoSync: !failpoint.SyncsWrites(),
	})
}

// OpenGrowable opens a database with a mapping that leaves it room to grow, and returns
// the size of the mapping. The mapping is at least twice the size of the file, unless
// this process may not have so many addresses.
func OpenGrowable(path string) (db *bolt.DB, mapping int64, err error) {
	mapping = DefaultMapping()
	if info, err := os.Stat(path); err == nil && runtime.GOOS != "windows" {
		mapping = max(mapping, 2*info.Size())
	}
	for {
		db, err = Open(path, mapping)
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

// CatchPanic calls f and turns two kinds of panics into errors: those of bbolt for a
// malformed file, and faults in the memory mapping.
func CatchPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", format.ErrCorrupt, p)
		}
	}()
	return f()
}

// Verify verifies a database without bbolt.
func Verify(path string, visit boltpages.Visitor, finish func() error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := boltpages.Verify(f, info.Size(), visit); err != nil {
		return err
	}
	return finish()
}
