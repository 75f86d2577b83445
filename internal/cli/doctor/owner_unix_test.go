//go:build unix

package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestDoctorComparesOwners(t *testing.T) {
	for _, test := range []struct {
		name   string // of the one entry with another owner
		warned bool
	}{{"raft.db", true}, {"snapshots/1/state", true}, {"lost+found", false}, {".", false}} {
		files := fstest.MapFS{}
		for name, mode := range map[string]fs.FileMode{
			".": fs.ModeDir, "raft.db": 0, "lost+found": fs.ModeDir, "snapshots": fs.ModeDir, "snapshots/1": fs.ModeDir, "snapshots/1/state": 0,
		} {
			files[name] = &fstest.MapFile{Mode: mode, Sys: &syscall.Stat_t{Uid: 990, Gid: 991}}
		}
		files[test.name].Sys = &syscall.Stat_t{}
		got := compareOwners("/my data", files)
		if text := fmt.Sprint(got); (got != nil) != test.warned ||
			test.warned && (!strings.Contains(text, test.name+" in it to user root") || !strings.Contains(text, "chown -R 990:991 '/my data'")) {
			t.Errorf("%s: %v", test.name, got)
		}
	}
}

func TestDoctorNoticesAFirstRunAsRoot(t *testing.T) {
	testenv.NeedRoot(t)
	dir := t.TempDir()
	for _, name := range dataFiles {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chown(dir, 990, 991); err != nil {
		testenv.Missing(t, "the privilege to change owners: %v", err)
	}
	if got := fmt.Sprint(checkDataDir(dir)); !strings.Contains(got, "chown -R 990:991") || strings.Contains(got, "ok data") {
		t.Error(got)
	}
}
