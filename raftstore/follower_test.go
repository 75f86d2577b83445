package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// scriptedFollower is a store to which the test sends the requests of a leader.
type scriptedFollower struct {
	*Store
	t      *testing.T
	path   string
	leader *raft.InmemTransport
	fatal  chan error
}

const scriptedTerm = 9

var scriptedHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}

func withFollower(t *testing.T, script func(t *testing.T, f *scriptedFollower)) {
	synctest.Test(t, func(t *testing.T) {
		f := &scriptedFollower{t: t, path: t.TempDir(), fatal: make(chan error, 1)}
		f.open()
		defer func() { f.Close() }()
		script(t, f)
	})
}

func (f *scriptedFollower) open() {
	f.t.Helper()
	_, own := raft.NewInmemTransport("n1")
	_, f.leader = raft.NewInmemTransportWithTimeout("leader", time.Hour)
	f.leader.Connect("n1", own)
	own.Connect("leader", f.leader)
	s, err := Open(Config{Dir: openDir(f.t, f.path), Transport: own, OnFatal: func(err error) { f.fatal <- err }})
	must(f.t, err)
	f.Store = s
}

func (f *scriptedFollower) restart() {
	f.t.Helper()
	must(f.t, f.Close())
	f.open()
}

func (f *scriptedFollower) configuration(own raft.ServerSuffrage) []byte {
	return raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
		{ID: "leader", Address: "leader"}, {ID: raft.ServerID(f.cfg.Dir.Identity().ServerID()), Address: "n1", Suffrage: own},
	}})
}

// grantEntries returns entries that each grant a lease named after their term and index.
func grantEntries(from, to, term uint64) (logs []*raft.Log) {
	for i := from; i <= to; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: entry(grant(fmt.Sprintf("t%d-%d", term, i)))})
	}
	return logs
}

func (f *scriptedFollower) tryAppend(prevTerm, commit uint64, logs []*raft.Log) bool {
	f.t.Helper()
	var resp raft.AppendEntriesResponse
	must(f.t, f.leader.AppendEntries("n1", "n1", &raft.AppendEntriesRequest{
		RPCHeader: scriptedHeader, Term: scriptedTerm, PrevLogEntry: logs[0].Index - 1, PrevLogTerm: prevTerm, Entries: logs, LeaderCommitIndex: commit,
	}, &resp))
	synctest.Wait()
	return resp.Success
}

func (f *scriptedFollower) append(prevTerm, commit uint64, logs []*raft.Log) {
	f.t.Helper()
	if !f.tryAppend(prevTerm, commit, logs) {
		f.t.Fatalf("the entries from %d on were rejected", logs[0].Index)
	}
}

// install sends a snapshot of grantEntries(1, index, 2).
func (f *scriptedFollower) install(index uint64) {
	f.t.Helper()
	source := newMachine(f.t)
	source.ApplyBatch(grantEntries(1, index, 2))
	snapshot, err := source.Snapshot()
	must(f.t, err)
	defer snapshot.Release()
	var stream sink
	must(f.t, snapshot.Persist(&stream))
	backoff.Sleep(f.t.Context(), time.Millisecond) // snapshots are named after the time
	var resp raft.InstallSnapshotResponse
	must(f.t, f.leader.InstallSnapshot("n1", "n1", &raft.InstallSnapshotRequest{
		RPCHeader: scriptedHeader, Term: scriptedTerm, SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: index, LastLogTerm: 2,
		Size: int64(stream.Len()), Configuration: f.configuration(raft.Voter), ConfigurationIndex: 1,
	}, &resp, bytes.NewReader(stream.Bytes())))
	if !resp.Success {
		f.t.Fatalf("the snapshot at %d was rejected", index)
	}
}

// expectApplied checks that the state is that of grantEntries(1, index, 2).
func (f *scriptedFollower) expectApplied(index uint64) {
	f.t.Helper()
	list := leases(f.Store)
	if f.Applied() != index || uint64(len(list)) != index {
		f.t.Errorf("%d entries applied and %d leases, want %d", f.Applied(), len(list), index)
	}
	for _, l := range list {
		if l.ID[:2] != "t2" {
			f.t.Errorf("applied %s, which was never committed", l.ID)
		}
	}
}

func TestFollowerAcceptsEntriesThatOverlapItsSnapshot(t *testing.T) {
	withFollower(t, func(_ *testing.T, f *scriptedFollower) {
		f.install(10)
		f.append(0, 4, grantEntries(1, 4, 2))
		f.append(2, 10, grantEntries(11, 12, 2))
		f.append(2, 10, grantEntries(11, 13, 2))
		f.restart()
		f.append(2, 15, grantEntries(6, 15, 2))
		f.expectApplied(15)
	})
}

func TestRepeatedSnapshotKeepsAcknowledgedEntries(t *testing.T) {
	withFollower(t, func(_ *testing.T, f *scriptedFollower) {
		f.install(10)
		f.append(2, 10, grantEntries(11, 14, 2))
		for _, index := range []uint64{10, 5, 12, 14} {
			f.install(index)
			f.expectApplied(10)
		}
		f.append(2, 15, grantEntries(15, 15, 2))
		f.expectApplied(15)
	})
}

func TestSnapshotReplacesAConflictingLog(t *testing.T) {
	for name, between := range map[string]func(*scriptedFollower){
		"nothing":        func(*scriptedFollower) {},
		"restart":        (*scriptedFollower).restart,
		"newer snapshot": func(f *scriptedFollower) { f.install(11) },
		"compaction and restart": func(f *scriptedFollower) {
			must(f.t, f.log.DeleteRange(1, 10))
			f.restart()
		},
	} {
		for _, last := range []uint64{9, 10, 11, 20} {
			t.Run(fmt.Sprintf("%d entries, then %s", last, name), func(t *testing.T) {
				withFollower(t, func(_ *testing.T, f *scriptedFollower) {
					f.append(0, 0, grantEntries(1, last, 1))
					f.install(10)
					between(f)
					f.append(2, 30, grantEntries(10, 10, 2))
					f.append(2, 30, grantEntries(11, 12, 2))
					f.expectApplied(12)
					f.restart()
					f.append(2, 30, grantEntries(13, 30, 2))
					f.expectApplied(30)
				})
			})
		}
	}
}

func TestFollowerCommitsOnlyWhatTheLeaderConfirmed(t *testing.T) {
	withFollower(t, func(_ *testing.T, f *scriptedFollower) {
		f.append(0, 0, append(grantEntries(1, 5, 2), grantEntries(6, 8, 3)...))
		f.append(2, 8, grantEntries(4, 5, 2))
		f.expectApplied(5)
	})
}

func TestFailedAppendAfterTruncationStopsTheNode(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.append(0, 0, append(grantEntries(1, 5, 2), grantEntries(6, 8, 3)...))
		f.cfg.Dir.Inject(func(op string) error {
			if op == "log append" {
				return &fs.PathError{Op: "write", Err: syscall.ENOSPC}
			}
			return nil
		})
		if f.tryAppend(2, 7, grantEntries(6, 7, 2)) || len(f.fatal) == 0 || !errors.Is(<-f.fatal, ErrDisk) {
			t.Error("the node keeps running, although Raft is wrong about the end of its log")
		}
		f.restart()
		f.append(2, 7, grantEntries(6, 7, 2))
		f.expectApplied(7)
	})
}

func TestGapAfterARepeatedSnapshotIsRepaired(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.install(10)
		must(t, f.log.StoreLogs(grantEntries(14, 15, 2)))
		list, err := f.snapshots.List()
		must(t, err)
		must(t, f.Close())
		_, err = datadir.Open(f.path, "n1")
		storetest.Refused(t, err, snapshots.DirName) // nothing explains the gap

		dir := filepath.Join(f.path, snapshots.DirName)
		must(t, os.CopyFS(filepath.Join(dir, "2-10-0"), os.DirFS(filepath.Join(dir, list[0].ID))))
		f.open()
		f.restart()
		f.expectApplied(10)

		campaign := <-f.leader.Consumer()
		if req := campaign.Command.(*raft.RequestPreVoteRequest); req.LastLogIndex != 0 {
			t.Errorf("it campaigns with a log up to %d, although it has acknowledged 15", req.LastLogIndex)
		}
		campaign.Respond(&raft.RequestPreVoteResponse{}, nil)
		for _, last := range []uint64{14, 15} {
			var resp raft.RequestVoteResponse
			must(t, f.leader.RequestVote("n1", "n1", &raft.RequestVoteRequest{RPCHeader: scriptedHeader, Term: scriptedTerm, LastLogTerm: 2, LastLogIndex: last}, &resp))
			if resp.Granted != (last == 15) {
				t.Errorf("vote for a log up to %d: %v", last, resp.Granted)
			}
		}
		f.append(2, 16, grantEntries(11, 16, 2))
		f.expectApplied(16)
	})
}

func TestHeartbeatOfANewTermWaitsForTheMainLoop(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.append(0, 0, grantEntries(1, 2, 2))
		fastPath, fast := f.gate.FastPath, 0
		f.gate.FastPath = func(rpc raft.RPC) { fast++; fastPath(rpc) }
		term := f.Term() + 1
		for want := range 2 { // only the first heartbeat changes the term
			responses := make(chan raft.RPCResponse, 1)
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("new"), Addr: []byte("new")}
			f.gate.Heartbeat(t.Context(), raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, RespChan: responses})
			must(t, (<-responses).Error)
			if fast != want || f.Term() != term {
				t.Errorf("%d heartbeats took the fast path, want %d; the term is %d, want %d", fast, want, f.Term(), term)
			}
		}
	})
}
