package loadgen

import (
	"context"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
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
	Errors     int64   `json:"errors"`  // registrations that were refused or got no response, and were tried again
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
	c := Defaults()
	c.Leases, c.Full = 50_000, true
	return c
}

// RunGrant registers leases, ends them again, and returns how fast they were granted.
// In ModeSession it uses sessions, otherwise HTTP. It ignores Duration and Batch. The
// errors are those of Run.
func RunGrant(ctx context.Context, cfg Config) (*GrantResult, error) {
	cfg = withDefaults(cfg, Defaults())
	err := cfg.validate(
		check(cfg.Mode != ModeBatch, "mode %q: grants have %s or %s", cfg.Mode, ModeSingle, ModeSession),
		check(cfg.Mode != ModeSession || cfg.Leases <= cfg.Workers*wire.MaxSessionLeases,
			"leases %d: want at most %d for each of %d sessions", cfg.Leases, wire.MaxSessionLeases, cfg.Workers),
	)
	if err != nil {
		return nil, err
	}
	r := &GrantResult{Mode: ModeGrant, Leases: cfg.Leases, Full: cfg.Full, Endpoints: cfg.Endpoints, Codec: CodecJSON, TTLMS: cfg.TTL.Milliseconds()}
	if cfg.Mode == ModeSession {
		r.Mode = ModeGrantSession
		r.Codec = cfg.Codec
		r.Pipeline = cfg.Pipeline
	}
	cfg.limitWorkers()
	r.Workers = cfg.Workers
	var runs []Granted
	for whole := true; whole && len(runs) < cfg.Runs; {
		c := cfg.newCohort(len(runs) * cfg.Leases) // each run has its own ids
		var one Granted
		if one, err = cfg.measureGrants(ctx, c); !cfg.Keep {
			r.LeasesLeft += c.end(ctx)
		}
		if whole = err == nil && ctx.Err() == nil; whole || len(runs) == 0 { // an unfinished run would distort the medians
			runs = append(runs, one)
		}
	}
	r.Granted, r.Runs = summarize(runs)
	return r, noteInterrupt(ctx, &r.Interrupted, err)
}

// measureGrants registers all leases over the configured number of connections.
func (c *Config) measureGrants(ctx context.Context, leases *cohort) (Granted, error) {
	r, err := c.measure(ctx, leases, Progress{Phase: PhaseGrant, Total: int64(c.Leases)}, func(w *worker, p *driver.Pace) error {
		if w.session != nil {
			return w.session.run(p)
		}
		return w.grantLeases(p)
	})
	return Granted{
		Seconds: r.Seconds, Grants: r.Renewals, Errors: r.Errors, GrantsPerS: r.RenewalsPerS, Latency: r.Latency,
		ErrorCodes: r.ErrorCodes, Missed: r.Missed, OpenLoop: r.OpenLoop, Usage: r.Usage, Distribution: r.Distribution,
	}, err
}

// Failed returns an error if no lease was granted.
func (r *GrantResult) Failed() error {
	return checkProgress("granted", r.Grants, r.Interrupted, r.ErrorCodes)
}
