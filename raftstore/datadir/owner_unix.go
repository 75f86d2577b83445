//go:build unix

package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
)

// restoreOwner gives the files that root has created in a data directory to the owner of
// raft.db, the one file that is never replaced. That user controls the directory, so links
// are left alone.
func restoreOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	log, err := os.Stat(filepath.Join(dir, logName))
	if err != nil {
		return nil // the directory was moved or deleted while it was open
	}
	owner := log.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(name, "/")
		if top = strings.TrimSuffix(top, durable.TempSuffix); top != NodeFileName && !slices.Contains(dataFiles, top) {
			return nil
		}
		if err != nil || !e.IsDir() && !e.Type().IsRegular() {
			return err
		}
		return chownFromRoot(root, name, owner)
	})
	if err != nil {
		return fmt.Errorf("return the files to their owner: %w; run chown -R %d:%d %s", err, owner.Uid, owner.Gid, dir)
	}
	return nil
}

// chownFromRoot works on an open file, so that the file cannot be swapped after the check.
func chownFromRoot(root *os.Root, name string, owner *syscall.Stat_t) error {
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if stat := info.Sys().(*syscall.Stat_t); stat.Uid != 0 || !info.IsDir() && stat.Nlink > 1 {
		return nil
	}
	if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}
	return f.Sync()
}
