package loadgen

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// Modes of a run of grants, as its result names them.
const (
	ModeGrant        = "grant"         // over HTTP
	ModeGrantSession = "grant_session" // over sessions
)

// GrantResult is the result of a run of grants. It is the JSON object that `bench grant
// -o json` prints.
type GrantResult struct {
	Mode string `json:"mode"`
	Granted

	Leases      int       `json:"leases"` // in each run
	Full        bool      `json:"full"`
	LeasesLeft  int       `json:"leases_left"` // leases that were not ended after their run, of all runs; their TTL ends them
	Workers     int       `json:"workers"`     // connections
	Endpoints   []string  `json:"endpoints"`
	Codec       string    `json:"codec"`
	Pipeline    int       `json:"pipeline,omitempty"` // registrations in flight on each connection, in session mode
	TTLMS       int64     `json:"ttl_ms"`
	Interrupted bool      `json:"interrupted"`
	Runs        []Granted `json:"runs,omitempty"` // the single runs, if there were several
}

// Granted holds the figures of one run of grants, or the medians of several runs.
type Granted struct {
	Seconds    float64 `json:"seconds"` // how long the run granted
	Grants     int64   `json:"grants"`  // acknowledged registrations
	Errors     int64   `json:"errors"`  // registrations that were refused or got no answer, and were tried again
	GrantsPerS float64 `json:"grants_per_s"`
	Latency    Latency `json:"latency_ms"` // of acknowledged registrations

	ErrorCodes map[string]int64 `json:"error_codes"`
	Missed     int64            `json:"latency_missed"` // failed requests, which the latency does not count
	OpenLoop   *OpenLoop        `json:"open_loop,omitempty"`
	Usage
	Distribution []Bin `json:"distribution"` // of the latencies, of all runs together
}

// GrantDefaults returns the default configuration of a run of grants. It has more
// leases than a run of renewals, and they are full.
func GrantDefaults() Config {
	c := Config{}.withDefaults()
	c.Leases, c.Full = 50_000, true
	return c
}

// RunGrant registers leases, ends them again, and returns how fast they were granted.
// In ModeSession it uses sessions, otherwise HTTP. It ignores Duration and Batch. The
// errors are those of Run.
func RunGrant(ctx context.Context, cfg Config) (*GrantResult, error) {
	cfg = cfg.withDefaults()
	if err := errors.Join(cfg.validate(), cfg.validateGrants()); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	r := newCohort(cfg.limitWorkers())
	defer r.closeWorkers()
	result := cfg.newGrantResult(r.cfg.Workers)
	err := r.measureGrantRuns(ctx, result)
	result.Interrupted = ctx.Err() != nil
	return result, err
}

func (c Config) validateGrants() error {
	return errors.Join(
		check(c.Mode != ModeBatch, "mode %q: grants have %s or %s", c.Mode, ModeSingle, ModeSession),
		check(c.Mode != ModeSession || c.Leases <= c.Workers*wire.MaxSessionLeases,
			"leases %d: want at most %d for each of %d sessions", c.Leases, wire.MaxSessionLeases, c.Workers),
	)
}

func (c Config) newGrantResult(workers int) *GrantResult {
	r := &GrantResult{
		Mode: ModeGrant, Leases: c.Leases, Full: c.Full, Workers: workers, Endpoints: c.Endpoints, Codec: CodecJSON, TTLMS: c.TTL.Milliseconds(),
		Granted: Granted{ErrorCodes: map[string]int64{}, Distribution: []Bin{}},
	}
	if c.Mode == ModeSession {
		r.Mode, r.Codec, r.Pipeline = ModeGrantSession, c.Codec, c.Pipeline
	}
	return r
}

// measureGrantRuns runs as often as the configuration says. Each run has ids of its
// own.
func (r *cohort) measureGrantRuns(ctx context.Context, result *GrantResult) error {
	var runs []Granted
	for i := range r.cfg.Runs {
		r.renumberLeases(i * r.cfg.Leases)
		one, err := r.measureGrants(ctx)
		if !r.cfg.Keep {
			r.endLeases(context.WithoutCancel(ctx))
			result.LeasesLeft = r.result.LeasesLeft
		}
		whole := err == nil && ctx.Err() == nil
		if whole || len(runs) == 0 { // an unfinished run would distort the medians
			runs = append(runs, one)
		}
		if !whole {
			result.setMedians(runs)
			return err
		}
	}
	result.setMedians(runs)
	return nil
}

// setMedians sets the figures to the medians of the runs. There must be at least one
// run.
func (r *GrantResult) setMedians(runs []Granted) {
	r.Granted = medians(runs)
	if len(runs) > 1 {
		r.Runs = runs
		r.Distribution = sumBins(runs, func(g Granted) []Bin { return g.Distribution })
	}
}

// measureGrants registers all leases over the configured number of connections.
func (r *cohort) measureGrants(ctx context.Context) (Granted, error) {
	var (
		target = r.cfg.target()
		s      driver.Schedule
		m      *meter
	)
	err := r.grantOver(ctx, r.cfg.Workers, func() driver.Schedule {
		r.connectWorkers(newSessionGrants)
		m = startMeter(ctx, &target)
		s = driver.Schedule{Start: time.Now(), Rate: r.cfg.Rate, Connections: len(r.workers)}
		return s
	})
	took, t := time.Since(s.Start), r.sumTallies()
	return newGranted(t, s, took, m.stop(t.Requests)), err
}

func newGranted(t *tally, s driver.Schedule, took time.Duration, used Usage) Granted {
	return Granted{
		Seconds: took.Seconds(), Grants: t.Done.Load(), Errors: t.Failed.Load(), GrantsPerS: driver.PerSecond(t.Done.Load(), took),
		Missed: t.FailedRequests, Latency: driver.LatencyOf(t.Latency), ErrorCodes: t.Errors, OpenLoop: s.OpenLoop(t.Tally, took), Usage: used, Distribution: driver.BinsOf(t.Latency),
	}
}

// Failed returns an error if no lease was granted.
func (r *GrantResult) Failed() error {
	if r.Grants > 0 || r.Interrupted {
		return nil
	}
	return fmt.Errorf("nothing was granted; errors by code: %v", r.ErrorCodes)
}

// grantLeases registers the worker's leases. It repeats each registration until the
// lease is granted or the run is stopped. It uses the worker's session if there is one,
// otherwise HTTP. A refusal that no retry would change is returned as an error.
func (w *worker) grantLeases(p *driver.Pace) error {
	if w.session == nil {
		return w.grantHTTP(p)
	}
	w.session.sendUntilDone(p)
	return w.session.job.finalError()
}

func (w *worker) grantHTTP(p *driver.Pace) error {
	for i := range w.leases {
		for w.leases[i].epoch == 0 {
			from, ok := p.WaitForNext(w.ctx)
			if !ok {
				return nil
			}
			if err := w.grantLease(&w.leases[i], from); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *worker) grantLease(l *lease, from time.Time) error {
	w.body = w.template.appendBody(w.body[:0], l.number)
	start := time.Now()
	status, answer, err := w.conn.exchange("PUT", w.leasePath(l.id, ""), wire.TypeJSON, w.body)
	if err != nil {
		w.noteFailure(err, 1)
		return w.stuckError(start, err)
	}
	if status != 200 && status != 201 {
		return w.noteRefusedGrant(start, parseProblem(status, answer))
	}
	if l.epoch, err = grantedEpoch(answer); err != nil {
		return err
	}
	l.renewed = start.UnixMilli()
	w.lastBackOff, w.failingSince = 0, time.Time{}
	w.tally.CountAcknowledged(1, time.Since(from))
	return nil
}

func (w *worker) noteRefusedGrant(start time.Time, p *wire.Problem) error {
	w.tally.CountFailedRequest(string(p.Code), 1)
	if !p.Retryable {
		return fmt.Errorf("register a lease: %w", p)
	}
	w.backOff()
	return w.stuckError(start, p)
}

// stuckError returns an error if nothing has been granted for the time-out of a
// request, so that another retry is pointless. start is when the failed registration
// began.
func (w *worker) stuckError(start time.Time, failure error) error {
	if errors.As(failure, new(*tls.CertificateVerificationError)) || errors.As(failure, new(tls.RecordHeaderError)) {
		return fmt.Errorf("register a lease over HTTPS: %w", failure) // no retry changes this
	}
	if w.failingSince.IsZero() {
		w.failingSince = start
	}
	silent := time.Since(w.failingSince)
	if silent < w.cfg.Timeout || w.ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("register a lease: nothing granted for %v: %w", silent.Round(time.Millisecond), failure)
}

func grantedEpoch(answer []byte) (uint64, error) {
	var g wire.Grant
	if err := json.Unmarshal(answer, &g); err != nil {
		return 0, fmt.Errorf("read grant: %w", err)
	}
	if g.Epoch == 0 {
		return 0, fmt.Errorf("read grant: no epoch in %q", answer[:min(len(answer), 200)])
	}
	return g.Epoch, nil
}

// errTooShort is returned if leases end while others are still being granted.
var errTooShort = errors.New("leases ended while others were granted: their TTL is too short for so many")

// cohortGrant registers the leases of a cohort while it renews those that are granted.
type cohortGrant struct {
	keepers []*keeper
	want    int64
	granted atomic.Int64
	all     chan struct{} // closed when all leases are granted

	once  sync.Once
	first error // the error that ended the grants
}

// grantWhileRenewing registers all leases, and renews the granted ones meanwhile. So
// there may be more leases than can be granted within a TTL. It returns the counts of
// the grants. The first final refusal ends the grants of all keepers. If a lease ends
// meanwhile, that is an error, too: the cohort must be complete.
func (r *cohort) grantWhileRenewing(ctx context.Context) (*tally, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g := &cohortGrant{want: int64(len(r.leases)), all: make(chan struct{})}
	for i := range min(grantWorkers, len(r.leases)) {
		n := min(grantWorkers, len(r.leases))
		first, end := i*len(r.leases)/n, (i+1)*len(r.leases)/n
		g.keepers = append(g.keepers, newKeeper(ctx, &r.cfg, i, r.leases[first:end:end]))
	}
	runWithProgress(r.cfg.Watch, Progress{Phase: PhaseGrant, Total: g.want}, g.counts, func() { g.grantAll(cancel) })
	sum := newTally()
	lost := int64(0)
	for _, k := range g.keepers {
		sum.merge(k.tally)
		lost += k.beats.lost
	}
	if lost > 0 && g.first == nil {
		g.first = fmt.Errorf("%w: %d of %d leases", errTooShort, lost, g.want)
	}
	return sum, g.first
}

func (g *cohortGrant) grantAll(cancel context.CancelFunc) {
	var work sync.WaitGroup
	for _, k := range g.keepers {
		work.Go(func() {
			defer k.conn.close()
			if err := k.grantAndRenew(g.noteGrant, g.all); err != nil {
				g.once.Do(func() { g.first = err; cancel() })
			}
		})
	}
	work.Wait()
}

func (g *cohortGrant) noteGrant() {
	if g.granted.Add(1) == g.want {
		close(g.all)
	}
}

func (g *cohortGrant) counts() (done, failed int64) { return g.granted.Load(), failuresOf(g.keepers) }

func failuresOf(keepers []*keeper) (failed int64) {
	for _, k := range keepers {
		failed += k.tally.Failed.Load() + k.beats.Failed.Load()
	}
	return failed
}
