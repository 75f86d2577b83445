package boltfile

import (
	"fmt"
	"os"
	"unsafe"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// Unmap releases the memory of the pages that this process has read from a database.
// The pages stay in the page cache of the system, and reading them again needs no
// access to the disk, but they no longer count as memory of this process. The open
// transaction keeps the mapping in place.
func Unmap(tx *bolt.Tx) error {
	info := tx.DB().Info()
	size := uintptr(tx.Size())
	size -= size % uintptr(info.PageSize)
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, info.Data, size, unix.MADV_DONTNEED); errno != 0 {
		return fmt.Errorf("release the memory of %s: %w", tx.DB().Path(), errno)
	}
	return nil
}

// prefetch asks the kernel to read a part of a mapped file in one request. bbolt turns
// read-ahead off, so each page that is not cached would take a request of its own.
func prefetch(mapped []byte) {
	start := uintptr(unsafe.Pointer(unsafe.SliceData(mapped)))
	offset := start % uintptr(os.Getpagesize())
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, start-offset, offset+uintptr(len(mapped)), unix.MADV_WILLNEED) // only advice
}

// addressLimit returns the limit on this process's address space in bytes (ulimit -v);
// 0 if there is none.
func addressLimit() uint64 {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_AS, &limit); err != nil || limit.Cur == unix.RLIM_INFINITY {
		return 0
	}
	return limit.Cur
}
