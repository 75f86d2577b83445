package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/internal/lib/disk"
)

// CheckLocation refuses a backup directory inside the data directory. It compares the paths
// only, since a call to the file system could hang.
func CheckLocation(dir, dataDir string) error {
	inner, _ := filepath.Abs(dir) // it fails only without a working directory; Rel then fails too
	outer, _ := filepath.Abs(dataDir)
	if rel, err := filepath.Rel(outer, inner); err == nil && filepath.IsLocal(rel) {
		return fmt.Errorf("backup-dir %s is inside data-dir %s, and would be lost with it: choose a directory outside, preferably on another disk", dir, dataDir)
	}
	return nil
}

// prepareDirectory creates the directory if it is missing, and checks that it takes files.
func (s *Scheduler) prepareDirectory() error {
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return unusableError(err)
	}
	dir, err := filepath.EvalSymlinks(s.cfg.Dir)
	if err != nil {
		return unusableError(err)
	}
	if dataDir, err := filepath.EvalSymlinks(s.cfg.DataDir); err == nil {
		if err := CheckLocation(dir, dataDir); err != nil {
			return err
		}
	}
	probe, err := os.CreateTemp(dir, ".rollcall-probe-*")
	if err == nil {
		err = errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil {
		return unusableError(err)
	}
	return nil
}

func unusableError(err error) error {
	return fmt.Errorf("%w; backup-dir must be a directory to which user %d can write", disk.ExplainReadOnly(err), os.Geteuid())
}

// spaceMargin is how much of a disk a backup leaves free, unless 5 % is less.
const spaceMargin = 1 << 30

var errNoSpace = errors.New("free some space, or lower backup-keep")

// checkSpace refuses a backup that would fill its disk, or take the space that the data directory needs for
// one more copy of the state. Device numbers cannot tell whether the two directories share their space,
// since volumes can share a pool. So that space is reserved unless the data directory could spare the backup.
func (s *Scheduler) checkSpace(bytes uint64) error {
	free, size, err := s.cfg.Space(s.cfg.Dir)
	if err != nil || size == 0 {
		return nil //nolint:nilerr // the space is unknown: the write fails if it runs out
	}
	reserve := min(size/20, spaceMargin)
	if dataFree, _, err := s.cfg.Space(s.cfg.DataDir); err == nil && dataFree < 2*bytes+reserve {
		reserve += bytes
	}
	if free < bytes+reserve {
		return fmt.Errorf("the backup needs %s, and the disk has %s free, of which %s must stay free: %w",
			humanize.IBytes(bytes), humanize.IBytes(free), humanize.IBytes(reserve), errNoSpace)
	}
	return nil
}
