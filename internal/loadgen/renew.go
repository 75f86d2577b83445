package loadgen

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Modes of renewing.
const (
	ModeSingle  = "single"  // one request for each heartbeat
	ModeBatch   = "batch"   // POST /v1/heartbeats
	ModeSession = "session" // one WebSocket for each connection, with several heartbeats in flight
)

// Codecs of batches and sessions. A session has no binary codec.
const (
	CodecJSON   = "json"
	CodecBinary = "binary"
	CodecCBOR   = "cbor"
)

// Phases of a run, in order.
const (
	PhaseGrant = "grant"
	PhaseRenew = "renew"
	PhaseEnd   = "clean up"
)

// Config says how to renew or to grant leases, and how hard.
type Config struct {
	Target
	Mode     string        // one of the modes above
	Leases   int           // number of leases
	Workers  int           // connections. In batch mode there are fewer if there is not a full batch for each
	Duration time.Duration // how long to renew. Granting and ending the leases takes extra time
	TTL      time.Duration // of each lease. It must be longer than it takes to renew all leases once
	Batch    int           // heartbeats in a request of batch mode
	Pipeline int           // requests in flight on each connection in session mode
	Codec    string        // one of the codecs above, for batches and sessions
	Service  string        // service of the leases
	Full     bool          // the leases also carry an address, a port, two tags and meta, and have ids of 40 bytes
	Rate     float64       // requests per second over all connections, in an open loop; 0: a closed loop
	Runs     int           // how often to measure, one run after the other
	Keep     bool          // let the leases end by their TTL instead of ending them after the run
}

// Defaults returns the configuration that a zero Config stands for.
func Defaults() Config {
	return Config{
		Target: targetDefaults, Mode: ModeSingle, Leases: 10_000, Workers: 64, Duration: 10 * time.Second, TTL: 5 * time.Minute,
		Batch: 1_000, Pipeline: 1, Codec: CodecJSON, Service: "bench", Runs: 1,
	}
}

func (c *Config) validate(more ...error) error {
	return c.prepare(
		check(slices.Contains([]string{ModeSingle, ModeBatch, ModeSession}, c.Mode),
			"mode %q: want %s, %s or %s", c.Mode, ModeSingle, ModeBatch, ModeSession),
		check(codecs[c.Codec] != nil, "codec %q: want %s, %s or %s", c.Codec, CodecJSON, CodecBinary, CodecCBOR),
		check(c.Mode != ModeSession || c.Codec != CodecBinary, "codec %q: a session has %s or %s", c.Codec, CodecJSON, CodecCBOR),
		checkCount("leases", c.Leases, 10_000_000),
		checkCount("workers", c.Workers, 100_000),
		checkPositive("duration", c.Duration),
		check(c.TTL >= time.Millisecond, "ttl %v: want at least 1ms", c.TTL),
		check(c.Batch >= 1 && c.Batch <= wire.MaxBeats, "batch %d: want 1 to %d", c.Batch, wire.MaxBeats),
		check(c.Pipeline >= 1 && c.Pipeline <= maxPipeline, "pipeline %d: want 1 to %d", c.Pipeline, maxPipeline),
		check(c.Rate >= 0 && c.Rate <= 10_000_000, "rate %v: want 0 to 10,000,000", c.Rate),
		checkCount("runs", c.Runs, maxRuns),
		check(nameShape().MatchString(c.Service), "service %q: want [A-Za-z0-9._-]{1,64}", c.Service),
		errors.Join(more...),
	)
}

// limitWorkers reduces the number of workers so that each has as many leases as it
// renews at once. If there are too few leases for one worker, it reduces that number
// instead.
func (c *Config) limitWorkers() {
	atOnce := &c.Batch
	switch c.Mode {
	case ModeSingle:
		c.Batch = 1
	case ModeSession:
		atOnce = &c.Pipeline
	}
	*atOnce = min(*atOnce, c.Leases)
	c.Workers = min(c.Workers, c.Leases / *atOnce)
}

// newCohort returns the configured leases, numbered from first.
func (c *Config) newCohort(first int) *cohort {
	leases := newCohort(&c.Target, leaseTemplate{service: c.Service, ttl: c.TTL, full: c.Full}, first, c.Leases)
	leases.batch = c.Batch
	return leases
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
	Errors       int64   `json:"errors"`   // renewals that were refused or got no response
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

// Failed returns an error if no renewal was acknowledged.
func (r *Result) Failed() error {
	return checkProgress("renewed", r.Renewals, r.Interrupted, r.ErrorCodes)
}

// Run drives the load and returns what it measured. When ctx ends, it returns what it
// has measured so far. An error says that the configuration is wrong (ErrConfig), or
// that the cluster gave a refusal that no retry would change. The result then holds
// what was measured before it.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	cfg = withDefaults(cfg, Defaults())
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.limitWorkers()
	r := &Result{
		Mode: cfg.Mode, Leases: cfg.Leases, Full: cfg.Full, Workers: cfg.Workers, Endpoints: cfg.Endpoints, Codec: cfg.Codec, TTLMS: cfg.TTL.Milliseconds(),
		Renewed: Renewed{ErrorCodes: map[string]int64{}, Distribution: []Bin{}, Usage: Usage{Nodes: []NodeUsage{}}},
	}
	switch cfg.Mode {
	case ModeSingle:
		r.Codec = CodecJSON
	case ModeSession:
		r.Pipeline = cfg.Pipeline
	}
	c, started := cfg.newCohort(0), time.Now()
	grants, err := c.grant(ctx, cfg.Workers)
	r.Grants, r.GrantsPerS, r.GrantLatency = grants.figures(time.Since(started))
	r.GrantErrors = grants.Failed.Load()
	var runs []Renewed
	for err == nil && len(runs) < cfg.Runs {
		if ctx.Err() != nil || len(c.leases) == 0 {
			break
		}

		if one := cfg.measureRenewals(ctx, c); ctx.Err() == nil || len(runs) == 0 { // an unfinished run would distort the medians
			runs = append(runs, one)
			r.Renewed, r.Runs = summarize(runs)
		}
		c.dropEnded()
	}
	err = noteInterrupt(ctx, &r.Interrupted, err)
	if !cfg.Keep {
		r.LeasesLeft = c.end(ctx)
	}
	return r, err
}

// measureRenewals renews for the duration of one run.
func (c *Config) measureRenewals(ctx context.Context, leases *cohort) Renewed {
	r, _ := c.measure(ctx, leases, Progress{Phase: PhaseRenew, Of: c.Duration}, func(w *worker, p *driver.Pace) (err error) {
		switch c.Mode {
		case ModeSession:
			err = w.session.run(p)
		case ModeBatch:
			w.renewLeases(p, func(from time.Time) { w.renewNextBatch(codecs[c.Codec], from) })
		default:
			w.renewLeases(p, w.renewNext)
		}
		p.CountUnsent(time.Now())
		return err
	}) // renewing ends early only by an interrupt
	return r
}

// measure runs one phase on the configured workers, and returns its figures. It connects
// first, so that no latency includes the time to connect.
func (c *Config) measure(ctx context.Context, leases *cohort, phase Progress, job func(*worker, *driver.Pace) error) (Renewed, error) {
	p := leases.newPool(ctx, leases.leases, c.Workers)
	defer p.close()
	p.each(func(w *worker) {
		connect := w.connect
		if c.Mode == ModeSession {
			w.session = newSession(w, codecs[c.Codec], c.Pipeline, phase.Phase == PhaseGrant)
			connect = w.session.open
		}
		_ = connect() // after a failure, the first request tries again
	})
	meter := startMeter(ctx, &c.Target)
	s := driver.Schedule{Start: time.Now(), Rate: c.Rate, Connections: len(p.workers)}
	if phase.Of > 0 {
		s.Until = s.Start.Add(phase.Of)
	}
	end := c.reportPhase(phase, p.counts)
	err := p.run(func(w *worker) error { return job(w, w.pace(s)) })
	end()
	took, t := time.Since(s.Start), sum(p.tallies)
	r := Renewed{
		Seconds: took.Seconds(), Errors: t.Failed.Load(), Missed: t.FailedRequests, Requests: t.Requests, ErrorCodes: t.Errors, LeasesLost: t.lost,
		OpenLoop: s.OpenLoop(t.Tally, took), Usage: meter.stop(t.Requests), Distribution: driver.BinsOf(t.Latency),
	}
	r.Renewals, r.RenewalsPerS, r.Latency = t.figures(took)
	r.BeatsPerRequest = float64(r.Renewals) / float64(max(t.Requests, 1))
	return r, err
}
