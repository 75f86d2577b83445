package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Phases of a run with watchers, in order.
const (
	PhaseConnect = "connect"
	PhaseChange  = "change"
)

// WatchConfig says how many watchers see how many changes.
type WatchConfig struct {
	Target
	Watchers int           // watchers of a service that only this run uses
	Duration time.Duration // how long to make changes
	Every    time.Duration // time between two changes. In turn, one lease is granted and ended. A change waits until all watchers have the previous one
}

// WatchResult is the result of a run with watchers. It is the JSON object that `bench
// watch -o json` prints.
type WatchResult struct {
	Mode    string  `json:"mode"`
	Seconds float64 `json:"seconds"` // how long the run made changes
	Changes int64   `json:"changes"` // acknowledged changes
	Events  int64   `json:"events"`  // events that watchers received
	Errors  int64   `json:"errors"`  // changes that were refused or got no response

	Missed      int64 `json:"missed"`     // events that a watcher did not receive within the time-out
	Disordered  int64 `json:"disordered"` // events that came twice or out of order
	Broken      int64 `json:"broken"`     // streams that ended during the run
	StartedOver int64 `json:"anew"`       // watches that lost events and had to start again

	Write Latency `json:"write_ms"` // until a change was acknowledged
	First Latency `json:"first_ms"` // from the sending of a change until the first watcher had it
	Last  Latency `json:"last_ms"`  // from the sending of a change until the last watcher had it

	Usage // while making changes; one request is one change

	Watchers    int              `json:"watchers"`
	Endpoints   []string         `json:"endpoints"`
	ErrorCodes  map[string]int64 `json:"error_codes"`
	Interrupted bool             `json:"interrupted"`
}

// WatchDefaults returns the configuration that a zero WatchConfig stands for.
func WatchDefaults() WatchConfig {
	return WatchConfig{Target: targetDefaults, Watchers: 500, Duration: 10 * time.Second, Every: 200 * time.Millisecond}
}

// RunWatch makes changes and returns how long they took to reach the watchers. When ctx
// ends, it returns what it has measured so far. An error says that the configuration is
// wrong (ErrConfig), or that no node serves watches.
func RunWatch(ctx context.Context, cfg WatchConfig) (*WatchResult, error) {
	cfg = withDefaults(cfg, WatchDefaults())
	if err := cfg.prepare(
		checkCount("watchers", cfg.Watchers, 100_000),
		checkPositive("duration", cfg.Duration),
		checkPositive("every", cfg.Every),
	); err != nil {
		return nil, err
	}
	var counts watchCounts
	arrivals := newArrivals(cfg.Watchers)
	watchers := newGroup(context.WithoutCancel(ctx)) // after an interrupt, they continue until they have the last change
	end := cfg.reportPhase(Progress{Phase: PhaseConnect, Total: int64(cfg.Watchers)}, func() (int64, int64) {
		return counts.ready.Load(), counts.broken.Load()
	})
	err := startAll(ctx, watchers, cfg.Watchers, cfg.Timeout, func(i int) holder {
		return newWatcher(watchers.ctx, &cfg.Target, i, serviceOf(cfg.Prefix), &counts, arrivals.noteArrival).watch
	})
	end()
	r := &WatchResult{Mode: "watch", Watchers: cfg.Watchers, Endpoints: cfg.Endpoints, ErrorCodes: map[string]int64{}}
	if err != nil {
		err = fmt.Errorf("open watches: %d of %d are open: %w", counts.ready.Load(), cfg.Watchers, err)
	}
	meter := startMeter(ctx, &cfg.Target)
	if err == nil {
		cfg.makeChanges(ctx, arrivals, r)
	}
	r.Usage = meter.stop(r.Changes)
	watchers.stop()
	r.Disordered = counts.disordered.Load()
	r.Broken = counts.broken.Load()
	r.StartedOver = counts.restarted.Load()
	return r, noteInterrupt(ctx, &r.Interrupted, err)
}

// changerTTL is the TTL of the lease that is granted and ended. It ends the lease if
// the driver is killed.
const changerTTL = time.Minute

// makeChanges grants and ends one lease in turn for the duration of the run, and writes the
// figures into r. It waits for each change to reach every watcher.
func (c *WatchConfig) makeChanges(ctx context.Context, arrivals *arrivals, r *WatchResult) {
	var changes tallies
	changer := client{newConn(context.WithoutCancel(ctx), &c.Target, 0), changes.add()}
	defer changer.close()
	l, body := &lease{id: c.Prefix + "0"}, (&leaseTemplate{service: serviceOf(c.Prefix), ttl: changerTTL}).body(0)
	ctx, cancel := context.WithTimeout(ctx, c.Duration)
	defer cancel()
	defer c.reportPhase(Progress{Phase: PhaseChange, Of: c.Duration}, changes.counts)()
	first := driver.NewHistogram()
	last := driver.NewHistogram()
	started := time.Now()
	every(ctx, c.Every, func() {
		sent := time.Now()
		revision, err := changer.toggle(l, body)
		if err != nil {
			changer.fail(err, 1)
			return
		}
		changer.succeed(1, sent)
		got := arrivals.waitForAll(changer.ctx, revision, c.Timeout)
		r.Events += int64(got.n)
		r.Missed += int64(c.Watchers - got.n)
		if got.n > 0 {
			driver.Record(first, got.first.Sub(sent))
		}
		if got.n == c.Watchers {
			driver.Record(last, got.last.Sub(sent))
		}
	})
	if l.epoch != 0 {
		_, _ = changer.release(l) // if this fails, the TTL ends the lease
	}
	r.Seconds, r.ErrorCodes = time.Since(started).Seconds(), changer.tally.Errors
	r.Changes, r.Errors = changes.counts()
	r.Write = driver.LatencyOf(changer.tally.Latency)
	r.First = driver.LatencyOf(first)
	r.Last = driver.LatencyOf(last)
}

// Failed returns an error if a watcher did not receive every change once and in order,
// or if there was no change.
func (r *WatchResult) Failed() error {
	return cmp.Or(
		check(r.Missed+r.Disordered == 0, "%d events were missed, %d came twice or out of order", r.Missed, r.Disordered),
		checkProgress("changed", r.Changes, r.Interrupted, r.ErrorCodes),
	)
}

// maxArrivals is how many changes are remembered while nobody waits for them.
const maxArrivals = 10_000

// arrivals records when each change reached the watchers. A watcher may have a change
// before the driver knows its revision.
type arrivals struct {
	want int // number of watchers

	mu   sync.Mutex // guards all below
	byID map[uint64]*arrival
}

// arrival holds when the first and the last of n watchers received a change.
type arrival struct {
	first, last time.Time
	n           int
	full        chan struct{} // closed when all watchers have the change
}

func newArrivals(want int) *arrivals {
	return &arrivals{want: want, byID: make(map[uint64]*arrival)}
}

// noteArrival counts a watcher that received a change.
func (a *arrivals) noteArrival(revision uint64, _ []byte, at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change := a.arrivalOf(revision)
	if change == nil {
		return
	}
	if change.n == 0 || at.Before(change.first) {
		change.first = at
	}
	if at.After(change.last) {
		change.last = at
	}
	change.n++
	if change.n == a.want {
		close(change.full)
	}
}

// arrivalOf returns the record of a change, or nil if too many changes are remembered.
// a.mu is held.
func (a *arrivals) arrivalOf(revision uint64) *arrival {
	change := a.byID[revision]
	if change == nil && len(a.byID) < maxArrivals {
		change = &arrival{full: make(chan struct{})}
		a.byID[revision] = change
	}
	return change
}

// waitForAll waits until every watcher has a change, or until the timeout or ctx ends. It
// returns the record of the change and forgets it.
func (a *arrivals) waitForAll(ctx context.Context, revision uint64, timeout time.Duration) arrival {
	a.mu.Lock()
	change := a.arrivalOf(revision)
	a.mu.Unlock()
	if change == nil {
		return arrival{}
	}
	waitFor(ctx, change.full, timeout)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.byID, revision)
	return *change
}
