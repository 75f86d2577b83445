package raftstore

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
)

func TestRecoveryAsRootKeepsTheOwner(t *testing.T) {
	testenv.NeedRoot(t)
	const uid, gid = 1234, 4321
	path, _ := withSnapshot(t, "c")
	if err := filepath.WalkDir(path, func(name string, _ fs.DirEntry, _ error) error { return os.Chown(name, uid, gid) }); err != nil {
		testenv.Missing(t, "the privilege to change owners: %v", err)
	}
	outside := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(outside, nil, 0o600))
	must(t, os.Symlink(outside, filepath.Join(path, snapshots.DirName, "symlink")))
	must(t, os.Link(outside, filepath.Join(path, snapshots.DirName, "hardlink")))
	d := openDir(t, path) // as a server that root has started
	must(t, d.SetOrigin(datadir.Origin{ClusterID: "c"}))
	must(t, d.SetSecured(true))
	must(t, d.Close())
	recovered(t, path)
	must(t, filepath.WalkDir(path, func(name string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		must(t, syscall.Stat(name, &stat))
		if owned := stat.Uid == uid && stat.Gid == gid; owned == strings.HasSuffix(name, "link") {
			t.Errorf("%s belongs to %d:%d", name, stat.Uid, stat.Gid)
		}
		return err
	}))
}

func TestSnapshotsResumeQuietlyAfterDescriptorsRanOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		path := t.TempDir()
		s := openSingle(t, path, func(c *Config) {
			c.SnapshotBytes, c.Logger = 100<<10, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		write := func(seconds int) {
			for range seconds {
				propose(t, s)
				backoff.Sleep(t.Context(), time.Second)
			}
		}
		func() {
			var before syscall.Rlimit
			must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
			must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: before.Max}))
			defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before)) }()
			sendBacklog(t, s, 0, 3) // more than SnapshotBytes
			write(55)
		}()
		write(15)
		must(t, s.Close())
		if n := strings.Count(log.String(), "too many open files"); n == 0 || n > 2 {
			t.Errorf("%d lines in a minute:\n%s", n, &log)
		}
		if left, err := os.ReadDir(filepath.Join(path, snapshots.DirName)); err != nil || len(left) != 1 || strings.HasSuffix(left[0].Name(), ".tmp") {
			t.Errorf("want one snapshot, got %v, %v", left, err)
		}
	})
}
