package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// watchWorkload measures how long a change takes to reach the last of many watchers.
func watchWorkload() *workload {
	return &workload{
		name:  "watch",
		title: "Watches",
		about: "500 watchers of one service, each over a connection of its own; a lease of it comes or goes every 200 ms. From before the change was sent until the last watcher has it, p50 of a run.",
		columns: []column{
			{"the last informed, p50: median (least; most)", formatMillis},
			{"p99", formatMillis},
			{"the change acknowledged, p50", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall, server-sent events, all nodes", "once and in order; resumes without a gap", on(measureWatches)},
			{etcdPeer, "etcd, Watch, all nodes", "once and in order; resumes without a gap", on(measureWatches)},
			{redisAlways, "Redis, keyspace notifications, appendfsync always", "at most once; lost while away", on(measureWatches)},
		},
	}
}

func measureWatches(ctx context.Context, b *bench, s system) (sample, error) {
	watchers, stop, err := startWatchers(ctx, s, b.size.watchers, "watch")
	if err != nil {
		return nil, err
	}
	defer stop()
	w, err := s.openWriter(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	c := changer{writer: w, watchers: watchers, last: driver.NewHistogram(), acknowledged: driver.NewHistogram()}
	if err := c.makeChanges(ctx, b); err != nil {
		return nil, err
	}
	return sample{percentile(c.last, 50), percentile(c.last, 99), percentile(c.acknowledged, 50)}, nil
}

// changer grants and ends one lease in turn. After each change it waits until every
// watcher has seen it.
type changer struct {
	writer       writer
	watchers     *watchers
	last         *driver.Histogram // time until the last watcher had the change
	acknowledged *driver.Histogram // time until the writer had its answer
	lease        lease             // valid while granted is set
	granted      bool
}

func (c *changer) makeChanges(ctx context.Context, b *bench) error {
	next := time.NewTicker(b.size.changeEvery)
	defer next.Stop()
	for until := time.Now().Add(b.duration); time.Now().Before(until); <-next.C {
		if err := c.measureChange(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *changer) measureChange(ctx context.Context) error {
	id := leaseID("watch", 1)
	all := c.watchers.expect(change{id: id, gone: c.granted})
	began := time.Now()
	if err := c.makeChange(ctx, id); err != nil {
		return err
	}
	driver.Record(c.acknowledged, time.Since(began))
	last, err := c.watchers.waitForAll(ctx, all)
	if err == nil {
		driver.Record(c.last, last.Sub(began))
	}
	return err
}

func (c *changer) makeChange(ctx context.Context, id string) (err error) {
	if c.granted {
		err = c.writer.end(ctx, c.lease)
	} else {
		c.lease, err = c.writer.grant(ctx, id, longTTL)
	}
	c.granted = !c.granted
	return err
}

// seenWithin is how long a change may take to reach the last watcher, and how long a
// watch may take to begin.
const seenWithin = 30 * time.Second

var errNotSeen = errors.New("was not heard of by every watcher")

// watchers are several watchers that all wait for the same change.
type watchers struct {
	n     int
	ready chan error // gets one value from each watcher when it listens or has failed

	mu       sync.Mutex // guards all below
	expected change
	seen     int           // watchers that have seen the expected change
	last     time.Time     // when the last of them did
	all      chan struct{} // closed when all of them have
}

// startWatchers starts n watchers of a class, on the nodes in turn, and returns when
// all of them listen. stop ends them and waits for their end.
func startWatchers(ctx context.Context, s system, n int, class string) (w *watchers, stop func(), err error) {
	w = &watchers{n: n, ready: make(chan error, 2*n)} // each watcher sends at most two values
	watching, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	stop = func() { cancel(); running.Wait() }
	for i := range n {
		running.Go(func() {
			err := s.watch(watching, i%len(s.nodes()), class, func() { w.ready <- nil }, w.noteChange)
			w.ready <- err // nobody reads this if the watcher had begun to listen
		})
	}
	timeout := time.NewTimer(seenWithin)
	defer timeout.Stop()
	for range n {
		select {
		case err = <-w.ready:
		case <-timeout.C:
			err = fmt.Errorf("open watches: %w", errNotReady)
		}
		if err != nil {
			stop()
			return nil, nil, err
		}
	}
	return w, stop, nil
}

// expect sets the change that comes next. The channel is closed when every watcher has
// seen it.
func (w *watchers) expect(c change) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expected, w.seen, w.all = c, 0, make(chan struct{})
	return w.all
}

// noteChange counts a watcher that saw the expected change, and ignores other changes.
func (w *watchers) noteChange(c change) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c != w.expected || w.seen == w.n {
		return
	}
	w.seen++
	if w.last = now; w.seen == w.n {
		close(w.all)
	}
}

// waitForAll returns when the last watcher saw the change.
func (w *watchers) waitForAll(ctx context.Context, all <-chan struct{}) (time.Time, error) {
	timeout := time.NewTimer(seenWithin)
	defer timeout.Stop()
	select {
	case <-all:
	case <-timeout.C:
		return time.Time{}, fmt.Errorf("a change %w", errNotSeen)
	case <-ctx.Done():
		return time.Time{}, context.Cause(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last, nil
}

// silenceWorkload measures how late leases end that all fall silent at once.
func silenceWorkload() *workload {
	return &workload{
		name:  "storm",
		title: "Silence",
		about: "10,000 leases of TTL 10 s, all renewed once more and then silent. From when a lease was due, its TTL after its last renewal was sent, until a watcher heard that it is gone.",
		columns: []column{
			{"the last one gone, late by: median (least; most)", formatMillis},
			{"p50", formatMillis},
			{"the first", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", "an entry on the disks of a majority, with a certificate", on(measureSilence)},
			{etcdPeer, "etcd", "an entry a lease on the disks of a majority", on(measureSilence)},
			{redisAlways, "Redis, appendfsync always", "on the one disk; a replica would follow later", on(measureSilence)},
		},
	}
}

func measureSilence(ctx context.Context, b *bench, s system) (sample, error) {
	r := &endRecorder{ended: make(map[string]time.Time), want: b.size.silentLeases, all: make(chan struct{})}
	watchEnded, stop, err := r.startWatch(ctx, s)
	defer stop()
	if err != nil {
		return nil, fmt.Errorf("open a watch: %w", err)
	}
	leases, renewed, err := b.grantSilent(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := waitWhileWatching(ctx, r.all, watchEnded, b.size.silentTTL+time.Minute); err != nil {
		return nil, fmt.Errorf("wait for the ends: %w", err)
	}
	return r.lateness(leases, renewed, b.size.silentTTL), nil
}

// grantSilent grants the leases that will fall silent, and returns when the last
// renewal of each was sent. It grants a tenth of them at a time and then renews all that
// there are. Otherwise the first leases would end while a slow system grants the last.
func (b *bench) grantSilent(ctx context.Context, s system) (leases []lease, renewed []time.Time, err error) {
	writers, err := b.openWriters(ctx, s)
	defer driver.CloseAll(writers)
	if err != nil {
		return nil, nil, err
	}
	for len(leases) < b.size.silentLeases {
		n := min((b.size.silentLeases+9)/10, b.size.silentLeases-len(leases))
		granted, err := grantOver(ctx, writers, "storm", len(leases), n, b.size.silentTTL)
		if err != nil {
			return nil, nil, err
		}
		leases = append(leases, granted...)
		if renewed, err = s.renewOnce(ctx, leases, b.size.silentTTL); err != nil {
			return nil, nil, fmt.Errorf("renew %d leases: %w", len(leases), err)
		}
	}
	return leases, renewed, nil
}

// endRecorder watches the silent leases and records when each one ended.
type endRecorder struct {
	want int
	all  chan struct{} // closed when that many leases have ended

	mu    sync.Mutex
	ended map[string]time.Time // by the id of the lease
}

// startWatch watches at the leader, and returns when the watch has begun. The channel
// gets the error with which the watch ended.
func (r *endRecorder) startWatch(ctx context.Context, s system) (watchEnded <-chan error, stop func(), err error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, func() {}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	ended, ready := make(chan error, 1), make(chan struct{}, 1)
	signalReady := func() {
		select {
		case ready <- struct{}{}:
		default: // it was signalled before
		}
	}
	var watcher sync.WaitGroup
	watcher.Go(func() { ended <- s.watch(ctx, leader, "storm", signalReady, r.recordEnd) })
	return ended, func() { cancel(); watcher.Wait() }, waitWhileWatching(ctx, ready, ended, seenWithin)
}

// waitWhileWatching waits until done has a value or is closed. It fails if the watch
// that should bring this about ends first.
func waitWhileWatching(ctx context.Context, done <-chan struct{}, watchEnded <-chan error, within time.Duration) error {
	timeout := time.NewTimer(within)
	defer timeout.Stop()
	select {
	case <-done:
		return nil
	case err := <-watchEnded:
		return fmt.Errorf("the watch ended: %w", err)
	case <-timeout.C:
		return errNotSeen
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *endRecorder) recordEnd(c change) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, twice := r.ended[c.id]; twice || !c.gone {
		return
	}
	if r.ended[c.id] = now; len(r.ended) == r.want {
		close(r.all)
	}
}

// lateness returns by how much the last, the median and the first lease ended after
// their TTL.
func (r *endRecorder) lateness(leases []lease, renewed []time.Time, ttl time.Duration) sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := driver.NewHistogram()
	var first, last time.Duration
	for i, l := range leases {
		late := r.ended[l.id].Sub(renewed[i].Add(ttl))
		driver.Record(all, late)
		if i == 0 || late < first {
			first = late
		}
		last = max(last, late)
	}
	return sample{inMillis(last), percentile(all, 50), inMillis(first)}
}

const (
	attemptTimeout = 500 * time.Millisecond // of one write while there is no leader
	retryAfter     = 10 * time.Millisecond  // wait after a write that failed
	leaderWithin   = 30 * time.Second       // the other nodes must have a new leader within this time
)

// failoverWorkload measures how long no client can write after the leader was killed.
func failoverWorkload() *workload {
	return &workload{
		name:  "failover",
		title: "Failover",
		about: "kill -9 of the leader while 16 connections to the other two nodes write grants, each attempt for at most 500 ms: until the first that was sent after the kill is acknowledged.",
		columns: []column{
			{"first commit after: median (least; most)", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", "the other two nodes elect", on(measureFailover)},
			{etcdPeer, "etcd", "the other two nodes elect", on(measureFailover)},
		},
	}
}

func measureFailover(ctx context.Context, b *bench, s system) (sample, error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWithin)
	defer cancel()
	f := &failover{ready: make(chan struct{}, b.size.failoverWriters), firstCommit: make(chan time.Time, 1)}
	writing, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i := range b.size.failoverWriters {
		node := (leader + 1 + i%(len(s.nodes())-1)) % len(s.nodes())
		writers.Go(func() { f.writeUntilCommit(writing, s, node, i) })
	}
	defer writers.Wait()
	defer stop()
	return f.killLeader(ctx, s.nodes()[leader], b.size.failoverWriters)
}

// failover is shared by the writers that write before and after the leader is killed.
type failover struct {
	ready       chan struct{}  // gets one value from each writer after its first write
	firstCommit chan time.Time // when the first write after the kill was acknowledged

	mu     sync.Mutex
	killed time.Time // zero before the kill
}

// killLeader lets every writer write once, kills the leader, and waits for the first
// commit after that.
func (f *failover) killLeader(ctx context.Context, leader *process, writers int) (sample, error) {
	for range writers {
		select {
		case <-f.ready:
		case <-ctx.Done():
			return nil, fmt.Errorf("before the kill: %w", context.Cause(ctx))
		}
	}
	f.mu.Lock()
	leader.kill()
	f.killed = time.Now()
	f.mu.Unlock()
	select {
	case at := <-f.firstCommit:
		return sample{inMillis(at.Sub(f.killed))}, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("no commit since the leader was killed: %w", context.Cause(ctx))
	}
}

// isAfterKill says that a write sent at that time was sent after the kill.
func (f *failover) isAfterKill(sent time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.killed.IsZero() && sent.After(f.killed)
}

// writeUntilCommit grants one lease after the other until a grant that was sent after
// the kill is acknowledged.
func (f *failover) writeUntilCommit(ctx context.Context, s system, node, number int) {
	wrote := false
	for n := number; ctx.Err() == nil; n += 1000 {
		sent := time.Now()
		if err := grantOnce(ctx, s, node, leaseID("hope", n)); err != nil {
			_ = sleep(ctx, retryAfter) // fails when ctx ends, which ends this loop, too
			continue
		}
		if f.isAfterKill(sent) {
			select {
			case f.firstCommit <- time.Now():
			default: // another writer was first
			}
			return
		}
		if !wrote {
			wrote = true
			f.ready <- struct{}{}
		}
	}
}

// grantOnce makes one attempt to grant, over a connection of its own.
func grantOnce(ctx context.Context, s system, node int, id string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	w, err := s.openWriter(ctx, node)
	if err != nil {
		return err
	}
	defer w.Close()
	_, err = w.grant(ctx, id, longTTL)
	return err
}
