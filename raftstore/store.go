// Package raftstore replicates the entries of the registry with hashicorp/raft and
// keeps them on disk.
//
// [Open] starts Raft on a data directory (package datadir), and returns a [Store].
// A Store proposes entries, lets callers read the replica under a lock, waits
// for an index or a revision, and changes Raft's configuration.
//
// The package promises three things. An entry whose [Proposal] succeeded is on the
// disks of a majority. A directory in which a file is missing, empty, truncated,
// damaged or from another node is refused, with the name of the file and a remedy
// ([damage.Error]). A disk that hangs or fails is reported, and a failed write is never
// retried.
//
// The package does not interpret commands and decides nothing about leases: package
// registry does. It does not know the network, because the caller passes in a
// raft.Transport, nor which nodes should be members, which package membership decides.
//
// Its parts are under internal: raftlog keeps the log, statedb the state, and snapshots the
// snapshots. election decides when to elect a leader, replication paces the requests to followers,
// and raftfix lists where the store corrects the behaviour of hashicorp/raft.
package raftstore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/election"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/replication"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
	"github.com/rollcall/rollcall/registry"
)

// drainTimeout bounds how long Close waits for pending proposals.
const drainTimeout = 2 * time.Second

// ErrDisk is wrapped by the error that OnFatal gets if the disk has failed or hangs.
var ErrDisk = watchdog.ErrDisk

// Store replicates the registry's entries and holds this node's replica.
type Store struct {
	cfg       Config
	raft      *raft.Raft
	gate      *raftfix.Gate
	self      raft.ServerID
	timing    election.Timing
	elector   *election.Elector
	snapshots *snapshots.Store
	receiver  *snapshots.Receiver
	log       *raftlog.Store
	stateDB   *statedb.DB
	disk      *watchdog.Watchdog
	machine   *machine
	metrics   *metrics
	progress  *replication.Progress

	proposals     *proposals
	leaderships   *leadershipNotifier
	restores      restoreAdmission
	flushNow      chan struct{} // capacity 1
	logGrown      chan struct{} // capacity 1
	spaceFreed    chan struct{} // capacity 1
	space         measuredSpace
	diskFullSince atomic.Pointer[time.Time] // when the disk became nearly full; nil while it has room
	stuck         atomic.Pointer[error]     // see Stuck
	paused        atomic.Bool               // see Paused
	reloading     sync.Mutex                // see reloadConfig
	transfers     raftfix.Transfers
	refusedLeader atomic.Pointer[refusedLeader]

	// doubtful is the end of the log at the start, if an earlier process may have applied more than
	// its note says; else 0. The note stays as it is until the replica is there.
	doubtful uint64

	cancel       context.CancelFunc
	tasks        sync.WaitGroup
	raftStopping chan struct{} // closed after Raft was told to stop and its transport was closed
	raftStopped  chan struct{} // closed when Raft has stopped
	fatalOnce    sync.Once
	closeOnce    sync.Once
	closeErr     error

	dirMu     sync.Mutex // keeps the directory open during NoteCaughtUp, and guards dirClosed
	dirClosed bool
}

// Open loads the state and starts Raft and the background tasks. A store without a Raft
// configuration waits for Bootstrap, or for a leader that adds this node. If Open
// fails, the caller still has to close the directory.
func Open(cfg Config) (*Store, error) {
	if err := cfg.fillDefaults(); err != nil {
		return nil, err
	}
	if cfg.Dir.Recovering() {
		return nil, fmt.Errorf("open store: %w", ErrRecovering)
	}
	if cfg.Dir.HadGap() {
		cfg.Logger.Warn("the log had a gap after the newest snapshot: this node gets the entries from the leader again", "snapshot", cfg.Dir.SnapshotAtOpen().ID)
	}
	s := newStore(cfg)
	if err := s.start(); err != nil {
		s.metrics.unregister()
		return nil, fmt.Errorf("open store: %w", err)
	}
	return s, nil
}

func newStore(cfg Config) *Store {
	d := cfg.Dir
	s := &Store{
		cfg: cfg, log: d.Log(), stateDB: d.StateDB(), disk: d.Disk(), proposals: new(proposals), leaderships: newLeadershipNotifier(cfg.OnLeader), progress: new(replication.Progress),
		self: raft.ServerID(d.Identity().ServerID()), timing: election.NewTiming(cfg.Multiplier),
		flushNow: make(chan struct{}, 1), logGrown: make(chan struct{}, 1), spaceFreed: make(chan struct{}, 1),
		raftStopping: make(chan struct{}), raftStopped: make(chan struct{}),
	}
	s.elector = election.New(election.Config{
		Self: s.self, Timing: s.timing, Node: s, Transport: cfg.Transport, Logger: cfg.Logger, Failing: cfg.Failing,
		LeadsIn: s.leaderships.leadsIn, VoteFloor: s.log.VoteFloor, MeanWrite: s.disk.MeanWrite, ReloadConfig: s.reloadConfig,
	})
	s.gate = raftfix.NewGate(s.self, s.elector, s.log.Contains)
	s.metrics = newMetrics(s)
	s.disk.OnHung, s.disk.OnFatal, s.disk.Observe = cfg.OnHung, s.reportFatal, s.metrics.observeDiskCall
	s.disk.Stuck = s.Stuck
	s.disk.MayWait, s.disk.OnWaiting = s.IsSoleVoter, s.logDiskWait
	s.disk.Interval = cfg.idlePeriod(watchdog.CheckEvery)
	s.stateDB.LimitTransactions(cfg.Memory.ForTransaction())
	s.log.LimitCache(cfg.cachedLogBytes())
	s.log.LeadsIn = s.leaderships.leadsIn
	s.log.OnAppend = s.progress.Notify
	s.log.OnGrown = func() {
		notify.Wake(s.logGrown)
		s.progress.Notify() // the heartbeat that a follower waits for can carry the entries
	}
	s.machine = &machine{
		node: d.Identity().Node, protect: cfg.Protect, start: time.Now(), stateDB: d.StateDB(), flushBytes: cfg.FlushBytes,
		clusterID: func() string { return d.Identity().ClusterID }, saveRules: d.SetRules,
		onApply: cfg.OnApply, onRestore: s.afterRestore, onFatal: s.reportFatal,
		requestFlush: func() { notify.Wake(s.flushNow) }, hasProposals: s.proposals.hasPending,
		awaitSynced: s.log.AwaitSynced, checkSpace: s.checkFits, memory: cfg.Memory,
	}
	return s
}

// start loads the replica, starts Raft and then every goroutine of the store.
func (s *Store) start() error {
	if err := s.disk.WriteError(); err != nil {
		return err
	}
	if err := s.metrics.register(s.cfg.Registerer); err != nil {
		return err
	}
	if err := s.openSnapshots(); err != nil {
		return fmt.Errorf("open snapshots: %w", err)
	}
	if err := s.loadReplica(); err != nil {
		return err
	}
	s.replay()
	fsm := raftfix.OrderedFSM{BatchingFSM: s.machine, InstallLock: s.receiver.InstallLock(), Stopping: s.raftStopping, CheckNewest: s.snapshots.CheckNewest}
	var err error
	s.raft, err = raft.NewRaft(s.cfg.raftConfig(), fsm, s.log, s.stableStore(), s.snapshots, s.raftTransport())
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	s.gate.Attach(s.raft)
	s.elector.Attach(s.raft, s.gate)
	s.leaderships.observe(s.raft)
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.cfg.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if s.pausesAt(rpc) {
			rpc.Respond(&raft.AppendEntriesResponse{}, ErrNoRoom)
			return
		}
		s.gate.Heartbeat(ctx, rpc)
	})
	detector := &stuckDetector{store: s}
	for _, task := range []func(context.Context){s.disk.Watch, s.flushPeriodically, s.snapshotWhenLogGrows, s.wakeIndexWaiters, s.watchDiskSpace, s.reclaimSpace, s.unmapPeriodically, s.abandonStalledRestores, s.forwardRequests, s.snapshots.Run, detector.run, s.elector.Run} {
		s.tasks.Go(func() { task(ctx) })
	}
	return nil
}

// openSnapshots creates the store of the snapshots and their receiver.
func (s *Store) openSnapshots() (err error) {
	d := s.cfg.Dir
	if err := snapshots.RemoveOlder(d.Path(), d.SnapshotAtOpen().ID); err != nil {
		s.cfg.Logger.Warn("cannot remove an old snapshot; check the permissions of the data directory", "error", err)
	}

	s.snapshots, err = snapshots.Open(snapshots.Config{
		DataDir:     d.Path(),
		Newest:      d.SnapshotAtOpen(),
		Take:        s.Snapshot,
		VerifyEvery: s.cfg.idlePeriod(snapshots.VerifyEvery),
		Logger:      s.cfg.Logger,
		RaftLogger:  Logger(s.cfg.Logger),
		Failing:     s.cfg.Failing,
	})
	if err != nil {
		return err
	}

	s.receiver = snapshots.NewReceiver(s.snapshots, snapshots.ReceiverConfig{
		Gate:       s.gate,
		Transport:  s.cfg.Transport,
		Disk:       s.disk,
		CheckSpace: s.checkFits,
		Prepare:    s.machine.prepareSnapshot,
	})
	s.machine.onInstalled = s.supersedeLog
	return nil
}

func (s *Store) raftTransport() raft.Transport {
	return replication.NewTransport(s.cfg.Transport, replication.Config{
		Log: s.log, CachedBytes: s.cfg.cachedLogBytes(), Elector: s.elector, Gate: s.gate, Progress: s.progress,
		HoldHeartbeats: s.cfg.Multiplier >= 1, OnAccepted: s.cfg.OnAccepted,
	})
}

func (s *Store) stableStore() raft.StableStore {
	return &raftfix.StableStore{StableStore: s.log, SetAll: s.log.SetAll, Disk: s.disk, Stopping: s.raftStopping}
}

// loadReplica fills the replica from state.db. If a crash interrupted the installation
// of the newest snapshot, it installs that snapshot instead.
func (s *Store) loadReplica() error {
	d := s.cfg.Dir
	if !s.stateDB.Covers(d.SnapshotAtOpen().Index) {
		return s.loadSnapshot(d.SnapshotAtOpen())
	}
	if err := snapshots.VerifyCopy(d.Path(), d.SnapshotAtOpen().ID); err != nil {
		return err
	}
	r := s.machine.newReplica()
	if err := d.StateDB().Load(r); err != nil {
		return damage.InFile(d.Path(), statedb.FileName, err)
	}
	if own, of := d.Identity().ClusterID, r.ClusterID(); of != "" && own != of {
		return damage.New(filepath.Join(d.Path(), datadir.NodeFileName), fmt.Sprintf("older than %s, or from another node: it belongs to cluster %q, not to %q", statedb.FileName, own, of), nil)
	}
	s.machine.setReplica(r, d.SnapshotAtOpen().Index, d.SnapshotAtOpen().Term, nil)
	return nil
}

// loadSnapshot installs the newest snapshot, after a crash has interrupted its
// installation.
func (s *Store) loadSnapshot(meta raft.SnapshotMeta) error {
	s.cfg.Logger.Warn("state.db is older than the newest snapshot: installing the snapshot", "snapshot", meta.ID)
	path := snapshots.Path(s.cfg.Dir.Path(), meta.ID)
	_, source, err := s.snapshots.Open(meta.ID)
	if err != nil {
		return damage.New(path, "damaged", err)
	}
	defer source.Close()
	if err := s.machine.restoreSnapshot(source, meta.Index); err != nil {
		return damage.New(path, "damaged", err)
	}
	return nil
}

// reportFatal calls Config.OnFatal, once, with the error after which the node must
// stop.
func (s *Store) reportFatal(err error) {
	s.fatalOnce.Do(func() {
		s.cfg.Logger.Error("this node must stop", "error", err)
		if s.cfg.OnFatal != nil {
			s.cfg.OnFatal(err)
		}
	})
}

// afterRestore is called after another replica took the place of the present one.
func (s *Store) afterRestore(revision uint64) {
	if s.cfg.OnRestore != nil {
		s.cfg.OnRestore(revision)
	}
	s.leaderships.repeat()
}

// Propose hands an encoded entry to Raft. It blocks for at most Config.EnqueueTimeout.
// Entries that are proposed one after the other are in the log in the same order.
func (s *Store) Propose(data []byte) *Proposal {
	return s.propose(raft.Log{Data: data})
}

// propose hands an entry to Raft, and waits for the result in a new goroutine.
func (s *Store) propose(l raft.Log) *Proposal {
	if err := s.proposals.begin(); err != nil {
		return answeredProposal(fmt.Errorf("%w: %w", ErrNotLeader, err))
	}
	p := &Proposal{done: make(chan struct{})}
	p.future = s.raft.ApplyLog(l, s.cfg.EnqueueTimeout)
	go func() {
		defer s.proposals.end()
		p.awaitResult(s.raftStopped)
	}()
	return p
}

// View calls f with the replica under its read lock, so that several views run at the
// same time. mono is the monotonic clock of this process at that moment.
func (s *Store) View(f func(r *registry.Replica, mono time.Duration)) { s.machine.view(f) }

// WithWriteLock calls f with the replica under its write lock, while no entry is
// applied and no view runs. f needs the lock for the methods that change deadlines on
// this replica only, which are those of expiry.Tracker. Everything else changes
// through the log.
func (s *Store) WithWriteLock(f func(r *registry.Replica, mono time.Duration)) {
	s.machine.withWriteLock(f)
}

// AwaitIndex waits until this replica has applied the entry at index.
func (s *Store) AwaitIndex(ctx context.Context, index uint64) error {
	return s.machine.indexWaiters.wait(ctx, s.raftStopped, index, s.Applied)
}

// AwaitRevision waits until this replica has reached the revision.
func (s *Store) AwaitRevision(ctx context.Context, revision uint64) error {
	return s.machine.revisionWaiters.wait(ctx, s.raftStopped, revision, s.machine.revision.Load)
}

// Applied returns the index up to which this node has applied the log. It includes
// entries that Raft never gives to the state machine, such as the first entry of each
// new leader. After a start it begins where Open's replay has ended.
func (s *Store) Applied() uint64 {
	applied, committed := s.machine.applied.Load(), s.Committed()
	if applied >= committed {
		return applied
	}
	return s.log.SkipInternalEntries(applied, committed)
}

// Rules returns the rules level that this node's replica follows.
func (s *Store) Rules() uint32 { return s.machine.rules.Load() }

// Committed returns the highest index that this node knows to be committed.
func (s *Store) Committed() uint64 { return s.log.LimitToSynced(s.raft.CommitIndex()) }

// Leader returns the server id and the address of the leader that this node knows; both
// are empty if it knows none, or has given up on it.
func (s *Store) Leader() (serverID, addr string) {
	if l := s.refusedLeader.Load(); l != nil && l.term > s.Term() && time.Since(l.heard) < 2*s.timing.RaftTimeout() {
		return l.id, l.addr
	}
	if s.elector.LostLeader() {
		return "", ""
	}
	a, id := s.raft.LeaderWithID()
	return string(id), string(a)
}

// Term returns Raft's current term.
func (s *Store) Term() uint64 { return s.raft.CurrentTerm() }

// IsLeader says whether this node believes that it is the leader.
func (s *Store) IsLeader() bool { return s.raft.State() == raft.Leader }

// HoldsLease reports whether this node leads in a term, and a majority has confirmed that so
// recently that there can be no other leader. With round trips above 100 ms it is often false.
// An idle leader keeps its lease only for a minute after a call.
func (s *Store) HoldsLease(term uint64) bool {
	s.progress.Hurry()
	return s.elector.HoldsLease(term)
}

// NoteUnreachable tells the store that a connection to a server could not be opened. If that is the
// leader, and no message of it follows within 200 ms, this node gives up on it.
func (s *Store) NoteUnreachable(serverID string) { s.elector.NoteUnreachable(raft.ServerID(serverID)) }

// SetThrifty tells a leader whether its followers may apply entries up to 50 ms late. If so, it
// leaves the commit index to the next request, and only the fastest majority gets each entry at
// once. That saves messages and syncs under a steady flow of small entries.
func (s *Store) SetThrifty(on bool) { s.progress.SetThrifty(on) }

// Leadership returns the channel on which this node's changes of leadership arrive, in
// order. A newer change replaces one that was not received yet. The channel has one
// reader and is never closed.
func (s *Store) Leadership() <-chan Leadership { return s.leaderships.ch }

// LastContact returns when this node last heard from a leader; zero if never.
func (s *Store) LastContact() time.Time { return s.raft.LastContact() }

// DiskWait returns how long Raft has been waiting for the disk; 0 if it does not wait.
func (s *Store) DiskWait() time.Duration { return s.disk.LongestWait() }

// FreeSpaceLow says whether the disk is nearly full. It is when it lacks the space for the
// log and a margin.
func (s *Store) FreeSpaceLow() bool { return s.diskFullSince.Load() != nil }

// DiskFullFor returns for how long the disk has been nearly full; 0 if it has room.
func (s *Store) DiskFullFor() time.Duration {
	if since := s.diskFullSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// DiskSlowFor returns for how long Raft's writes to the disk have taken more than 200
// ms on average; 0 if they are faster.
func (s *Store) DiskSlowFor() time.Duration { return s.disk.SlowFor() }

// DiskFast says whether Raft's writes to the disk take 50 ms on average, or less.
func (s *Store) DiskFast() bool { return s.disk.IsFast() }

// Close waits for pending proposals, stops Raft and the background tasks, writes
// the journal to raft.db and pending changes to state.db, and closes the directory. A
// second Close waits for the first. If the disk has failed, Close writes nothing and
// returns the error of the disk.
func (s *Store) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

// close stops the parts in the order in which they depend on each other: proposals,
// Raft, the background tasks, the directory.
func (s *Store) close() error {
	s.proposals.pause(ErrClosed)
	poll(drainTimeout, func() bool { return !s.proposals.hasPending() })
	ended := s.raft.Shutdown()
	s.progress.Notify() // ends the wait of idle pipelines
	// Raft closes the transport only after all of its goroutines have ended, and they may be
	// waiting for peers that do not answer.
	err := replication.Close(s.cfg.Transport)
	close(s.raftStopping)
	err = errors.Join(err, ended.Error())
	close(s.raftStopped)
	s.cancel()
	s.tasks.Wait()
	s.metrics.unregister()
	s.machine.dropPartialBackup()
	if moved := s.log.RemoveJournal(); !watchdog.IsNoSpace(moved) { // a journal that stays is read at the next start
		err = errors.Join(err, moved)
	}

	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	s.dirClosed = true
	return errors.Join(err, s.machine.flush(), s.cfg.Dir.Close())
}
