package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize"
)

// CheckLocation refuses a backup directory inside the data directory. It compares the paths
// only, since a call to the file system could hang.
func CheckLocation(dir, dataDir string) error {
	inner, _ := filepath.Abs(dir) // it fails only without a working directory; Rel then fails too
	outer, _ := filepath.Abs(dataDir)
	if rel, err := filepath.Rel(outer, inner); err == nil && filepath.IsLocal(rel) {
		return fmt.Errorf("backup-dir %s is inside data-dir %s, and would be lost with it: choose a directory outside, best on another disk", dir, dataDir)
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
	return fmt.Errorf("%w; backup-dir must be a directory to which user %d can write", err, os.Geteuid())
}

// checkSpace refuses a backup that would leave less than 10 % of the disk free. The disk may
// be that of the data directory, and a node refuses writes below 5 %. Device numbers cannot
// tell whether it is, since volumes can share a pool; but a larger disk must be another one,
// and keeps only 10 % of the smaller one's size.
func (s *Scheduler) checkSpace(bytes int64) error {
	free, size, err := s.cfg.Space(s.cfg.Dir)
	if err != nil || size == 0 {
		return nil //nolint:nilerr // the space is unknown: the write fails if it runs out
	}
	if _, dataSize, err := s.cfg.Space(s.cfg.DataDir); err == nil {
		size = min(size, dataSize)
	}
	if reserve := size / 10; free < uint64(bytes)+reserve {
		return fmt.Errorf("the backup needs %s, and the disk has %s free, of which %s must stay free: free some space, or delete old backups and lower backup-keep",
			humanize.IBytes(uint64(bytes)), humanize.IBytes(free), humanize.IBytes(reserve))
	}
	return nil
}
