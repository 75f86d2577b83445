package loadgen

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

const cleanupMax = 60 * time.Second

// Phases of a run, in order.
const (
	PhaseGrant = "grant"
	PhaseRenew = "renew"
	PhaseEnd   = "clean up"
)

// cohort is a set of leases that workers grant, renew and end together. Each phase
// divides the leases among new workers, because granting and ending is fastest over a
// certain number of connections, however few renew.
type cohort struct {
	cfg     Config
	leases  []lease
	workers []*worker // of the present phase
	result  Result
}

// grantWorkers is how many connections grant and end leases. More connections would
// only wait for the Raft log.
const grantWorkers = 128

// Run drives the load and returns what it measured. When ctx ends, it returns what it
// has measured so far. An error says that the configuration is wrong (ErrConfig), or
// that the cluster gave a refusal that no retry would change. The result then holds
// what was measured before it.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	r := newCohort(cfg.limitWorkers())
	defer r.closeWorkers()
	err := r.grantAndRenew(ctx)
	r.result.Interrupted = ctx.Err() != nil
	if !r.cfg.Keep {
		r.endLeases(context.WithoutCancel(ctx))
	}
	return &r.result, err
}

func newCohort(cfg Config) *cohort {
	r := &cohort{cfg: cfg, result: cfg.newResult()}
	r.renumberLeases(0)
	return r
}

// renumberLeases replaces the leases by new ones, numbered from first.
func (r *cohort) renumberLeases(first int) {
	r.leases = make([]lease, r.cfg.Leases)
	shape := r.cfg.template()
	for i := range r.leases {
		r.leases[i] = lease{id: shape.leaseID(r.cfg.Prefix, first+i), number: first + i}
	}
}

// assignWorkers divides the leases among n new workers.
func (r *cohort) assignWorkers(ctx context.Context, n int) {
	r.closeWorkers()
	for i := range n {
		first, end := i*len(r.leases)/n, (i+1)*len(r.leases)/n
		r.workers = append(r.workers, newWorker(ctx, &r.cfg, i, r.leases[first:end:end]))
	}
}

func (r *cohort) closeWorkers() {
	for _, w := range r.workers {
		w.conn.close()
	}
	r.workers = nil
}

// grantAndRenew grants all leases once, and then renews them in as many runs as the
// configuration asks for.
func (r *cohort) grantAndRenew(ctx context.Context) error {
	started := time.Now()
	err := r.grantLeases(ctx)
	r.result.setGrants(r.sumTallies(), time.Since(started))
	var runs []Renewed
	for err == nil && ctx.Err() == nil && len(runs) < r.cfg.Runs && len(r.leases) > 0 {
		one := r.measureRenewals(ctx)
		r.dropEndedLeases()
		if ctx.Err() == nil || len(runs) == 0 { // an unfinished run would distort the medians
			runs = append(runs, one)
		}
	}
	if len(runs) > 0 {
		r.result.setMedians(runs)
	}
	return err
}

// measureRenewals renews for the duration of one run.
func (r *cohort) measureRenewals(ctx context.Context) Renewed {
	r.assignWorkers(ctx, min(r.cfg.Workers, len(r.leases)))
	r.connectWorkers(newSessionBeats)
	target := r.cfg.target()
	m := startMeter(ctx, &target)
	now := time.Now()
	s := driver.Schedule{Start: now, Until: now.Add(r.cfg.Duration), Rate: r.cfg.Rate, Connections: len(r.workers)}
	r.runPhase(Progress{Phase: PhaseRenew, Of: r.cfg.Duration}, func(w *worker) { w.renewLeases(s.Pace(w.number, w.tally.Tally)) })
	took, t := time.Since(now), r.sumTallies()
	return newRenewed(t, s, took, m.stop(t.Requests))
}

// dropEndedLeases removes the leases that ended during the run.
func (r *cohort) dropEndedLeases() {
	living := r.leases[:0] // the workers hold their leases in this order, so no lease is overwritten before it is read
	for _, w := range r.workers {
		for _, l := range w.leases {
			if l.epoch != 0 {
				living = append(living, l)
			}
		}
	}
	r.leases = living
}

// connectWorkers connects all workers at the same time.
func (r *cohort) connectWorkers(job func(*worker) sessionJob) {
	var workers sync.WaitGroup
	for _, w := range r.workers {
		workers.Go(func() { w.connect(job) })
	}
	workers.Wait()
}

// grantLeases registers all leases over as many connections as are useful.
func (r *cohort) grantLeases(ctx context.Context) error {
	n := min(max(grantWorkers, r.cfg.Workers), len(r.leases))
	return r.grantOver(ctx, n, func() driver.Schedule { return driver.Schedule{} })
}

// grantOver registers all leases over n connections. When they are ready, begin returns
// the schedule. The first final refusal ends the grants of all workers.
func (r *cohort) grantOver(ctx context.Context, n int, begin func() driver.Schedule) error {
	within, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.assignWorkers(within, n)
	s := begin()
	r.runPhase(Progress{Phase: PhaseGrant, Total: int64(len(r.leases))}, func(w *worker) {
		if err := w.grantLeases(s.Pace(w.number, w.tally.Tally)); err != nil {
			cancel(err)
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(within)
}

// endLeases ends the leases, within cleanupMax.
func (r *cohort) endLeases(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupMax)
	defer cancel()
	var left atomic.Int64
	r.assignWorkers(ctx, min(grantWorkers, len(r.leases)))
	r.runPhase(Progress{Phase: PhaseEnd, Total: int64(len(r.leases))}, func(w *worker) { left.Add(int64(w.endLeases())) })
	r.result.LeasesLeft += int(left.Load())
}

// runPhase runs one part on each worker, reports the progress, and returns when all
// parts have finished.
func (r *cohort) runPhase(p Progress, part func(*worker)) {
	runWithProgress(r.cfg.Watch, p, r.counts, func() {
		var workers sync.WaitGroup
		for _, w := range r.workers {
			workers.Go(func() { part(w) })
		}
		workers.Wait()
	})
}

func (r *cohort) counts() (done, failed int64) {
	return sumCounts(r.workers, func(w *worker) *tally { return w.tally })
}

// sumTallies adds up the counts of the phase that has just ended.
func (r *cohort) sumTallies() *tally {
	sum := newTally()
	for _, w := range r.workers {
		sum.merge(w.tally)
	}
	return sum
}

// Failed returns an error if no renewal was acknowledged.
func (r *Result) Failed() error {
	if r.Renewals > 0 || r.Interrupted {
		return nil
	}
	return fmt.Errorf("nothing was renewed; errors by code: %v", r.ErrorCodes)
}

// How long a worker waits after a failure. The wait doubles with each failure in a row.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
	hopeless   = 300 * time.Millisecond // after the sixth failure in a row, the worker stops ending leases
)

// worker drives one connection and owns some leases. It belongs to one goroutine at a
// time. Other goroutines read only the counters of its tally.
type worker struct {
	cfg          *Config
	template     *leaseTemplate
	ctx          context.Context // of the run
	number       int             // from 0
	conn         *conn
	session      *session // nil outside session mode
	tally        *tally
	leases       []lease
	nextLease    int // index of the lease to renew next
	lastBackOff  time.Duration
	failingSince time.Time // time of the first failed grant since the last successful one

	query string // the query string that names the namespace; empty for the default one
	path  []byte // reused, like body
	body  []byte
}

func newWorker(ctx context.Context, cfg *Config, number int, leases []lease) *worker {
	target := cfg.target()
	w := &worker{
		cfg: cfg, template: cfg.template(), ctx: ctx, number: number, conn: newConn(ctx, &target, number), tally: newTally(), leases: leases,
	}
	if cfg.NS != wire.DefaultNS {
		w.query = "?ns=" + cfg.NS
	}
	return w
}

// leasePath returns the path of one lease. It is valid until the next call.
func (w *worker) leasePath(id, rest string) []byte {
	w.path = append(w.path[:0], wire.PathLeases...)
	w.path = append(w.path, '/')
	w.path = append(w.path, id...)
	w.path = append(w.path, rest...)
	w.path = append(w.path, w.query...)
	return w.path
}

// noteFailure counts a request that was refused or got no answer, and then backs off.
func (w *worker) noteFailure(err error, n int64) {
	w.tally.CountFailedRequest(errorCode(w.ctx, err), n)
	w.backOff()
}

// backOff waits longer after each failure in a row. It returns early if the run ends.
func (w *worker) backOff() { w.lastBackOff = backOff(w.ctx, w.lastBackOff) }

// backOff waits longer than the last time, or until ctx ends. It returns the new
// waiting time.
func backOff(ctx context.Context, last time.Duration) time.Duration {
	next := min(max(2*last, firstPause), maxPause)
	sleep(ctx, next)
	return next
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// endLeases ends the worker's leases. It returns how many it could not end.
func (w *worker) endLeases() (left int) {
	for i := range w.leases {
		l := &w.leases[i]
		if l.epoch == 0 {
			continue
		}
		if w.ctx.Err() != nil || w.lastBackOff >= hopeless || !w.endLease(l) {
			left++
		}
	}
	return left
}

func (w *worker) endLease(l *lease) bool {
	rest := "?epoch=" + strconv.FormatUint(l.epoch, 10)
	if w.query != "" {
		rest += "&" + w.query[1:]
	}
	w.path = append(w.path[:0], wire.PathLeases+"/"+l.id+rest...)
	start := time.Now()
	status, answer, err := w.conn.exchange("DELETE", w.path, "", nil)
	switch {
	case err != nil:
		w.noteFailure(err, 1)
		return false
	case status == 200:
		w.tally.CountAcknowledged(1, time.Since(start))
		w.lastBackOff = 0
		return true
	default:
		return isLeaseEnded(parseProblem(status, answer).Code)
	}
}

// Result is the result of a run. It is the JSON object that `bench -o json` prints.
type Result struct {
	Mode string `json:"mode"`
	Renewed

	Leases       int       `json:"leases"` // as configured
	Full         bool      `json:"full"`
	Grants       int64     `json:"grants"`
	GrantsPerS   float64   `json:"grants_per_s"`
	GrantErrors  int64     `json:"grant_errors"`
	GrantLatency Latency   `json:"grant_latency_ms"`
	LeasesLeft   int       `json:"leases_left"` // leases that were not ended after the run; their TTL ends them
	Workers      int       `json:"workers"`     // connections
	Endpoints    []string  `json:"endpoints"`
	Codec        string    `json:"codec"`
	Pipeline     int       `json:"pipeline,omitempty"` // heartbeats in flight on each connection, in session mode
	TTLMS        int64     `json:"ttl_ms"`
	Interrupted  bool      `json:"interrupted"`
	Runs         []Renewed `json:"runs,omitempty"` // the single runs, if there were several
}

// Renewed holds the figures of one run of renewals, or the medians of several runs.
type Renewed struct {
	Seconds      float64 `json:"seconds"`  // how long the run renewed
	Renewals     int64   `json:"renewals"` // acknowledged renewals, without duplicates
	Errors       int64   `json:"errors"`   // renewals that were refused or got no answer
	RenewalsPerS float64 `json:"renewals_per_s"`
	Latency      Latency `json:"latency_ms"` // of acknowledged requests

	Requests        int64            `json:"requests"`
	BeatsPerRequest float64          `json:"beats_per_request"`
	ErrorCodes      map[string]int64 `json:"error_codes"`    // by the API's code, or by timeout, connection, stopped or http_<status>
	LeasesLost      int64            `json:"leases_lost"`    // leases that ended during the run, because the TTL is shorter than it takes to renew all of them once
	Missed          int64            `json:"latency_missed"` // failed requests, which the latency does not count
	OpenLoop        *OpenLoop        `json:"open_loop,omitempty"`
	Usage
	Distribution []Bin `json:"distribution"` // of the latencies, of all runs together
}

// newResult returns a result that holds only the configuration.
func (c *Config) newResult() Result {
	codec, pipeline := CodecJSON, 0
	if c.Mode != ModeSingle {
		codec = c.Codec
	}
	if c.Mode == ModeSession {
		pipeline = c.Pipeline
	}
	return Result{
		Mode: c.Mode, Leases: c.Leases, Full: c.Full, Workers: c.Workers, Endpoints: c.Endpoints,
		Codec: codec, Pipeline: pipeline, TTLMS: c.TTL.Milliseconds(),
		Renewed: Renewed{ErrorCodes: map[string]int64{}, Distribution: []Bin{}, Usage: Usage{Nodes: []NodeUsage{}}},
	}
}

func (r *Result) setGrants(t *tally, took time.Duration) {
	r.Grants, r.GrantErrors = t.Done.Load(), t.Failed.Load()
	r.GrantsPerS = driver.PerSecond(r.Grants, took)
	r.GrantLatency = driver.LatencyOf(t.Latency)
}

// setMedians sets the figures to the medians of the runs. There must be at least one
// run.
func (r *Result) setMedians(runs []Renewed) {
	r.Renewed = medians(runs)
	if len(runs) > 1 {
		r.Runs = runs
		r.Distribution = sumBins(runs, func(one Renewed) []Bin { return one.Distribution })
	}
}

func newRenewed(t *tally, s driver.Schedule, took time.Duration, used Usage) Renewed {
	r := Renewed{
		Seconds: took.Seconds(), Renewals: t.Done.Load(), Errors: t.Failed.Load(), RenewalsPerS: driver.PerSecond(t.Done.Load(), took),
		Latency: driver.LatencyOf(t.Latency), Missed: t.FailedRequests, Requests: t.Requests, ErrorCodes: t.Errors, LeasesLost: t.lost,
		OpenLoop: s.OpenLoop(t.Tally, took), Usage: used, Distribution: driver.BinsOf(t.Latency),
	}
	if t.Requests > 0 {
		r.BeatsPerRequest = float64(r.Renewals) / float64(t.Requests)
	}
	return r
}

// newFullCohort returns a cohort of full leases of one service, which a scenario needs
// beside what it measures. They are renewed in binary batches of 1,000.
func newFullCohort(t Target, leases int, ttl time.Duration) *cohort {
	cfg := Config{
		Endpoints: t.Endpoints, Token: t.Token, TLS: t.TLS, NS: t.NS, Prefix: t.Prefix, Timeout: t.Timeout, Watch: t.Watch,
		Mode: ModeBatch, Codec: CodecBinary, Leases: leases, TTL: ttl, Service: serviceOf(t.Prefix), Full: true,
	}
	return newCohort(cfg.withDefaults())
}
