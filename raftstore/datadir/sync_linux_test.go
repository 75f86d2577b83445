package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// dirtyPages returns how many pages of a file are in the page cache only.
func dirtyPages(t *testing.T, path string) uint64 {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &stat, 0); err != nil {
		testenv.Unavailable(t, "cachestat of Linux 6.5: %v", err)
	}
	return stat.Dirty + stat.Writeback
}

// copyUnsynced returns a copy of a directory with files as a killed process leaves them: written, and not synced.
func copyUnsynced(t *testing.T, dir string) string {
	t.Helper()
	for range 3 { // another process may sync the whole file system
		path := t.TempDir()
		must(t, os.CopyFS(path, os.DirFS(dir)))
		if dirtyPages(t, filepath.Join(path, logName)) > 0 {
			return path
		}
	}
	testenv.Missing(t, "a file system that shows unsynced pages at %s", os.TempDir())
	return ""
}

func TestStartSyncsWhatAKilledProcessLeft(t *testing.T) {
	var fs unix.Statfs_t
	must(t, unix.Statfs(os.TempDir(), &fs))
	if fs.Type == unix.TMPFS_MAGIC { // it has no disk to sync to
		t.Setenv("TMPDIR", "/var/tmp")
	}

	path := copyUnsynced(t, crashedWithJournal(t))
	openDir(t, path)
	for _, name := range []string{logName, statedb.FileName, journalName} {
		if n := dirtyPages(t, filepath.Join(path, name)); n > 0 {
			t.Errorf("%d pages of %s are not synced", n, name)
		}
	}
}
