package raftstore

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// dirtyPages returns how many pages of a file are in the page cache only.
func dirtyPages(t *testing.T, path string) uint64 {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &stat, 0); err != nil {
		t.Skipf("cachestat needs Linux 6.5: %v", err)
	}
	return stat.Dirty + stat.Writeback
}

// A copy leaves files as a killed process does: written, and not synced.
func TestStartSyncsWhatAKilledProcessLeft(t *testing.T) {
	path := t.TempDir()
	must(t, os.CopyFS(path, os.DirFS(crashedWithJournal(t))))
	var fs unix.Statfs_t
	must(t, unix.Statfs(path, &fs))
	if fs.Type == unix.TMPFS_MAGIC || dirtyPages(t, filepath.Join(path, logName)) == 0 {
		t.Skip("this file system shows no unsynced pages")
	}
	openDir(t, path)
	for _, name := range []string{logName, imageName, journalName} {
		if n := dirtyPages(t, filepath.Join(path, name)); n > 0 {
			t.Errorf("%d pages of %s are not synced", n, name)
		}
	}
}
