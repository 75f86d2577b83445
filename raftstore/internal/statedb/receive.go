package statedb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// Receive copies the state DB in the stream of a Snapshot to a file beside the present one, and
// syncs it. It refuses the stream of another cluster than clusterID, unless that is empty.
//
// Each piece is a separate call to the disk, because the watchdog's time limit is for a disk that
// stalls, not for copying gigabytes. So the stream must come from a file on the same disk, never
// from the network.
func (db *DB) Receive(source io.Reader, clusterID string) (path string, h format.FrameHeader, err error) {
	path = db.path + durable.TempSuffix
	var f *os.File
	err = db.runCopyStep(func() (err error) {
		h, f, err = beginCopy(source, path, clusterID)
		return err
	})
	if err != nil {
		return path, h, err
	}
	defer f.Close()

	err = format.ReadFrame(source, h, f, func(piece func() error) error {
		return db.runCopyStep(func() error {
			if err := piece(); err != nil {
				return err
			}
			return f.Sync()
		})
	})
	return path, h, err
}

// runCopyStep runs one step of a copy under the watchdog. An invalid stream does not
// count as an error of the disk.
func (db *DB) runCopyStep(step func() error) (err error) {
	failed := db.disk.WriteInBackground("receive snapshot", func() error {
		err = step()
		if _, ok := errors.AsType[*fs.PathError](err); ok {
			return err
		}
		return nil
	})
	if err == nil {
		err = failed
	}
	return err
}

// beginCopy reads the header of a stream, and creates the file for the copy of state.db
// that follows.
func beginCopy(source io.Reader, path, clusterID string) (h format.FrameHeader, f *os.File, err error) {
	if h, err = format.ReadHeader(source); err != nil {
		return h, nil, err
	}
	if clusterID != "" && h.ClusterID != "" && h.ClusterID != clusterID {
		return h, nil, fmt.Errorf("the snapshot belongs to cluster %s, not to %s", h.ClusterID, clusterID)
	}
	f, err = os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	return h, f, err
}
