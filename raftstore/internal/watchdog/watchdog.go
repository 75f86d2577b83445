// Package watchdog times every call to the disk, and decides which of their errors are fatal.
//
// A Raft leader whose disk hangs stays leader for ever, because its goroutines for replication
// continue to send heartbeats (hashicorp/raft#503). So the watchdog reports a hung disk to the node,
// which then drops Raft's traffic, and the others elect another leader. If the disk stays hung, the
// node stops. A sole voter has no successor, so it waits for its disk instead.
package watchdog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
)

const (
	HungAfter  = 2 * time.Second        // the disk counts as hung when Raft has waited this long
	FatalAfter = 10 * time.Second       // the limit for calls that Raft waits for
	CheckEvery = 100 * time.Millisecond // the default of Interval

	// MaxSoftErrors writes in a row that lack disk space are fatal.
	MaxSoftErrors = 3
	// FullDiskRetry is how long a write that must not fail waits before it is tried again.
	FullDiskRetry = 100 * time.Millisecond

	// maxPeriods limits how much time counts between two checks, in periods. If the
	// process was stopped (SIGSTOP, a frozen machine), none of its calls could end,
	// which says nothing about the disk.
	maxPeriods = 5

	// BackgroundTimeout is the limit for calls that Raft does not wait for. Writing the
	// packed renewals of many leases may take seconds, and that is no reason to depose a
	// leader.
	BackgroundTimeout = time.Minute
)

// ErrDisk is wrapped by the error that OnFatal gets if the disk has failed or hangs.
var ErrDisk = errors.New("disk")

// Watchdog times every call to the disk and handles its errors. Set its exported fields before Watch.
type Watchdog struct {
	Interval time.Duration // between two checks; CheckEvery
	OnHung   func(hung bool)
	Stuck    func() error // reports hangs that are not the disk's; may be nil
	OnFatal  func(error)
	Observe  func(op string, took time.Duration) // may be nil

	// MayWait reports whether the node waits for a hung disk. Neither OnHung nor OnFatal then hears of
	// the hang, and OnWaiting is told when it begins and ends. Both may be nil.
	MayWait   func() bool
	OnWaiting func(waiting bool)

	waiting atomic.Bool // see Waiting

	mu                sync.Mutex            // guards the fields below
	inject            func(op string) error // see Inject; may be nil
	next              uint64
	calls             map[uint64]diskCall
	runTimeAtCheck    time.Duration // how long this process had run at lastCheck
	lastCheck         time.Time
	pace              writePace // duration of the writes that Raft waits for
	writes            uint64    // how many of those writes have ended
	consecutiveErrors int       // since the last call that succeeded
	writeErr          error     // the first fatal error, after which nothing is written any more
	fatalReported     bool
}

// diskCall is a running call to the disk.
type diskCall struct {
	op         string
	since      time.Time
	startedAt  time.Duration // run time of the process when the call began
	background bool          // Raft does not wait for it
	reads      bool          // the call only reads
}

// New returns a watchdog. It notices a hang only while Watch runs.
func New() *Watchdog {
	return &Watchdog{Interval: CheckEvery, calls: make(map[uint64]diskCall), lastCheck: time.Now()}
}

// Inject sets a function for tests that runs before each call to the disk. It may block, and its
// error becomes the error of the call. A nil function ends the injection.
func (w *Watchdog) Inject(f func(op string) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inject = f
}

// Write runs a write that Raft waits for. After a fatal error of the disk it only
// returns that error.
func (w *Watchdog) Write(op string, f func() error) error {
	return w.runCall(diskCall{op: op, since: time.Now()}, f)
}

// WriteInBackground runs a write that Raft does not wait for. It returns when the write
// has ended, like the other methods, but the write may take longer.
func (w *Watchdog) WriteInBackground(op string, f func() error) error {
	return w.runCall(diskCall{op: op, since: time.Now(), background: true}, f)
}

// Read runs a read that Raft waits for. It works even after a fatal error of the disk,
// because Raft panics if it cannot read an entry.
func (w *Watchdog) Read(op string, f func() error) error {
	return w.runCall(diskCall{op: op, since: time.Now(), reads: true}, f)
}

// ReadInBackground runs a read that Raft does not wait for, see WriteInBackground.
func (w *Watchdog) ReadInBackground(op string, f func() error) error {
	return w.runCall(diskCall{op: op, since: time.Now(), background: true, reads: true}, f)
}

// Time runs a call that may block like a write that Raft waits for, but that nothing depends on. It
// counts only if it hangs.
func (w *Watchdog) Time(op string, f func()) {
	c := diskCall{op: op, reads: true}
	id, inject, _ := w.beginCall(c) // only writes are refused
	defer w.endCall(id, c)

	if inject != nil {
		_ = inject(op) // it may block, but the call cannot fail
	}
	f()
}

// runCall runs one call and records how long it took and how it ended.
func (w *Watchdog) runCall(c diskCall, f func() error) error {
	id, inject, err := w.beginCall(c)
	if err != nil {
		return err
	}
	err = runInjected(c.op, inject, f)
	w.endCall(id, c)
	if w.Observe != nil {
		w.Observe(c.op, time.Since(c.since))
	}
	w.RecordResult(c.op, err)
	return err
}

// runInjected runs the function that tests have injected, and then the call.
func runInjected(op string, inject func(string) error, f func() error) error {
	if inject != nil {
		if err := inject(op); err != nil {
			return err
		}
	}
	failpoint.At(op, "before")
	err := f()
	failpoint.At(op, "after")
	return err
}

func (w *Watchdog) beginCall(c diskCall) (id uint64, inject func(string) error, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writeErr != nil && !c.reads {
		return 0, nil, w.writeErr
	}
	w.next++
	c.startedAt = w.runTime()
	w.calls[w.next] = c
	return w.next, w.inject, nil
}

// WriteError returns the fatal error after which nothing is written any more, or nil.
func (w *Watchdog) WriteError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writeErr
}

func (w *Watchdog) endCall(id uint64, c diskCall) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !c.background && !c.reads {
		w.writes++
		w.pace.addWrite(w.runTime() - w.calls[id].startedAt)
	}
	delete(w.calls, id)
}

const (
	slowWrite  = 200 * time.Millisecond // on average; every proposal waits for a write
	fastWrite  = slowWrite / 4
	paceWrites = 8             // the average covers about so many writes
	worstPace  = 2 * slowWrite // the most that one write adds to the average
)

// writePace is a moving average of how long writes take.
type writePace struct {
	mean      time.Duration
	writes    int       // at most paceWrites
	slowSince time.Time // zero if the writes are not slow
}

func (p *writePace) addWrite(took time.Duration) {
	p.mean += (min(took, worstPace) - p.mean) / paceWrites
	p.writes = min(p.writes+1, paceWrites)
	switch {
	case p.mean <= slowWrite:
		p.slowSince = time.Time{}
	case p.slowSince.IsZero():
		p.slowSince = time.Now()
	}
}

// SlowFor returns for how long writes have been slow; 0 if they are not.
func (w *Watchdog) SlowFor() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pace.slowSince.IsZero() {
		return 0
	}
	return max(1, time.Since(w.pace.slowSince))
}

// MeanWrite returns how long writes take on average; worstPace at most.
func (w *Watchdog) MeanWrite() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pace.mean
}

// IsFast says whether writes take at most fastWrite on average.
func (w *Watchdog) IsFast() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pace.writes == paceWrites && w.pace.mean <= fastWrite
}

// RecordResult handles the result of a call. After a failed write the watchdog permits
// no other one, because a failed fsync must never be repeated: the kernel has dropped
// the pages, and the next fsync succeeds without them. bbolt does not say which part of
// a commit failed. Only a write that lacked disk space is forgiven, twice in a row.
func (w *Watchdog) RecordResult(op string, err error) {
	w.mu.Lock()
	if err == nil {
		w.consecutiveErrors = 0
		w.mu.Unlock()
		return
	}
	w.consecutiveErrors++
	soft := IsNoSpace(err) && w.consecutiveErrors < MaxSoftErrors
	err = fmt.Errorf("%w: %s: %w", ErrDisk, describe(op), err)
	if !soft && w.writeErr == nil {
		w.writeErr = err
	}
	w.mu.Unlock()
	if !soft {
		w.ReportFatal(err)
	}
}

// describe names an operation for people. The operations are also released values of a metric's label,
// in which "image" stands for state.db.
func describe(op string) string { return strings.Replace(op, "image", "state.db", 1) }

// IsNoSpace says whether a write failed for lack of disk space. An fsync that failed
// for that reason does not count.
func IsNoSpace(err error) bool {
	path, ok := errors.AsType[*fs.PathError](err)
	return ok && path.Op == "write" && errors.Is(path.Err, syscall.ENOSPC)
}

// ReportFatal calls OnFatal, once.
func (w *Watchdog) ReportFatal(err error) {
	w.mu.Lock()
	first := !w.fatalReported
	w.fatalReported = true
	w.mu.Unlock()
	if first && w.OnFatal != nil {
		w.OnFatal(err)
	}
}

// LongestWait returns how long Raft has waited for the oldest running call.
func (w *Watchdog) LongestWait() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var oldest time.Duration
	for _, c := range w.calls {
		if !c.background {
			oldest = max(oldest, w.runTime()-c.startedAt)
		}
	}
	return oldest
}

// Activity returns how many of Raft's writes have ended, and whether a background write is running.
func (w *Watchdog) Activity() (writes uint64, background bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.calls {
		background = background || c.background && !c.reads
	}
	return w.writes, background
}

// runTime returns how long this process has run, without the time in which it was
// stopped. The caller holds the lock.
func (w *Watchdog) runTime() time.Duration {
	return w.runTimeAtCheck + min(time.Since(w.lastCheck), maxPeriods*w.Interval)
}

// advanceRunTime adds the time since the last check to the run time.
func (w *Watchdog) advanceRunTime() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runTimeAtCheck, w.lastCheck = w.runTime(), time.Now()
}

// overdueCall returns a call that has exceeded its time limit, and how long it has
// taken.
func (w *Watchdog) overdueCall() (diskCall, time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.calls {
		limit := FatalAfter
		if c.background {
			limit = BackgroundTimeout
		}
		if took := w.runTime() - c.startedAt; took > limit {
			return c, took
		}
	}
	return diskCall{}, 0
}

// Watch checks the running calls until ctx ends.
func (w *Watchdog) Watch(ctx context.Context) {
	hung := false
	for range backoff.Ticks(ctx, w.Interval) {
		hung = w.checkCalls(hung)
	}
}

// checkCalls reports when the disk begins or ceases to hang, and when a call has
// exceeded its time limit. It returns whether the disk hangs now.
func (w *Watchdog) checkCalls(was bool) (hung bool) {
	w.advanceRunTime()
	overdue, took := w.overdueCall()
	blocked := w.LongestWait() > HungAfter
	waiting := false
	if blocked || took > 0 {
		waiting = w.MayWait != nil && w.MayWait()
	}
	if w.waiting.Swap(waiting) != waiting && w.OnWaiting != nil {
		w.OnWaiting(waiting)
	}

	stuck := w.Stuck != nil && w.Stuck() != nil
	hung = !waiting && (blocked || stuck)
	if hung != was && w.OnHung != nil {
		w.OnHung(hung)
	}
	if took > 0 && !waiting {
		w.ReportFatal(fmt.Errorf("%w: %s has hung for %s", ErrDisk, describe(overdue.op), took.Round(time.Millisecond)))
	}
	return hung
}

// Waiting reports whether the disk hung at the last check, and the node waits for it.
func (w *Watchdog) Waiting() bool { return w.waiting.Load() }
