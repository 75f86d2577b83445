package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/metrics"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore"
)

const (
	readyTimeout   = time.Minute      // how long after its start a node may be unready before that counts as a failure
	staggerWindow  = time.Minute      // the nodes spread their first backups over this time
	crashPause     = 2 * time.Minute  // before the next backup, if the process has died during one
	openTimeout    = 10 * time.Second // after this time the first look at the directory counts as failed
	attemptTimeout = 15 * time.Minute // the same for a backup
	stopTimeout    = time.Second      // how long a stopping node waits for the directory
)

var retries = backoff.Exponential{First: 5 * time.Second, Max: 5 * time.Minute}

// TaskName is the name under which failing backups are listed.
const TaskName = "backup"

var (
	taskBackup = failing.Task{
		Name: TaskName, Problem: "cannot make its scheduled backups", Grace: 10 * time.Second,
		Cure: "check that its --backup-dir is writable, that it and the data directory have free space, and that the cluster has a quorum",
	}
	taskPrune = failing.Task{
		Name: "backup_prune", Problem: "cannot delete its old backups",
		Cure: "let the node delete files in its --backup-dir; it tries again after the next backup",
	}
)

// Source is the node whose state is saved.
type Source interface {
	// ClusterID is empty while the node belongs to no cluster.
	ClusterID() string
	// Ready waits until the node is ready, or ctx ends.
	Ready(ctx context.Context) error
	// Rank returns the node's position among the cluster's nodes, from 0 to nodes-1.
	Rank() (rank, nodes int)
	// Copy returns a backup with every write that was acknowledged before the call. It fails
	// without a quorum.
	Copy(ctx context.Context) (io.ReadCloser, raftstore.BackupInfo, error)
}

// Config configures a Scheduler. All fields but Dir and Failing are required.
type Config struct {
	Dir      string        // receives the files; if empty, the Scheduler does nothing
	Interval time.Duration // between two backups
	Keep     int           // how many backups of this node and cluster are kept
	Node     string        // id of this node
	DataDir  string        // of this node
	Source   Source
	Space    func(dir string) (free, size uint64, err error) // measures a disk, in bytes
	Failing  *failing.Tasks
	Logger   *slog.Logger
}

// Scheduler makes the scheduled backups of one node. It is a prometheus.Collector.
type Scheduler struct {
	cfg    Config
	status status

	// Only the goroutine of makeBackups uses these.
	resumed bool // the schedule was derived from the files; from then on it follows the monotonic clock
	crashed bool // an earlier process left an unfinished backup; it may have run out of memory
}

// NewScheduler returns a Scheduler. It does not touch the directory before Run.
func NewScheduler(cfg Config) *Scheduler { return &Scheduler{cfg: cfg} }

// Run makes backups until ctx ends. A call to a file system cannot be interrupted, so if the
// directory hangs, Run returns and leaves one goroutine behind.
func (s *Scheduler) Run(ctx context.Context) {
	if s.cfg.Dir == "" {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.makeBackups(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(stopTimeout):
		s.cfg.Logger.Warn("stopping without waiting for the backup directory", "dir", s.cfg.Dir)
	}
}

func (s *Scheduler) makeBackups(ctx context.Context) {
	s.cfg.Logger.Info("this node makes scheduled backups", "dir", s.cfg.Dir, "interval", s.cfg.Interval, "keep", s.cfg.Keep)
	s.attempt(ctx, openTimeout, func() error {
		_, _, err := s.openSeries()
		return err
	})
	s.awaitCluster(ctx)
	var wait time.Duration
	for failures := 0; backoff.Sleep(ctx, wait); {
		if s.attempt(ctx, attemptTimeout, func() (err error) {
			wait, err = s.step(ctx)
			return err
		}) {
			failures = 0
			continue
		}
		failures++
		wait = backoff.HalfJitter(min(retries.Delay(failures), s.cfg.Interval))
	}
}

// attempt runs f and reports whether it succeeded. It logs and counts a failure, also while
// f hangs.
func (s *Scheduler) attempt(ctx context.Context, timeout time.Duration, f func() error) bool {
	fail := func(task failing.Task, err error) {
		if ctx.Err() == nil {
			s.cfg.Failing.Report(task, err)
			s.cfg.Logger.Error("scheduled backups fail; the node keeps trying", "dir", s.cfg.Dir, "error", err)
			s.status.update(func(s *status) { s.failing, s.failed = true, s.failed+1 })
		}
	}
	hung := taskBackup
	hung.Grace = 0 // no second failure follows
	slow := time.AfterFunc(timeout, func() { fail(hung, fmt.Errorf("no result after %v: check whether the directory hangs", timeout)) })
	err := f()
	slow.Stop()
	if err != nil {
		fail(taskBackup, err)
		return false
	}
	s.cfg.Failing.Report(taskBackup, nil)
	s.status.update(func(s *status) { s.failing = false })
	return true
}

// awaitCluster waits until the node belongs to a cluster, and for a while until it is ready.
func (s *Scheduler) awaitCluster(ctx context.Context) {
	for {
		waiting, cancel := context.WithTimeout(ctx, min(readyTimeout, s.cfg.Interval))
		_ = s.cfg.Source.Ready(waiting) // if it is not, the first attempt says why
		cancel()
		if s.cfg.Source.ClusterID() != "" || !backoff.Sleep(ctx, time.Second) {
			return
		}
	}
}

// openSeries checks the directory, deletes what a crash left, and updates the metrics.
func (s *Scheduler) openSeries() (series, listing, error) {
	own := series{s.cfg.Dir, s.cfg.Source.ClusterID(), s.cfg.Node}
	unusable := s.prepareDirectory()
	l, err := own.list() // a read-only directory still has a newest backup
	if len(l.members) > 0 && !s.resumed {
		newest := l.members[len(l.members)-1]
		if now := time.Now(); newest.Made.After(now) {
			newest.Made = now // a time in the future would silence the alert
		}
		s.status.update(func(s *status) { s.made, s.bytes = newest.Made, newest.Bytes })
	}
	if len(l.unfinished) > 0 {
		s.crashed = true
		s.cfg.Logger.Warn("deleting an unfinished backup; if the node crashed while making it, give it more memory", "file", l.unfinished[0])
		if err := removeFiles(l.unfinished...); err != nil {
			s.cfg.Logger.Warn("could not delete an unfinished backup", "error", err)
		}
	}
	if unusable != nil {
		err = unusable
	}
	return own, l, err
}

// step makes a backup, and returns how long to wait for the next one. The first step only
// resumes the schedule.
func (s *Scheduler) step(ctx context.Context) (wait time.Duration, err error) {
	began := time.Now()
	own, l, err := s.openSeries()
	if err != nil {
		return 0, err
	}
	if !s.resumed {
		s.resumed = true
		return s.firstWait(l.members), nil
	}
	if err := s.saveCopy(ctx, own, l.next); err != nil {
		if errors.Is(err, errNoSpace) {
			s.prune(l.members, s.cfg.Keep) // there are more if backup-keep was lowered
		}
		return 0, err
	}
	s.prune(l.members, s.cfg.Keep-1)
	took := time.Since(began)
	return max(s.cfg.Interval-took, min(took, s.cfg.Interval)), nil // slow backups do not run back to back
}

// prune deletes all but the newest keep of the members.
func (s *Scheduler) prune(members []member, keep int) {
	var paths []string
	for _, m := range members[:max(0, len(members)-keep)] {
		paths = append(paths, m.path)
	}
	if err := s.cfg.Failing.Track(taskPrune, removeFiles(paths...)); err != nil {
		s.cfg.Logger.Warn("could not delete an old backup", "error", err)
	}
}

// firstWait returns the time until the first backup of this process. It counts from the newest
// file, so that restarts neither postpone backups nor add any. If that file is from the far
// future, a clock was wrong, and a backup is due.
func (s *Scheduler) firstWait(members []member) time.Duration {
	if len(members) > 0 {
		if age := time.Since(members[len(members)-1].Made); age.Abs() < s.cfg.Interval {
			return s.cfg.Interval - max(0, age)
		}
	}
	var pause time.Duration
	if s.crashed { // do not crash in a loop
		pause = min(crashPause, s.cfg.Interval)
	}
	rank, nodes := s.cfg.Source.Rank()
	return pause + min(staggerWindow, s.cfg.Interval)*time.Duration(rank)/time.Duration(max(1, nodes))
}

// saveCopy adds a verified backup to the series.
func (s *Scheduler) saveCopy(ctx context.Context, own series, number uint64) error {
	began := time.Now()
	backup, info, err := s.cfg.Source.Copy(ctx)
	if err != nil {
		return err
	}
	defer backup.Close()
	if info.ClusterID != own.cluster {
		return errors.New("the cluster's id has changed during the backup")
	}
	if info.Bytes > raftstore.MaxBackup { // it must not replace one that can be restored
		return fmt.Errorf("the backup has %d bytes, but a restore takes at most %d GiB", info.Bytes, raftstore.MaxBackup>>30)
	}
	if err := s.checkSpace(uint64(info.Bytes)); err != nil {
		return err
	}
	path := own.path(number, info.Made)
	check, loaded := raftstore.ScanBackup, !s.crashed && heapCanDouble()
	if loaded {
		check = raftstore.CheckBackup
	}
	saved, err := save(ctx, path, func(w io.Writer) error {
		_, err := io.Copy(w, backup)
		return err
	}, check)
	if err = errors.Join(err, saved.Newer); err != nil {
		return err
	}
	s.status.update(func(s *status) { s.made, s.bytes, s.ok = info.Made, info.Bytes, s.ok+1 })
	s.cfg.Logger.Info("saved a backup", "file", path, "bytes", info.Bytes, "revision", info.Revision,
		"test_load", loaded, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// heapCanDouble reports whether Go's memory limit leaves space for a second replica, and a
// quarter more for garbage.
func heapCanDouble() bool {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()*5/2 < samples[1].Value.Uint64()
}
