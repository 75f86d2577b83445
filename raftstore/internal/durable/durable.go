// Package durable creates, replaces and renames files so that a crash leaves either the old state or
// the new one. Each step has a failpoint.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
)

// TempSuffix is the suffix of files that are not complete yet.
const TempSuffix = ".new"

// SyncDir makes the creation and renaming of files in a directory durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// Rename renames a file that was synced, and makes the new name durable.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	failpoint.At("file", "renamed")
	return SyncDir(filepath.Dir(to))
}

// ReplaceFile replaces the content of a file. After a crash the file has either the old
// content or the new one.
func ReplaceFile(path string, content []byte) error {
	if err := writeSynced(path+TempSuffix, content); err != nil {
		return err
	}
	return Rename(path+TempSuffix, path)
}

// writeSynced writes a file and syncs its content. Its name is not durable before
// SyncDir.
func writeSynced(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err := f.Write(content); err != nil {
		f.Close()
		return err
	}
	failpoint.At("file", "written")
	if err := f.Sync(); err != nil {
		f.Close()
		return err
	}
	failpoint.At("file", "synced")
	return f.Close()
}

// MakeDir creates a directory and its missing parents, and makes them durable.
func MakeDir(path string) error {
	if info, err := os.Stat(path); err == nil {
		if !info.IsDir() {
			return fmt.Errorf("%s is not a directory", path)
		}
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(path)
	if err := MakeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	failpoint.At("directory", "made")
	return SyncDir(parent)
}
