package backup

import (
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/raftstore"
)

// File is a backup in a directory.
type File struct {
	Name string
	raftstore.BackupInfo
}

// List returns the backups in a directory, of any cluster and under any name, newest first.
// It reads only their headers. others counts the files that are unreadable or no whole backups.
func List(dir string) (files []File, others int, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, 0, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if stat, err := os.Stat(path); err == nil && !stat.Mode().IsRegular() {
			continue // opening a named pipe would block
		}
		_, unfinished := disk.Unfinished(e.Name())
		if info, ok := readHeader(path); ok && !unfinished {
			files = append(files, File{e.Name(), info})
		} else {
			others++
		}
	}
	sorting.StableFunc(files, func(a, b File) int { return b.Made.Compare(a.Made) })
	return files, others, nil
}
