package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestVanishedDataDirectoryIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, fatal := filepath.Join(t.TempDir(), "data"), make(chan error, 1)
		openSingle(t, path, func(c *Config) { c.OnFatal = func(err error) { fatal <- err } })
		must(t, os.Rename(path, path+".moved"))
		select {
		case err := <-fatal:
			if !errors.Is(err, os.ErrNotExist) {
				t.Error(err)
			}
		case <-time.After(spaceCheckEvery + time.Second):
			t.Error("the store keeps acknowledging writes")
		}
	})
}
