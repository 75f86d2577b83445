package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Phases of a storm, between granting and ending the leases.
const (
	PhaseSilence = "silence" // the leases that will fall silent are renewed for the last time
	PhaseStorm   = "storm"   // the run waits until they expire
)

// StormConfig says how many leases there are, and how many of them fall silent at once.
type StormConfig struct {
	Target
	Leases      int           // full leases, of a service that only this run uses
	Silent      int           // leases that fall silent; 0: all
	TTL         time.Duration // of each lease. It must be long enough to renew all leases three times
	LiveRate    float64       // single heartbeats a second for the leases that live on. Leases beyond that rate are renewed in batches
	WaitTimeout time.Duration // how long to wait for an expiry after it was due
	Runs        int           // how often to repeat the whole storm
}

// StormResult is the result of a storm. It is the JSON object that `bench storm -o
// json` prints. All times are measured on the driver's clock.
type StormResult struct {
	Mode    string  `json:"mode"`
	Seconds float64 `json:"seconds"` // from the last renewal until the watch reported the last expiry
	Leases  int     `json:"leases"`
	Silent  int     `json:"silent"`
	TTLMS   int64   `json:"ttl_ms"`

	Expired   int64 `json:"buried"`    // silent leases that the watch reported as expired
	Unexpired int64 `json:"unburied"`  // silent leases that neither expired in time nor were held
	Held      int64 `json:"held"`      // silent leases that the cluster's protection against mass expiry holds
	Early     int64 `json:"early"`     // silent leases that expired before their TTL was over
	LiveDied  int64 `json:"live_died"` // leases that were renewed and died nevertheless; must be 0

	SilenceMS float64 `json:"silence_ms"` // from the first to the last of the final renewals
	SpreadMS  float64 `json:"spread_ms"`  // from the first to the last reported expiry
	Late      Latency `json:"late_ms"`    // from the moment when the TTL after the last renewal's sending was over until the expiry was reported: the greatest lateness that is possible
	LateLeast Latency `json:"late_least_ms"`
	Overdue   Latency `json:"overdue_ms"` // as the end records say

	LiveBeats int64   `json:"live_beats"` // acknowledged single heartbeats of the leases that live on
	Calm      Latency `json:"live_calm_ms"`
	Storm     Latency `json:"live_storm_ms"` // from the moment when the first expiry was due until the last was reported

	Usage // from the last renewal until the last reported expiry; one request is one expiry

	Grants       int64            `json:"grants"`
	GrantsPerS   float64          `json:"grants_per_s"`
	GrantLatency Latency          `json:"grant_latency_ms"`
	Broken       int64            `json:"broken"`    // streams of the watch that ended during the run
	StartedOver  int64            `json:"anew"`      // how often the watch was too slow and lost events
	Refused      int64            `json:"refused"`   // silent leases that had ended before their last renewal; nothing is known about their lateness
	LiveLate     int64            `json:"live_late"` // leases that live on, but died because they were not renewed within their TTL
	LeasesLeft   int              `json:"leases_left"`
	Endpoints    []string         `json:"endpoints"`
	Errors       int64            `json:"errors"` // renewals that were refused or got no response
	ErrorCodes   map[string]int64 `json:"error_codes"`
	Interrupted  bool             `json:"interrupted"`
	Runs         []StormResult    `json:"runs,omitempty"` // the single storms, if there were several
}

// StormDefaults returns the configuration that a zero StormConfig stands for.
func StormDefaults() StormConfig {
	return StormConfig{Target: targetDefaults, Leases: 10_000, TTL: 10 * time.Second, LiveRate: 1_000, WaitTimeout: 30 * time.Second, Runs: 1}
}

func (r *StormResult) setRuns(runs []StormResult) { r.Runs = runs } //nolint:unused // a generic function calls it

// Failed returns an error if a lease died that had to live, or lived on after it had to
// die.
func (r *StormResult) Failed() error {
	if n := len(r.Runs); n > 0 {
		return r.Runs[n-1].Failed()
	}
	switch {
	case r.LiveDied > 0 || r.Early > 0:
		return fmt.Errorf("%d leases that were renewed died, %d expired before their TTL had passed", r.LiveDied, r.Early)
	case r.Interrupted:
		return nil
	case r.Refused > 0:
		return fmt.Errorf("%d silent leases had ended before their last renewal: the driver was too late or the cluster too early", r.Refused)
	case r.Unexpired > 0:
		return fmt.Errorf("%d of %d silent leases did not expire in time", r.Unexpired, r.Silent)
	}
	return nil
}

// RunStorm lets leases fall silent at once. It returns how late they expired, and
// how heartbeats of the other leases fared meanwhile. When ctx ends, it returns what it
// has measured so far. An error says that the configuration is wrong (ErrConfig), that
// no node serves the watch, or that the cluster gave a refusal that no retry would
// change.
func RunStorm(ctx context.Context, cfg StormConfig) (*StormResult, error) {
	cfg = withDefaults(cfg, StormDefaults())
	cfg.Silent = cmp.Or(cfg.Silent, cfg.Leases)
	if err := cfg.prepare(
		checkCount("leases", cfg.Leases, 10_000_000),
		check(cfg.Silent >= 1 && cfg.Silent <= cfg.Leases, "silent %d: want 1 to the number of leases", cfg.Silent),
		checkTTL(cfg.TTL),
		check(cfg.LiveRate > 0 && cfg.LiveRate <= maxBeatRate, "live rate %v: want more than 0, at most 1,000,000", cfg.LiveRate),
		checkCount("runs", cfg.Runs, maxRuns),
		checkPositive("patience", cfg.WaitTimeout),
	); err != nil {
		return nil, err
	}
	return repeatRuns(ctx, cfg.Runs, func() (*StormResult, error) {
		r := &StormResult{
			Mode: "storm", Leases: cfg.Leases, Silent: cfg.Silent, TTLMS: cfg.TTL.Milliseconds(),
			Endpoints: cfg.Endpoints, ErrorCodes: map[string]int64{},
		}
		c, b := newFullCohort(&cfg.Target, cfg.Leases, cfg.TTL), newExpiries(cfg.Prefix, cfg.Leases, cfg.Silent, cfg.TTL)
		started := time.Now()
		grants, err := c.grantWhileRenewing(ctx)
		r.Grants, r.GrantsPerS, r.GrantLatency = grants.figures(time.Since(started))
		if err == nil {
			err = cfg.measureStorm(ctx, c, b, r)
		}
		err = noteInterrupt(ctx, &r.Interrupted, err)
		b.forgetExpired(c.leases)
		r.LeasesLeft = c.end(ctx)
		return r, err
	})
}

// measureStorm lets the first leases of the cohort fall silent, and writes the figures into
// r. Of the other leases, the first are renewed by single heartbeats and the rest in
// batches.
func (c *StormConfig) measureStorm(ctx context.Context, leases *cohort, b *expiries, r *StormResult) error {
	var watched watchCounts
	background := newGroup(context.WithoutCancel(ctx))
	defer background.stop()
	w := newWatcher(background.ctx, &c.Target, 0, leases.service, &watched, b.handleEvent)
	w.buffer, w.hasRevision = 8<<10, true
	for _, l := range leases.leases {
		w.last = max(w.last, l.epoch) // the watch starts after the last grant, and an epoch is the revision of its grant
	}

	living := leases.leases[c.Silent:]
	single := min(len(living), max(1, int(c.LiveRate*(c.TTL/renewalsPerTTL).Seconds())))
	var part atomic.Int32
	var beats [partAfter + 1]tallies // by part, then by worker
	for i := range len(beats) * maxBeaters {
		beats[i/maxBeaters].add()
	}
	leases.startHeartbeats(background, living[:single], c.LiveRate, func(w *worker, due time.Time) {
		w.tally = beats[part.Load()][w.number]
		w.renewNext(due)
	})
	keepers := leases.newKeepers(background.ctx, living[single:])
	keepers.start(background, (*worker).keepAlive)
	if err := startAll(ctx, background, 1, c.Timeout, func(int) holder { return w.watch }); err != nil {
		return fmt.Errorf("open the watch: %w", err)
	}

	lastBeats := c.renewSilentOnce(ctx, leases, b)
	meter := startMeter(ctx, &c.Target)
	c.waitForExpiries(ctx, b, &part)
	r.Usage = meter.stop(b.expiredCount())
	background.stop()

	b.fillResult(r)
	singles := slices.Concat(beats[:]...)
	r.LiveBeats, _ = singles.counts()
	r.Calm, r.Storm = driver.LatencyOf(sum(beats[partCalm]).Latency), driver.LatencyOf(sum(beats[partStorm]).Latency)
	r.LiveLate = b.countLate(living)
	r.LiveDied -= r.LiveLate
	all := sum(singles, keepers.tallies, lastBeats)
	r.Errors = all.Failed.Load()
	r.ErrorCodes = all.Errors
	r.Broken = watched.broken.Load()
	r.StartedOver = watched.restarted.Load()
	return nil
}

// The parts of a storm whose heartbeats are counted separately.
const (
	partCalm = iota
	partStorm
	partAfter
)

// renewSilentOnce renews the leases that will fall silent for the last time, as fast as
// the cluster can.
func (c *StormConfig) renewSilentOnce(ctx context.Context, leases *cohort, b *expiries) tallies {
	p := leases.newKeepers(ctx, leases.leases[:c.Silent])
	defer p.close()
	defer c.reportPhase(Progress{Phase: PhaseSilence, Total: int64(c.Silent)}, func() (int64, int64) {
		_, failed := p.counts()
		return b.lastRenewed.Load(), failed
	})()
	p.each(func(w *worker) { w.renewInBatches(w.leases, b.noteLastRenewals) })
	return p.tallies
}

// waitForExpiries waits until all silent leases have expired or are held, or until the wait timeout
// ends. The storm starts when the first expiry is due.
func (c *StormConfig) waitForExpiries(ctx context.Context, b *expiries, part *atomic.Int32) {
	defer c.reportPhase(Progress{Phase: PhaseStorm, Total: int64(c.Silent)}, func() (int64, int64) { return b.expiredCount(), 0 })()
	first, last := b.dueTimes()
	storm := time.AfterFunc(time.Until(first), func() { part.CompareAndSwap(partCalm, partStorm) })
	defer storm.Stop()
	waitFor(ctx, b.all, time.Until(last.Add(c.WaitTimeout)))
	part.Store(partAfter)
}
