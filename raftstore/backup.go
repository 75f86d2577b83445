package raftstore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
)

// MaxBackup is the largest backup that can be restored, in bytes.
const MaxBackup = 16 << 30

// ErrBackup is returned for a stream that is not a complete backup, or that this
// program cannot read.
var ErrBackup = errors.New("not a complete backup")

// ErrNewerFormat is returned for a backup that is intact, but too new for this program.
var ErrNewerFormat = format.ErrNewer

// newerBackupError wraps ErrBackup without calling the backup incomplete.
type newerBackupError struct{ cause error }

func (e newerBackupError) Error() string {
	return "the backup's checksums are correct, but it was made by a newer version of rollcall: use that version to verify or restore it"
}

func (e newerBackupError) Unwrap() []error { return []error{ErrBackup, ErrNewerFormat, e.cause} }

// BackupInfo describes a backup.
type BackupInfo struct {
	ClusterID   string
	Node        string    // the node that made it
	Made        time.Time // on the clock of that node
	Revision    uint64
	Index, Term uint64 // of the last entry in the backup
	Leases      uint64 // number of live leases
	Messages    uint64 // number of waiting messages and dead letters
	Bytes       int64  // size of the backup
	Rules       uint32 // rules level, see core.LatestRules
}

func newBackupInfo(h format.FrameHeader) BackupInfo {
	b := h.Backup
	return BackupInfo{
		ClusterID: h.ClusterID, Node: b.Node, Made: time.UnixMilli(b.Made).UTC(), Revision: b.Revision,
		Index: h.Index, Term: h.Term, Leases: b.Leases, Messages: b.Messages, Bytes: h.StreamSize(), Rules: h.Rules,
	}
}

// Backup is a consistent copy of a replica in a file on this node's disk. It can be
// read once. Close removes the file.
type Backup struct {
	io.Reader
	Info BackupInfo
	file durable.Spool
}

// Close removes the file with the copy.
func (b *Backup) Close() error { return b.file.Close() }

// Backup copies the present state of this node's replica to its disk. The node goes on
// working meanwhile, and a slow reader of the copy delays nothing. The error is
// ErrNoRoom, or another one after which the caller may try again.
func (s *Store) Backup() (*Backup, error) {
	snapshot, err := s.machine.snapshot(forBackup)
	if errors.Is(err, errReplaying) {
		return nil, fmt.Errorf("backup: %w, which needs a leader: try again when this node is ready; "+
			"if most voters are lost permanently, stop it, copy its data directory, and run rollcall cluster recover", err)
	}
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	defer snapshot.Release()
	snapshot.CheckSpace = s.checkRoom
	f, err := durable.NewSpool(s.cfg.Dir.Path())
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	if err := snapshot.Stream(f); err != nil {
		return nil, errors.Join(fmt.Errorf("backup: %w", err), f.Close())
	}
	size := snapshot.Header.StreamSize()
	return &Backup{io.NewSectionReader(f, 0, size), newBackupInfo(snapshot.Header), f}, nil
}

// CheckBackup reads a whole backup of the given size. It verifies the checksums and
// every record, and loads them into a replica, which takes as much memory as a node
// with that state. The error wraps ErrBackup. If it also wraps ErrNewerFormat, the
// checksums are correct, and the BackupInfo has at least the size.
func CheckBackup(f io.ReaderAt, size int64) (BackupInfo, error) {
	return checkBackupWithin(f, size, 0)
}

// checkBackupWithin is CheckBackup for a node. It refuses a backup that exceeds the node's memory.
func checkBackupWithin(f io.ReaderAt, size int64, limit memory.Limit) (BackupInfo, error) {
	info, err := checkBackup(f, size, func(f io.ReaderAt, size int64) error {
		guard := heapGuard{limit: limit}
		return statedb.LoadCopy(f, size, registry.NewReplica("check"), guard.admitRecord)
	})
	if errors.Is(err, ErrNoMemory) {
		err = fmt.Errorf("%w (%s in all): give the nodes more memory, or restore it into a new cluster", ErrNoMemory, humanize.IBytes(uint64(limit)))
	}
	return info, err
}

// ScanBackup is CheckBackup without the replica, so it needs little memory. It finds damaged
// and missing records, but not records that contradict each other.
func ScanBackup(f io.ReaderAt, size int64) (BackupInfo, error) {
	return checkBackup(f, size, func(f io.ReaderAt, size int64) error {
		return statedb.VerifyCopy(context.Background(), f, size)
	})
}

func checkBackup(f io.ReaderAt, size int64, checkCopy func(io.ReaderAt, int64) error) (BackupInfo, error) {
	h, err := checkFrame(f, size)
	if errors.Is(err, ErrNewerFormat) || errors.Is(err, registry.ErrNewerRules) {
		return checkEnvelope(f, size)
	}
	if err == nil {
		err = checkCopy(io.NewSectionReader(f, h.CopyOffset(), int64(h.Length)), int64(h.Length))
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	return newBackupInfo(h), nil
}

// checkEnvelope verifies the checksum of a backup whose header is intact, but of a newer format.
func checkEnvelope(f io.ReaderAt, size int64) (BackupInfo, error) {
	r := &io.LimitedReader{R: io.NewSectionReader(f, 0, size), N: size}
	h, newer := format.ReadHeader(r)
	h.Length = uint64(max(0, r.N-crc32.Size))
	if err := format.ReadFrame(r, h, io.Discard, func(step func() error) error { return step() }); err != nil {
		return BackupInfo{}, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	info := newBackupInfo(h)
	info.Bytes = size
	return info, newerBackupError{newer}
}

// ReadBackupInfo reads only the header of a backup.
func ReadBackupInfo(r io.Reader) (BackupInfo, error) {
	h, err := format.ReadHeader(r)
	if err == nil && !h.IsBackup() {
		err = errNotBackup
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	return newBackupInfo(h), nil
}

// ReadBackupCluster returns the cluster id from the header of a backup, even of a newer rules level.
// The error wraps ErrNewerFormat if the header itself is too new.
func ReadBackupCluster(r io.Reader) (string, error) {
	h, err := format.ReadHeader(r)
	switch {
	case err != nil && !errors.Is(err, registry.ErrNewerRules):
		return "", err
	case !h.IsBackup():
		return "", errNotBackup
	}
	return h.ClusterID, nil
}

var errNotBackup = errors.New("this is the snapshot of a node, not a backup made by rollcall cluster backup")

// checkFrame reads the whole stream and verifies its header, length and checksum.
func checkFrame(f io.ReaderAt, size int64) (format.FrameHeader, error) {
	c := format.NewFrameCheck()
	if _, err := io.Copy(c, io.NewSectionReader(f, 0, size)); err != nil {
		return format.FrameHeader{}, err
	}
	h, err := c.Finish()
	if err == nil && !h.IsBackup() {
		err = errNotBackup
	}
	return h, err
}

// ErrNoRoom is returned when the disk has too little free space for the operation.
// Nothing was changed.
var ErrNoRoom = errors.New("not enough free disk space")

// checkRoom returns ErrNoRoom if less than the margin of the disk would stay free after
// writing so many bytes to the data directory.
func (s *Store) checkRoom(bytes uint64) error {
	free, size, err := s.cfg.FreeSpace()
	if margin := diskSize(size).margin(free); err == nil && free < bytes+margin {
		return fmt.Errorf("%w: %d bytes are needed and %d are free, of which %d must stay free; delete other files or enlarge the disk", ErrNoRoom, bytes, free, margin)
	}
	return nil // if the free space is unknown, the write itself fails when the disk is full
}
