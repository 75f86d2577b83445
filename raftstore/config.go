package raftstore

import (
	"cmp"
	"errors"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/election"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/raftlogger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Config configures a Store. A zero value stands for the default that is named at the
// field.
type Config struct {
	// Dir is the open data directory. The Store closes it.
	Dir *datadir.Dir
	// Transport carries Raft's traffic. The Store closes it if it has a Close method.
	Transport raft.Transport
	// Multiplier scales the timeouts of elections, see ElectionTimeout. A higher value tolerates
	// longer pauses of the leader, and makes a failover take longer. Default 1.
	Multiplier float64
	Logger     *slog.Logger          // default: discard all messages
	Registerer prometheus.Registerer // default: metrics are not registered
	Failing    *failing.Tasks        // gets the results of background tasks; default: they are only logged

	// ElectAtOnce makes Bootstrap start the first election, which otherwise begins no sooner
	// than 200 ms after Open.
	ElectAtOnce bool

	// Protect lists the rules by which this node decides whether a silent lease may end,
	// see expiry.Tracker.Protect.
	Protect []expiry.Protection

	// OnApply is called with the outcome of each entry, in order, under the write lock
	// of the replica. So it must neither block nor call the Store. The results contain
	// Beats only on the node that proposed the entry.
	OnApply func(registry.Outcome)
	// OnRestore is called with the revision of the new replica after a snapshot has
	// replaced the old one. Like OnApply it runs under the write lock. The events
	// between the two replicas were skipped, and the new replica has no leader yet.
	OnRestore func(revision uint64)
	// OnLeader is called when Raft has lost a leader or learned of one. It must not block.
	OnLeader func()
	// OnAccepted is called when a follower has accepted a request of its pipeline. Meanwhile it gets no
	// heartbeats, so Transport alone cannot tell that it responds. OnAccepted must not block.
	OnAccepted func(raft.ServerID)
	// OnHung is called with true when Raft has waited 2 s for the disk or is stuck (see
	// Store.Stuck), and with false when it continues. In between the node must drop its
	// Raft traffic, so that the others elect another leader. See Store.WaitsForDisk for the exception.
	OnHung func(hung bool)
	// OnFatal is called once, with an error after which the node must stop: the process
	// should report it and exit. The call comes from a goroutine of its own or from the
	// one that uses the disk.
	OnFatal func(error)

	// FreeSpace returns the free space and the size of the disk with the data directory,
	// in bytes. Default: ask the file system.
	FreeSpace func() (free, size uint64, err error)

	// Memory is the memory limit of the process. It scales the default of FlushBytes, the cache of
	// the log and the transactions of state.db. Default: no limit.
	Memory memory.Limit

	// FlushEvery is how often changes are written to state.db, except renewals. A longer
	// period means fewer writes, and a longer replay after a crash. Default 1 s.
	FlushEvery time.Duration
	// FlushBytes is how many bytes of changes may wait before they are written at once.
	// If four times as many wait, entries are applied only as fast as the disk takes the
	// changes. After a mass expiry, its end records and events may add sixteen times as
	// many. Default 8 MiB.
	FlushBytes int
	// SnapshotBytes is how many bytes of log are written before the next snapshot. A
	// higher value means a longer replay after a restart, a lower one means that
	// state.db is copied more often. About half of these bytes stay in the log for
	// lagging followers. Default 64 MiB.
	SnapshotBytes uint64
	// Calm multiplies the periods of the store's background tasks, and the time after
	// which an idle leader tells its followers what is committed. A higher value means
	// less work in an idle cluster, and later answers of followers. Default 1.
	Calm int
	// EnqueueTimeout bounds how long Propose may wait until Raft accepts the entry.
	// Default 50 ms.
	EnqueueTimeout time.Duration
}

func (c *Config) fillDefaults() error {
	if c.Dir == nil || c.Transport == nil {
		return errors.New("open store: a directory and a transport are needed")
	}
	c.Multiplier = cmp.Or(c.Multiplier, 1)
	if c.Multiplier < 0.1 || c.Multiplier > 100 {
		return errors.New("open store: the timeout multiplier must be from 0.1 to 100")
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.FreeSpace == nil {
		c.FreeSpace = func() (free, size uint64, err error) { return disk.Space(c.Dir.Path()) }
	}
	if c.OnAccepted == nil {
		c.OnAccepted = func(raft.ServerID) {}
	}
	c.Calm = cmp.Or(c.Calm, 1)
	c.FlushEvery = cmp.Or(c.FlushEvery, c.idlePeriod(time.Second))
	c.FlushBytes = cmp.Or(c.FlushBytes, c.Memory.Buffer(8<<20))
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, failpoint.Tuned("snapshot-bytes", 64<<20))
	c.EnqueueTimeout = cmp.Or(c.EnqueueTimeout, 50*time.Millisecond)
	return nil
}

// ElectionTimeout returns how long followers wait for a message of their leader before they
// elect another one: 1 s. A multiplier below 1 scales all of that time, and a higher one 300 ms of it.
func ElectionTimeout(multiplier float64) time.Duration { return election.Timeout(multiplier) }

// cachedLogBytes returns how many bytes of the newest entries stay in memory.
func (c *Config) cachedLogBytes() int { return c.Memory.Buffer(raftlog.WindowBytes) }

// entriesPerRequest returns how many entries Raft reads at once for a follower that lags. Each may
// have about a MiB.
func (c *Config) entriesPerRequest() int {
	return max(minBatchEntries, c.Memory.Buffer(batchEntries<<20)>>20)
}

// idlePeriod returns the period of a background task, multiplied by Calm.
func (c *Config) idlePeriod(period time.Duration) time.Duration {
	return period * time.Duration(c.Calm)
}

const (
	commitTimeout   = 5 * time.Millisecond
	batchEntries    = 256
	minBatchEntries = 16
	// minTrailing is how many entries stay in the log at least after a snapshot.
	minTrailing = 512
	never       = 365 * 24 * time.Hour
)

// raftConfig returns Raft's configuration. docs/internals/benchmarks.md shows what these values
// achieve.
func (c *Config) raftConfig() *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.Dir.Identity().ServerID())
	election.NewTiming(c.Multiplier).Configure(r)
	r.CommitTimeout = c.idlePeriod(commitTimeout)
	r.BatchApplyCh = true
	r.MaxAppendEntries = c.entriesPerRequest()
	// A node that was removed keeps running and reports it. The operator stops it.
	r.ShutdownOnRemove = false
	r.TrailingLogs = minTrailing
	// The store triggers snapshots by bytes of log, not Raft by its count of entries.
	r.SnapshotInterval, r.SnapshotThreshold = never, 1<<62
	// state.db is newer than the snapshots, and is loaded before Raft starts.
	r.NoSnapshotRestoreOnStart = true
	r.NoLegacyTelemetry = true
	r.Logger = Logger(c.Logger)
	return r
}

// Logger returns a logger for hashicorp's packages that writes to l.
func Logger(l *slog.Logger) hclog.Logger { return raftlogger.New(l, raftfix.ErrFollowerLags) }

// reloadConfig changes the configuration of the running Raft.
func (s *Store) reloadConfig(change func(*raft.ReloadableConfig)) error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	c := s.raft.ReloadableConfig()
	change(&c)
	return s.raft.ReloadConfig(c)
}
