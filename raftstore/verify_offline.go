package raftstore

import (
	"errors"
	"path/filepath"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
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
		return nameDamagedFile(dir, statedb.FileName, err)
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
// a *DamageError as OpenDir does, or ErrInUse if a running node prevents a verdict.
func VerifyLog(dir string) error { return verifyOffline(dir, verifyLog) }

func verifyLog(dir string) error {
	f, err := readNodeFile(dir)
	if err != nil {
		return err
	}
	logs := raftlog.NewCheck(f.owner(), 0)
	if err := boltfile.Verify(filepath.Join(dir, logName), logs.Visit, logs.Finish); err != nil {
		return nameDamagedFile(dir, logName, err)
	}
	return verifyJournal(dir, logs)
}
