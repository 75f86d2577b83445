package disk

import "testing"

// Like some network file systems, /proc responds to the sync of a directory with EINVAL.
func TestDirectoryThatCannotBeSyncedIsNoError(t *testing.T) {
	if err := SyncDirectory("/proc"); err != nil {
		t.Error(err)
	}
}
