package raftfix

import (
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectFault fails the test unless hashicorp/raft has shown the fault.
func expectFault(t *testing.T, shown bool, correction string) {
	t.Helper()
	if !shown {
		t.Errorf("hashicorp/raft no longer has this fault. Remove %s, its item in doc.go and this test, "+
			"and check that the tests of raftstore still pass.", correction)
	}
}

// plain is a hashicorp/raft without corrections, named "self". The test plays the voters "a" and "b".
type plain struct {
	*raft.Raft
	t      *testing.T
	config *raft.Config
	disk   *disk
	peers  *peers
	fsm    *fsm
	// release is closed before Raft shuts down. Calls that hang wait for it.
	release chan struct{}
}

const leaderTerm = 9 // of the requests that the test sends

// newPlain returns a node that is not started yet, so that the test can set its hooks.
func newPlain(t *testing.T) *plain {
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = "self", hclog.NewNullLogger()
	_, memory := raft.NewInmemTransport("self")
	return &plain{
		t: t, config: config, disk: &disk{InmemStore: raft.NewInmemStore()}, fsm: new(fsm), release: make(chan struct{}),
		peers: &peers{InmemTransport: memory, requests: make(chan raft.RPC)},
	}
}

func members(own raft.ServerSuffrage) raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "self", Address: "self", Suffrage: own}}}
}

// bootstrap stores the configuration as entry 1 of term 1.
func (p *plain) bootstrap(own raft.ServerSuffrage) error {
	return raft.BootstrapCluster(p.config, p.disk, p.disk, raft.NewInmemSnapshotStore(), p.peers, members(own))
}

// start starts Raft until the end of the test.
func (p *plain) start(own raft.ServerSuffrage) *plain {
	p.t.Helper()
	must(p.t, p.bootstrap(own))
	var err error
	p.Raft, err = raft.NewRaft(p.config, p.fsm, p.disk, p.disk, raft.NewInmemSnapshotStore(), p.peers)
	must(p.t, err)
	p.t.Cleanup(func() {
		close(p.release)
		time.Sleep(time.Minute) // for goroutines that the shutdown would abandon
		must(p.t, p.Shutdown().Error())
	})
	return p
}

// follow starts a node that has no vote, so that it never campaigns.
func (p *plain) follow() *plain { return p.start(raft.Nonvoter) }

// lead starts a node, and waits until it leads and is idle.
func (p *plain) lead() *plain {
	<-p.start(raft.Voter).LeaderCh()
	synctest.Wait()
	return p
}

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// call passes a request to Raft's main loop, and waits until the node is idle again.
func (p *plain) call(request any) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	p.peers.requests <- raft.RPC{Command: request, Reader: strings.NewReader(""), RespChan: responses}
	defer synctest.Wait()
	return <-responses
}

// append sends the entries from low to high of a term, and reports whether the node has accepted them.
func (p *plain) append(prevTerm, low, high, term, commit uint64) bool {
	req := &raft.AppendEntriesRequest{RPCHeader: headerOf("a"), Term: leaderTerm, PrevLogEntry: low - 1, PrevLogTerm: prevTerm, LeaderCommitIndex: commit}
	for i := low; i <= high; i++ {
		req.Entries = append(req.Entries, &raft.Log{Index: i, Term: term})
	}
	return p.call(req).Response.(*raft.AppendEntriesResponse).Success
}

func (p *plain) mustAppend(prevTerm, low, high, term, commit uint64) {
	p.t.Helper()
	if !p.append(prevTerm, low, high, term, commit) {
		p.t.Fatalf("the entries %d to %d were rejected", low, high)
	}
}

// install sends an empty snapshot that ends at an index of term 2.
func (p *plain) install(index uint64) {
	p.t.Helper()
	time.Sleep(time.Millisecond) // snapshots are named after the time
	must(p.t, p.call(&raft.InstallSnapshotRequest{
		RPCHeader: headerOf("a"), Term: leaderTerm, SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: index, LastLogTerm: 2,
		Configuration: raft.EncodeConfiguration(members(raft.Nonvoter)), ConfigurationIndex: 1,
	}).Error)
}

// votes reports whether the node votes for a candidate whose log ends at an index of term 1.
func (p *plain) votes(candidate string, term, lastIndex uint64) bool {
	req := &raft.RequestVoteRequest{RPCHeader: headerOf(candidate), Term: term, LastLogTerm: 1, LastLogIndex: lastIndex}
	return p.call(req).Response.(*raft.RequestVoteResponse).Granted
}

// disk is a log store and a stable store in memory. Like ours, it allows no gaps in the log.
type disk struct {
	*raft.InmemStore
	hook atomic.Pointer[func(what string) error]
}

// before sets a function that runs before some calls, with "append", "read" or the key of a value.
func (d *disk) before(hook func(what string) error) { d.hook.Store(&hook) }

// fail makes one kind of call fail from now on.
func (d *disk) fail(failing string) {
	d.before(func(what string) error {
		if what == failing {
			return syscall.ENOSPC
		}
		return nil
	})
}

func (d *disk) do(what string, call func() error) error {
	if hook := d.hook.Load(); hook != nil {
		if err := (*hook)(what); err != nil {
			return err
		}
	}
	return call()
}

func (d *disk) IsMonotonic() bool          { return true }
func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *disk) StoreLogs(logs []*raft.Log) error {
	return d.do("append", func() error { return d.InmemStore.StoreLogs(logs) })
}

func (d *disk) GetLog(index uint64, l *raft.Log) error {
	return d.do("read", func() error { return d.InmemStore.GetLog(index, l) })
}

func (d *disk) Set(key, value []byte) error {
	return d.do(string(key), func() error { return d.InmemStore.Set(key, value) })
}

func (d *disk) SetUint64(key []byte, n uint64) error {
	return d.do(string(key), func() error { return d.InmemStore.SetUint64(key, n) })
}

// peers is a transport to voters that agree to everything. Its hooks may be nil.
type peers struct {
	*raft.InmemTransport
	requests     chan raft.RPC
	heartbeat    func(raft.RPC) // Raft's handler
	onAppend     func(to raft.ServerID, req *raft.AppendEntriesRequest)
	onTimeoutNow func()
	pipelineToB  raft.AppendPipeline
}

func (p *peers) Consumer() <-chan raft.RPC                  { return p.requests }
func (p *peers) SetHeartbeatHandler(handler func(raft.RPC)) { p.heartbeat = handler }

func (p *peers) RequestPreVote(_ raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	resp.Term, resp.Granted = req.Term, true
	return nil
}

func (p *peers) RequestVote(_ raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	resp.Term, resp.Granted = req.Term, true
	return nil
}

func (p *peers) AppendEntries(id raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if p.onAppend != nil {
		p.onAppend(id, req)
	}
	resp.Term, resp.Success = req.Term, true
	return nil
}

func (p *peers) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	if p.onTimeoutNow != nil {
		p.onTimeoutNow()
	}
	return nil
}

func (p *peers) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	if id != "b" || p.pipelineToB == nil {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	return p.pipelineToB, nil
}

// fsm is a state machine without state, and its own snapshot.
type fsm struct {
	onPersist func() // may be nil
}

func (*fsm) Apply(*raft.Log) any                   { return nil }
func (*fsm) Restore(io.ReadCloser) error           { return nil }
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) { return f, nil }
func (*fsm) Release()                              {}

func (f *fsm) Persist(raft.SnapshotSink) error {
	if f.onPersist != nil {
		f.onPersist()
	}
	return nil
}
