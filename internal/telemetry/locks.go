package telemetry

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lock"
)

const (
	keepFreeLock   = 25 * time.Hour   // how long a free lock keeps its series; it outlasts the pause of a daily job
	briefLock      = 10 * time.Minute // a lock that was used for less, and has been free for longer, gives way to others
	refreshEvery   = time.Minute      // how often series are retired and their places given to others
	lookupsPerLock = 1000             // locks that a scrape looks up before it releases the replica
	namedHolders   = 5                // holders of one lock whose hosts are shown
	// A namespace has at most placesPerFree times as many places as are free, so it takes 80 % of
	// what the others leave.
	placesPerFree = 4
)

var (
	lockHolders      = describe("lock_holders", "Holders of a lock.", "namespace", "lock")
	lockWaiters      = describe("lock_waiters", "Contenders that wait for a lock.", "namespace", "lock")
	lockHeldBy       = describe("lock_held_by", "The first five holders of a lock, by host.", "namespace", "lock", "holder")
	lockAcquisitions = describe("lock_acquisitions_total", "Times a lock was acquired since this node started and caught up.", "namespace", "lock")
	locksUnlisted    = describe("locks_unlisted", "Locks in use that have no series.")
)

type lockSeries struct {
	name         core.Identity
	acquisitions uint64
	since, seen  time.Time // when the lock was first and last known to be in use
}

// Locks is a collector with series for a bounded number of locks. The registry forgets a free lock,
// so the collector keeps its count between turns. A lock in use never loses its series. Per-request
// locks get none, because the registry does not report them.
type Locks struct {
	view  View
	limit int
	wake  chan struct{}

	mu          sync.Mutex // guards the fields below and the series; taken after the replica's lock
	listed      map[core.Identity]*lockSeries
	inNamespace map[string]int // number of listed locks
	queued      bool           // older locks may be waiting for a place, so only refresh lists locks
}

// NewLocks returns a collector for at most limit locks. If limit is not positive, it collects nothing.
func NewLocks(view View, limit int) *Locks {
	return &Locks{
		view: view, limit: limit, wake: make(chan struct{}, 1), queued: true,
		listed: make(map[core.Identity]*lockSeries), inNamespace: make(map[string]int),
	}
}

// Observe takes the acquisitions of an applied entry, like Services.Observe.
func (l *Locks) Observe(acquired []core.Identity, recent bool) {
	if len(acquired) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range acquired {
		if !l.queued {
			l.add(name)
		}
		if one := l.listed[name]; one != nil && recent {
			one.acquisitions++
			one.seen = time.Now()
		}
	}
}

func (l *Locks) hasPlace(ns string) bool {
	return l.inNamespace[ns] < placesPerFree*(l.limit-len(l.listed))
}

func (l *Locks) add(name core.Identity) {
	if l.hasPlace(name.NS) && l.listed[name] == nil {
		name = core.Identity{NS: strings.Clone(name.NS), ID: strings.Clone(name.ID)}
		l.listed[name] = &lockSeries{name: name, since: time.Now(), seen: time.Now()}
		l.inNamespace[name.NS]++
	}
}

func (l *Locks) remove(name core.Identity) {
	delete(l.listed, name)
	if l.inNamespace[name.NS]--; l.inNamespace[name.NS] == 0 {
		delete(l.inNamespace, name.NS)
	}
}

// Reload reports that the replica was replaced, like Services.Reload.
func (l *Locks) Reload() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queued = true
	notify.Wake(l.wake)
}

// Run keeps the list of locks up to date until ctx ends.
func (l *Locks) Run(ctx context.Context) {
	if l.limit > 0 {
		keepRefreshing(ctx, l.wake, l.refresh)
	}
}

// refresh retires old series, and gives free places to the locks with the oldest holders.
func (l *Locks) refresh() {
	var found []lock.Trace
	l.view(func(r *registry.Replica, _ time.Duration) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.retire(r)
		found = r.Locks().InUse(l.hasPlace)
		l.queued = slices.ContainsFunc(found, func(t lock.Trace) bool { return l.listed[t.Name] == nil })
	})
	sorting.Func(found, func(a, b lock.Trace) int { return cmp.Compare(a.Epoch, b.Epoch) })
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range found {
		l.add(t.Name)
	}
	l.queued = len(l.wake) > 0 // the replica was replaced meanwhile
}

// retire removes the locks that have been free for long, and the brief ones of full namespaces.
func (l *Locks) retire(r *registry.Replica) {
	var retired []core.Identity
	now := time.Now()
	for name, one := range l.listed {
		switch usage, free := r.Locks().Usage(name, 0), now.Sub(one.seen); {
		case usage.Regular:
			one.seen = now
		case free > keepFreeLock, free > briefLock && one.seen.Sub(one.since) < briefLock && !l.hasPlace(name.NS):
			retired = append(retired, name)
		}
	}
	for _, name := range retired { // only now, since it changes hasPlace
		l.remove(name)
	}
}

// Describe implements prometheus.Collector.
func (*Locks) Describe(ch chan<- *prometheus.Desc) {
	send(ch, lockHolders, lockWaiters, lockHeldBy, lockAcquisitions, locksUnlisted)
}

// Collect implements prometheus.Collector.
func (l *Locks) Collect(ch chan<- prometheus.Metric) {
	if l.limit <= 0 {
		return
	}
	rows, unlisted := l.read()
	for _, row := range rows {
		ns, name := row.name.NS, row.name.ID
		ch <- gauge(lockHolders, row.Holders, ns, name)
		ch <- gauge(lockWaiters, row.Waiters, ns, name)
		ch <- sample(lockAcquisitions, prometheus.CounterValue, float64(row.acquisitions), ns, name)
		hosts := map[string]int{}
		for _, id := range row.FirstHolders {
			hosts[hostOf(id)]++
		}
		for host, n := range hosts {
			ch <- gauge(lockHeldBy, n, ns, name, host)
		}
	}
	ch <- gauge(locksUnlisted, unlisted)
}

type lockRow struct {
	lockSeries
	lock.Usage
}

// read returns the listed locks, and how many others are in use.
func (l *Locks) read() (rows []lockRow, unlisted int) {
	l.mu.Lock()
	for _, one := range l.listed {
		rows = append(rows, lockRow{lockSeries: *one})
	}
	l.mu.Unlock()
	var all, listed int
	for part := range slices.Chunk(rows, lookupsPerLock) {
		l.view(func(r *registry.Replica, _ time.Duration) {
			all = r.Locks().CountRegular()
			for i := range part {
				if part[i].Usage = r.Locks().Usage(part[i].name, namedHolders); part[i].Regular {
					listed++
				}
			}
		})
	}
	return rows, max(0, all-listed)
}

// hostOf returns the host in a contender's id. Any part of another id may be random, and would
// begin a new series with every turn.
func hostOf(id string) string {
	return cmp.Or(lockname.Host(id), "unknown")
}

// keepRefreshing calls refresh now, periodically, and when woken, until ctx ends.
func keepRefreshing(ctx context.Context, wake <-chan struct{}, refresh func()) {
	tick := time.NewTicker(refreshEvery)
	defer tick.Stop()
	for {
		refresh()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-wake:
		}
	}
}
