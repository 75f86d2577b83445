package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// watchWorkload measures how long a change takes to reach the last of many watchers.
func watchWorkload() *workload {
	const ours, theirs, lossy = "rollcall, server-sent events", "etcd, Watch", "Redis, keyspace notifications"
	return &workload{
		name:  "watch",
		title: "Watches",
		about: "500 watchers of one service, each over a connection of its own; one of its leases is granted or released every 50 ms. The time runs from sending the change until the last watcher has received it.",
		columns: []column{
			{"delivery to the last watcher, p50: median (min; max)", formatMillis},
			{"slowest", formatMillis},
			{"write acknowledged, p50", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, ours, handWritten, "once and in order; resumes without a gap", on(measureWatches)},
			{etcdPeer, theirs, handWritten, "once and in order; resumes without a gap", on(measureWatches)},
			{redisPeer, lossy, goRedis, "at most once; lost while disconnected", on(measureWatches)},
		},
		ratios: []ratio{
			{work: "a change reaches 500 watchers, p50", ours: ours, theirs: theirs, peer: "etcd", lowerWins: true},
			{work: "a change reaches 500 watchers, p50", ours: ours, theirs: lossy, peer: "Redis*", lowerWins: true},
		},
	}
}

// measureWatches grants and ends one lease in turn. After each change it waits until every
// watcher has seen it.
func measureWatches(ctx context.Context, b *bench, s system) (sample, error) {
	counter := &changeCounter{want: b.size.watchers}
	ctx, stop, err := startWatchers(ctx, s, 0, b.size.watchers, "watch", counter.noteChange)
	defer stop()
	if err != nil {
		return nil, err
	}
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	w, err := s.openWriter(ctx, leader)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	delivered, acknowledged := driver.NewHistogram(), driver.NewHistogram()
	tick := time.NewTicker(b.size.changeEvery)
	defer tick.Stop()
	var granted lease
	next := change{id: leaseID("watch", 1)}
	for until := time.Now().Add(b.duration); time.Now().Before(until); <-tick.C {
		all, began := counter.expect(next), time.Now()
		if next.gone {
			err = w.end(ctx, granted)
		} else {
			granted, err = w.grant(ctx, next.id, longTTL)
		}
		if err != nil {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		driver.Record(acknowledged, time.Since(began))
		last, err := receive(ctx, all, seenWithin, "every watcher to see a change")
		if err != nil {
			return nil, err
		}
		driver.Record(delivered, last.Sub(began))
		next.gone = !next.gone
	}
	return sample{percentile(delivered, 50), percentile(delivered, 100), percentile(acknowledged, 50)}, nil
}

// seenWithin is how long a change may take to reach the last watcher, and how long the
// watches may take to begin.
const seenWithin = 30 * time.Second

// startWatchers starts n watchers of a class, on the nodes in turn from the first, and
// returns when all of them listen. The returned context ends when a watch fails. stop ends
// the watchers and waits for them; the caller calls it after an error too.
func startWatchers(ctx context.Context, s system, first, n int, class string, seen func(change)) (_ context.Context, stop func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	ready := make(chan struct{}, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			err := s.watch(ctx, (first+i)%len(s.nodes()), class, sync.OnceFunc(func() { ready <- struct{}{} }), seen)
			cancel(fmt.Errorf("a watch ended: %w", err))
		})
	}
	for until := time.Now().Add(seenWithin); n > 0 && err == nil; n-- {
		_, err = receive(ctx, ready, time.Until(until), "the watches to begin")
	}
	return ctx, func() { cancel(nil); running.Wait() }, err
}

// receive waits for a value. what names the awaited event in errors.
func receive[T any](ctx context.Context, from <-chan T, timeout time.Duration, what string) (value T, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case value = <-from:
		return value, nil
	case <-ctx.Done():
		return value, fmt.Errorf("wait for %s: %w", what, context.Cause(ctx))
	}
}

// changeCounter counts the watchers that have seen the expected change.
type changeCounter struct {
	want int

	mu       sync.Mutex // guards all below
	expected change
	seen     int
	all      chan time.Time
}

// expect sets the change that comes next. The channel receives the time at which the last
// watcher saw it.
func (w *changeCounter) expect(c change) <-chan time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expected, w.seen, w.all = c, 0, make(chan time.Time, 1)
	return w.all
}

// noteChange counts a watcher that saw the expected change, and ignores other changes.
func (w *changeCounter) noteChange(c change) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c != w.expected {
		return
	}
	if w.seen++; w.seen == w.want {
		w.all <- now
	}
}

// silenceWorkload measures how late leases end that all fall silent at once.
func silenceWorkload() *workload {
	return &workload{
		name:  "storm",
		title: "Expiry",
		about: "10,000 leases with a TTL of 5 s stop renewing at the same time. The delay runs from a lease's deadline, one TTL after its last renewal was sent, until a watcher receives its expiry.",
		columns: []column{
			{"expiry delay, last lease: median (min; max)", formatMillis},
			{"p50", formatMillis},
			{"first lease", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", handWritten, "an entry on the disks of a majority, with an end record", on(measureSilence)},
			{etcdPeer, "etcd", handWritten, "one entry per lease on the disks of a majority", on(measureSilence)},
			{redisPeer, "Redis", goRedis, "on the primary's disk; the replicas follow later", on(measureSilence)},
		},
		once:   []string{"etcd"},
		ratios: []ratio{{work: "delay of the last of 10,000 expiries", ours: "rollcall", theirs: "Redis", peer: "Redis*", lowerWins: true}},
	}
}

func measureSilence(ctx context.Context, b *bench, s system) (sample, error) {
	ended, all := make(map[string]time.Time), make(chan struct{}) // the watcher owns the map until it is stopped
	recordEnd := func(c change) {
		now := time.Now()
		if _, twice := ended[c.id]; twice || !c.gone {
			return
		}
		if ended[c.id] = now; len(ended) == b.size.silentLeases {
			close(all)
		}
	}

	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	ctx, stop, err := startWatchers(ctx, s, leader, 1, "storm", recordEnd)
	defer stop()
	if err != nil {
		return nil, err
	}
	leases, renewed, err := b.grantSilent(ctx, s)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if _, err := receive(ctx, all, b.size.silentTTL+setupTime/2, "every lease to expire"); err != nil {
		return nil, err
	}
	stop()
	return lateness(ended, leases, renewed, b.size.silentTTL), nil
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

// lateness returns by how much the last, the median and the first lease ended after
// their TTL.
func lateness(ended map[string]time.Time, leases []lease, renewed []time.Time, ttl time.Duration) sample {
	all := driver.NewHistogram()
	var first, last time.Duration
	for i, l := range leases {
		late := ended[l.id].Sub(renewed[i].Add(ttl))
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
	attemptEvery   = 10 * time.Millisecond  // a write begins, whether or not the earlier ones have ended
	leaderWithin   = 30 * time.Second       // the other nodes must have a new leader within this time
)

// failoverWorkload measures how long no client can write after the leader was killed.
func failoverWorkload() *workload {
	return &workload{
		name:  "failover",
		title: "Failover",
		about: "A grant goes to one of the followers every 10 ms, and the leader gets kill -9. The time runs until a grant that was sent after the kill is acknowledged. " +
			"It mostly shows how long followers wait by default: 200 ms in rollcall, once the leader's port is closed, and 1,000 ms in etcd.",
		columns: []column{
			{"first commit after: median (min; max)", formatMillis},
		},
		entries: []*entry{
			{rollcallPeer, "rollcall", handWritten, "the other two nodes elect a leader", on(measureFailover)},
			{etcdPeer, "etcd", etcdClient, "the other two nodes elect a leader", on(measureFailover)},
		},
		ratios: []ratio{{work: "first write after the leader is killed", ours: "rollcall", theirs: "etcd", peer: "etcd", lowerWins: true}},
	}
}

func measureFailover(ctx context.Context, b *bench, s system) (sample, error) {
	leader, err := s.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWithin)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	acknowledged := make(chan time.Time) // gets the time at which each successful write was sent
	tick := time.NewTicker(attemptEvery)
	defer tick.Stop()
	var killed time.Time
	for begun, done := 0, 0; ; {
		select {
		case <-tick.C:
			begun++
			node, id := (leader+1+begun%(len(s.nodes())-1))%len(s.nodes()), leaseID("hope", begun)
			attempts.Go(func() {
				if sent := time.Now(); grantOnce(ctx, s, node, id) == nil {
					select {
					case acknowledged <- sent:
					case <-ctx.Done():
					}
				}
			})
		case sent := <-acknowledged:
			if done++; done == b.size.writesBeforeKill {
				s.nodes()[leader].Kill()
				killed = time.Now()
			} else if !killed.IsZero() && sent.After(killed) {
				return sample{inMillis(time.Since(killed))}, nil
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a write after the kill: %w", context.Cause(ctx))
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
