package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/service"
)

// removedName is the file whose presence marks the data directory of a removed node. Only the
// leader that removed a node remembers that, so a later leader would add the node again when its
// machine reboots.
const removedName = "removed"

// isExcluded reports whether a node was removed or fenced. Only an operator can end that.
// A name that is taken does not count, since the other process may be about to stop.
func isExcluded(err error) bool {
	return errors.Is(err, membership.ErrRemoved) || errors.Is(err, membership.ErrFenced)
}

// checkNotRemoved returns membership.ErrRemoved if the data directory has the mark.
func checkNotRemoved(dataDir string) error {
	path := filepath.Join(dataDir, removedName)
	if info, err := os.Lstat(path); dataDir != "" && err == nil && info.Mode().IsRegular() {
		return fmt.Errorf("%w, as %s records: to add it again, start it with an empty data directory", membership.ErrRemoved, path)
	}
	return nil
}

func markRemoved(dataDir string) error {
	f, err := os.OpenFile(filepath.Join(dataDir, removedName), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), disk.SyncDirectory(dataDir))
}

// waitExcluded keeps the process of a closed node alive until ctx ends.
func waitExcluded(ctx context.Context, reason error, dataDir string, state *service.State, log *slog.Logger) {
	if errors.Is(reason, membership.ErrRemoved) && checkNotRemoved(dataDir) == nil {
		if err := markRemoved(dataDir); err != nil {
			log.Error("cannot record that this node was removed; after a restart it may join its cluster again", "error", err)
		}
	}
	state.Exclude(reason)
	log.Error("this process serves nothing and waits to be stopped, because when-removed is wait", "reason", reason)
	debug.FreeOSMemory()
	<-ctx.Done()
}
