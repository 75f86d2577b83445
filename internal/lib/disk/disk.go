// Package disk replaces files atomically and durably, locks directories, and measures free space.
package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

const partSuffix = ".part"

// ErrLocked says that another process has locked a directory.
var ErrLocked = errors.New("the directory is locked")

// WriteFile calls write with a temporary file of mode 0600 next to path, syncs that file and
// renames it. So path is either complete or unchanged. If verify is not nil, it gets the
// synced file, and its error prevents the rename.
func WriteFile(path string, write, verify func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*"+partSuffix)
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err == nil && verify != nil {
		err = verify(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncDirectory(filepath.Dir(path))
}

// Unfinished reports whether name is that of a temporary file of WriteFile, which a crash
// leaves behind, and returns the name that the file was to get.
func Unfinished(name string) (target string, ok bool) {
	name, hidden := strings.CutPrefix(name, ".")
	name, part := strings.CutSuffix(name, partSuffix)
	return strings.TrimSuffix(name, filepath.Ext(name)), hidden && part
}

// SyncDirectory syncs a directory, so that a renamed file keeps its name after a
// power failure. It succeeds on file systems that cannot sync a directory.
func SyncDirectory(path string) error {
	if runtime.GOOS == "windows" { // it denies the sync of a read-only handle
		return nil
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return nil
}

// SyncParents makes the path of a new directory durable, also if a process that was killed has
// created it. A parent that cannot be synced is skipped: this user has hardly changed it.
func SyncParents(path string) {
	path, _ = filepath.Abs(path)
	for parent := filepath.Dir(path); parent != path; path, parent = parent, filepath.Dir(parent) {
		_ = SyncDirectory(parent)
	}
}

// ExplainReadOnly adds the remedy to the error of a read-only file system, which is how the
// sandbox of a systemd unit or a container presents every directory that it does not list.
func ExplainReadOnly(err error) error {
	if !errors.Is(err, syscall.EROFS) {
		return err
	}
	return fmt.Errorf("%w (under systemd, add the directory to the unit's ReadWritePaths; in a container, mount a volume there)", err)
}
