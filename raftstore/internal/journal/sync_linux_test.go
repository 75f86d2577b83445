package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func accountedWrites(t *testing.T) int64 {
	t.Helper()
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return int64(usage.Oublock) * 512 //nolint:unconvert // it has 32 bits on some platforms
}

func TestAppendIsNotAccountedAsTheWholeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "journal")
	if err := os.WriteFile(path, Empty("n1"), 0o600); err != nil {
		t.Fatal(err)
	}
	w, err := Reopen(path, "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	w.Restart(1)
	const appends = 10
	before := accountedWrites(t)
	for range appends {
		if err := errors.Join(w.Append([]byte("entry")), w.Sync()); err != nil {
			t.Fatal(err)
		}
	}
	if each := (accountedWrites(t) - before) / appends; each > Size/8 {
		t.Errorf("the kernel accounts %d bytes for an append", each)
	}
}
