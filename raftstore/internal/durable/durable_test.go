package durable

import (
	"os"
	"path/filepath"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReplaceFileKeepsTheOldContentIfItFails(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	path := filepath.Join(dir, "file")
	must(t, MakeDir(dir))
	must(t, MakeDir(dir))
	must(t, ReplaceFile(path, []byte("first")))
	must(t, ReplaceFile(path, []byte("second")))
	must(t, os.Mkdir(path+TempSuffix, 0o700)) // which also shows that no temporary file is left
	if ReplaceFile(path, []byte("third")) == nil {
		t.Error("no error without a temporary file")
	}
	if got, err := os.ReadFile(path); string(got) != "second" {
		t.Errorf("the file holds %q, %v", got, err)
	}
}

func TestErrorsAreReturned(t *testing.T) {
	dir := t.TempDir()
	file, missing, dangling := filepath.Join(dir, "file"), filepath.Join(dir, "missing"), filepath.Join(dir, "dangling")
	must(t, os.WriteFile(file, nil, 0o600))
	must(t, os.Symlink(missing, dangling))
	for name, err := range map[string]error{
		"sync a missing directory":            SyncDir(missing),
		"rename a missing file":               Rename(missing, file),
		"make a directory in place of a file": MakeDir(file),
		"make a directory under a file":       MakeDir(filepath.Join(file, "a")),
		"make directories under a dead link":  MakeDir(filepath.Join(dangling, "a", "b")),
	} {
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
