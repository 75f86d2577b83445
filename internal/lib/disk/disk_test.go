package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFileIsAllOrNothing(t *testing.T) {
	path, errRefused := filepath.Join(t.TempDir(), "a.tar.gz"), errors.New("refused")
	write := func(text string, result error) func(*os.File) error {
		return func(f *os.File) error {
			if target, ok := Unfinished(filepath.Base(f.Name())); !ok || target != "a.tar.gz" {
				t.Errorf("Unfinished(%s) = %q, %v", f.Name(), target, ok)
			}
			_, err := f.WriteString(text)
			return errors.Join(err, result)
		}
	}
	if err := WriteFile(path, write("first", nil), nil); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		WriteFile(path, write("second", errRefused), nil),
		WriteFile(path, write("third", nil), func(*os.File) error { return errRefused }),
	} {
		if !errors.Is(err, errRefused) {
			t.Errorf("got %v", err)
		}
	}
	entries, _ := os.ReadDir(filepath.Dir(path))
	if content, _ := os.ReadFile(path); string(content) != "first" || len(entries) != 1 {
		t.Errorf("the file has %q, and its directory %v", content, entries)
	}
}

func TestMissingDirectoryIsAnError(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	if _, _, err := Space(missing); err == nil || WriteFile(filepath.Join(missing, "a"), nil, nil) == nil {
		t.Error("no error")
	}
	if free, size, err := Space(dir); !errors.Is(err, errors.ErrUnsupported) && (size == 0 || free > size) {
		t.Errorf("Space = %d, %d, %v", free, size, err)
	}
}
