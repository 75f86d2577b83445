package durable

import (
	"errors"
	"os"
	"path/filepath"
)

// SpoolPattern is the name pattern of spools.
const SpoolPattern = "spool-*" + TempSuffix

// Spool is a temporary file in the data directory, such as a backup in transit or the copy of a
// database. It is useless after the process has ended.
type Spool struct{ *os.File }

// NewSpool creates a spool in a directory.
func NewSpool(dir string) (Spool, error) {
	f, err := os.CreateTemp(dir, SpoolPattern)
	return Spool{f}, err
}

// Close closes and removes the file.
func (s Spool) Close() error { return errors.Join(s.File.Close(), os.Remove(s.Name())) }

// RemoveSpools removes the spools that a crashed process has left behind.
func RemoveSpools(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, SpoolPattern))
	for _, name := range names {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}
