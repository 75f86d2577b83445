package disk

import (
	"syscall"
	"testing"
)

// Like some network file systems, /proc responds to the sync of a directory with EINVAL.
func TestDirectoryThatCannotBeSyncedIsNoError(t *testing.T) {
	if err := SyncDirectory("/proc"); err != nil {
		t.Error(err)
	}
}

func TestLockEndsWhileAChildStillHasItsDescriptor(t *testing.T) {
	dir := t.TempDir()
	first, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(first.(lock).dir.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)

	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}
