// Package backup saves backups to files, on request and on a schedule. Package raftstore
// defines their format.
package backup

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore"
)

// Describe returns the header of a backup as the API shows it.
func Describe(b raftstore.BackupInfo) wire.Backup {
	return wire.Backup{
		ClusterID: b.ClusterID, Node: b.Node, MadeAt: wire.Time(b.Made.UnixMilli()),
		Revision: b.Revision, Leases: b.Leases, Messages: b.Messages, Bytes: b.Bytes,
	}
}

// Saved describes a file that Target.Save has written.
type Saved struct {
	raftstore.BackupInfo
	// Newer is set if a newer version made the backup, so that only its checksums were verified.
	Newer error
}

// checker is raftstore.CheckBackup or raftstore.ScanBackup.
type checker func(io.ReaderAt, int64) (raftstore.BackupInfo, error)

func save(ctx context.Context, path string, write func(io.Writer) error, check checker) (Saved, error) {
	var saved Saved
	err := disk.WriteFile(path,
		func(f *os.File) error { return write(interruptible{ctx, f}) },
		func(f *os.File) (err error) {
			saved.BackupInfo, err = verify(ctx, f, check)
			if errors.Is(err, raftstore.ErrNewerFormat) {
				saved.Newer, err = err, nil
			}
			return err
		})
	return saved, err
}

// Verify reads and checks a whole backup; see raftstore.CheckBackup.
func Verify(ctx context.Context, f *os.File) (raftstore.BackupInfo, error) {
	return verify(ctx, f, raftstore.CheckBackup)
}

func verify(ctx context.Context, f *os.File, check checker) (raftstore.BackupInfo, error) {
	stat, err := f.Stat()
	if err != nil {
		return raftstore.BackupInfo{}, err
	}
	info, err := check(interruptible{ctx, f}, stat.Size())
	if err != nil && ctx.Err() != nil {
		return info, context.Cause(ctx) // the backup may well be intact
	}
	return info, err
}

// interruptible is a file whose reads and writes fail after a context has ended.
type interruptible struct {
	ctx  context.Context
	file *os.File
}

func (f interruptible) Write(p []byte) (int, error) {
	if err := context.Cause(f.ctx); err != nil {
		return 0, err
	}
	return f.file.Write(p)
}

func (f interruptible) ReadAt(p []byte, offset int64) (int, error) {
	if err := context.Cause(f.ctx); err != nil {
		return 0, err
	}
	return f.file.ReadAt(p, offset)
}
