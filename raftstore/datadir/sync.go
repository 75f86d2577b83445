package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// metaBytes covers both meta pages of a bbolt file, with pages of up to 64 KiB.
const metaBytes = 2 * 64 << 10

// syncFiles makes durable what the start has read and verified. A process that was killed between
// a write and its sync leaves the write in the page cache. The next one acts on it: it acknowledges
// entries, confirms a vote and reuses freed pages, and a power failure must not take that back.
//
// All other files are synced before they get their names, so their directories suffice.
// journal.Reopen syncs the journal.
func (d *Dir) syncFiles() error {
	err := errors.Join(
		syncDB(filepath.Join(d.path, logName)),
		syncDB(filepath.Join(d.path, statedb.FileName)),
		durable.SyncDir(snapshots.Path(d.path, d.snapshot.ID)),
		durable.SyncDir(filepath.Join(d.path, snapshots.DirName)),
		durable.SyncDir(d.path),
	)
	if err != nil {
		return fmt.Errorf("sync the data directory: %w", err)
	}
	return nil
}

// syncDB syncs a database that is not open. It writes the meta pages again first, because after a
// failed sync Linux keeps a page in the cache as if it were on disk. Other pages need no such care:
// bbolt syncs them before it writes the meta page that refers to them.
func syncDB(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	metas, err := io.ReadAll(io.LimitReader(f, metaBytes))
	if err == nil {
		_, err = f.WriteAt(metas, 0)
	}
	if err == nil || watchdog.IsNoSpace(err) { // a copy-on-write file system needs space even to overwrite
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
