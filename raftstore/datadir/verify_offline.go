package datadir

import (
	"errors"
	"path/filepath"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
)

// VerifyState verifies state.db in a data directory, and changes nothing. Its errors are those of
// VerifyLog.
func VerifyState(dir string) error { return verifyOffline(dir, verifyState) }

func verifyState(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	state := statedb.NewCheck(f.owner())
	if err := boltfile.Verify(filepath.Join(dir, statedb.FileName), state.Visit, state.Finish); err != nil {
		return damage.InFile(dir, statedb.FileName, err)
	}
	return nil
}

// verifyOffline verifies files that a running node changes, so a failure counts only while the
// node is stopped.
func verifyOffline(dir string, verify func(dir string) error) error {
	if verify(dir) == nil { // without the lock, which would keep a node from starting
		return nil
	}
	return whileStopped(dir, func() error { return verify(dir) })
}

// whileStopped calls f with the directory locked, or returns ErrInUse.
func whileStopped(dir string, f func() error) error {
	lock, err := disk.Lock(dir)
	if errors.Is(err, disk.ErrLocked) {
		return ErrInUse
	}
	if err != nil {
		return err
	}
	return errors.Join(f(), lock.Close())
}

// VerifyLog verifies raft.db and its journal in a data directory, and changes nothing. It returns
// a *damage.Error as Open does, or ErrInUse if a running node prevents a verdict.
func VerifyLog(dir string) error { return verifyOffline(dir, verifyLog) }

func verifyLog(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	logs := raftlog.NewCheck(f.owner(), 0)
	if err := boltfile.Verify(filepath.Join(dir, logName), logs.Visit, logs.Finish); err != nil {
		return damage.InFile(dir, logName, err)
	}
	return verifyJournal(dir, logs)
}

// remedyRunning replaces the remedy for the damaged snapshot of a running node.
const remedyRunning = "keep the node running, and check its disk: it replaces the snapshot within an hour, or as soon as another node " +
	"needs it, and would not start with this one"

// VerifySnapshot verifies the newest snapshot in a data directory, and changes nothing. It
// returns a *damage.Error as Open and raftstore.Open do. The node may be running.
func VerifySnapshot(dir string) error {
	var err error
	for range 2 { // a running node may remove a snapshot while it is read
		if err = verifyNewestSnapshot(dir); err == nil {
			return nil
		}
	}

	found, damaged := errors.AsType[*damage.Error](err)
	if damaged && errors.Is(whileStopped(dir, func() error { return nil }), ErrInUse) {
		found.Remedy = remedyRunning
	}
	return err
}

func verifyNewestSnapshot(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	return snapshots.VerifyNewest(dir, f.ClusterID, f.Recovering)
}
