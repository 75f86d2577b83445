package raftstore

import "github.com/rollcall/rollcall/internal/lib/failing"

const cureDataDir = "check the free space, the permissions and the health of the disk of its data directory"

// The background tasks that the store reports to Config.Failing.
var (
	taskFlush = failing.Task{Name: "flush", Problem: "cannot write changes to state.db", Cure: cureDataDir}

	taskJournal = failing.Task{
		Name: "journal", Problem: "has lost raft.journal and cannot move its entries to raft.db, so a crash would lose them", Cure: cureDataDir,
	}
	taskSnapshot = failing.Task{
		Name: "snapshot", Problem: "cannot take snapshots, so its log grows", Grace: retryCutting,
		Cure: "wait if a restore is under way; otherwise " + cureDataDir,
	}
)
