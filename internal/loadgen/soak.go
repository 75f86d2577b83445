package loadgen

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// PhaseSoak is the phase in which all loads of a soak run at the same time.
const PhaseSoak = "soak"

// SoakConfig says what load a cluster must bear for a long time. A negative number of
// flappers, watchers, messages or lists means none.
type SoakConfig struct {
	Target
	Duration time.Duration
	Leases   int           // full leases that live on
	Rate     float64       // single heartbeats a second for these leases. Each lease needs three within its TTL
	TTL      time.Duration // of these leases
	Flappers int           // leases with a TTL of a second that fall silent and come back
	Watchers int           // watchers of the flappers
	Mail     float64       // messages a second, in bursts
	Lists    float64       // lists a second of the leases that live on
	Every    time.Duration // time between two readings of the nodes' metrics
	Growth   float64       // by how much a figure that must not grow may grow nevertheless; 0.3 is 30 %
	Files    float64       // by how much raft.db and state.db may grow; 0: any growth is allowed
}

// SoakResult is the result of a soak. It is the JSON object that `bench soak -o json`
// prints.
type SoakResult struct {
	Mode    string  `json:"mode"`
	Seconds float64 `json:"seconds"`

	Renewals     int64   `json:"renewals"`
	RenewalsPerS float64 `json:"renewals_per_s"`
	Latency      Latency `json:"latency_ms"` // of a heartbeat, from the time at which it was due

	RenewalsLost int64 `json:"renewals_lost"` // leases whose last acknowledged renewal is missing at the end; must be 0
	LiveDied     int64 `json:"live_died"`     // leases that were renewed and died nevertheless; must be 0
	Flaps        int64 `json:"flaps"`         // how often a flapper fell silent and expired in time
	FlappedEarly int64 `json:"flapped_early"` // how often a flapper expired before its TTL was over; must be 0
	Unexpired    int64 `json:"unburied"`      // how often a silent flapper did not expire in time; must be 0
	Events       int64 `json:"events"`        // events that watchers received
	Disordered   int64 `json:"disordered"`    // events that came twice or out of order; must be 0
	Broken       int64 `json:"broken"`        // watches that ended during the run
	Sent         int64 `json:"sent"`          // acknowledged messages
	Delivered    int64 `json:"delivered"`
	Lists        int64 `json:"lists"`
	ListsWrong   int64 `json:"lists_wrong"` // lists that were not complete; must be 0
	Findings           // faults of mail; must be 0

	Nodes      []SoakNode `json:"nodes"`
	Samples    int        `json:"samples"`
	Growth     float64    `json:"growth_bound"`
	Files      float64    `json:"file_growth_bound"` // 0: files may grow
	Unverified int64      `json:"unverified"`        // leases that live on, but died because they were not renewed within their TTL

	Leases      int              `json:"leases"`
	LeasesLeft  int              `json:"leases_left"`
	Endpoints   []string         `json:"endpoints"`
	Errors      int64            `json:"errors"`
	ErrorCodes  map[string]int64 `json:"error_codes"`
	Interrupted bool             `json:"interrupted"`

	Passed   bool     `json:"passed"`
	Failures []string `json:"failures"` // why the soak did not pass
}

// SoakDefaults returns the configuration that a zero SoakConfig stands for.
func SoakDefaults() SoakConfig {
	return SoakConfig{
		Target: targetDefaults, Duration: 10 * time.Minute, Leases: 1_000, Rate: 500, TTL: 10 * time.Second,
		Flappers: 16, Watchers: 16, Mail: 20, Lists: 2, Every: 5 * time.Second, Growth: 0.3,
	}
}

// maxSamples is how many samples of each node a soak can hold.
const maxSamples = 100_000

// setVerdict sets Passed and Failures.
func (r *SoakResult) setVerdict() {
	r.Failures = []string{}
	if err := r.Failed(); err != nil {
		r.Failures = strings.Split(err.Error(), "\n") // errors.Join puts each error on a line of its own
	}
	r.Passed = len(r.Failures) == 0
}

// Failed returns an error if an acknowledged write was lost, a lease died that had to
// live or lived on after it had to die, a figure grew that must not grow or could not
// be evaluated, or a node was restarted or is dead.
func (r *SoakResult) Failed() error {
	found := errors.Join(
		checkZero(r.RenewalsLost, "acknowledged renewals were lost"),
		checkZero(r.LiveDied, "leases that were renewed died"),
		checkZero(r.FlappedEarly, "leases expired before their TTL had passed"),
		checkZero(r.Unexpired, "silent leases did not expire in time"),
		checkZero(r.Disordered, "events came twice or out of order"),
		checkZero(r.ListsWrong, "lists were not complete"),
		checkZero(r.Total(), "messages were lost, altered, repeated or out of order"),
	)
	for _, n := range r.Nodes {
		found = errors.Join(found, n.findFailure(r.Interrupted))
	}
	return cmp.Or(found, checkProgress("renewed", r.Renewals, r.Interrupted, r.ErrorCodes))
}

func checkZero(n int64, what string) error { return check(n == 0, "%d %s", n, what) }

// RunSoak drives a mixed load for a long time. It returns how the memory, files and
// goroutines of the nodes grew, and whether anything was lost. When ctx ends, it
// returns what it has measured so far. An error says that the configuration is wrong
// (ErrConfig), or that the cluster gave a refusal that no retry would change.
func RunSoak(ctx context.Context, cfg SoakConfig) (*SoakResult, error) {
	cfg = withDefaults(cfg, SoakDefaults())
	if err := cfg.prepare(
		checkPositive("duration", cfg.Duration),
		checkCount("leases", cfg.Leases, 1_000_000),
		checkTTL(cfg.TTL),
		check(cfg.Rate <= maxBeatRate && cfg.Rate*cfg.TTL.Seconds() >= float64(renewalsPerTTL*cfg.Leases),
			"rate %v: want %d heartbeats per lease within its TTL, at most 1,000,000 per second", cfg.Rate, renewalsPerTTL),
		check(cfg.Flappers <= 10_000, "flappers %d: want at most 10,000", cfg.Flappers),
		check(cfg.Watchers <= 10_000, "watchers %d: want at most 10,000", cfg.Watchers),
		check(cfg.Mail <= 10_000, "mail %v: want at most 10,000", cfg.Mail),
		check(cfg.Lists <= 10_000, "lists %v: want at most 10,000", cfg.Lists),
		check(cfg.Every > 0 && cfg.Duration/cfg.Every <= maxSamples, "every %v: want more than 0, at most 100,000 samples", cfg.Every),
		check(cfg.Duration/3 >= cfg.Every, "duration %v: want at least three times the %v between two samples", cfg.Duration, cfg.Every),
		check(cfg.Growth > 0, "growth %v: want more than 0", cfg.Growth),
		check(cfg.Files >= 0, "file growth %v: want 0 or more", cfg.Files),
	); err != nil {
		return nil, err
	}
	r := &SoakResult{Mode: "soak", Leases: cfg.Leases, Growth: cfg.Growth, Files: cfg.Files, Endpoints: cfg.Endpoints, ErrorCodes: map[string]int64{}}
	c := newFullCohort(&cfg.Target, cfg.Leases, cfg.TTL)
	_, err := c.grantWhileRenewing(ctx)
	if err == nil {
		cfg.runLoads(ctx, c, r)
		checking, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupMax)
		defer cancel()
		c.dropEnded()
		var found losses
		found, err = c.verify(checking)
		r.RenewalsLost = found.renewals
		r.LiveDied += found.ended
		r.Unverified += found.unverified
	}
	err = noteInterrupt(ctx, &r.Interrupted, err)
	r.LeasesLeft = c.end(ctx)
	r.setVerdict()
	return r, err
}

// runLoads runs all loads for the duration of the soak, and writes their figures into r.
func (c *SoakConfig) runLoads(ctx context.Context, leases *cohort, r *SoakResult) {
	limited, cancel := context.WithTimeout(ctx, c.Duration)
	defer cancel()
	loads, started := newGroup(limited), time.Now()
	beats := leases.startHeartbeats(loads, leases.leases, c.Rate, (*worker).renewNext)
	var (
		others, lists tallies
		watched       watchCounts
		flaps         flapCounts
		events        atomic.Int64
	)
	flapping := leaseTemplate{service: leases.service[:min(len(leases.service), wire.MaxName-len("-flap"))] + "-flap", ttl: flapTTL}
	for i := range c.Watchers {
		w := newWatcher(loads.ctx, &c.Target, i, flapping.service, &watched, func(uint64, []byte, time.Time) { events.Add(1) })
		loads.Go(func() { w.watch(func() {}, func(error) {}) })
	}
	for i := range c.Flappers {
		f := &flapper{
			client: client{newConn(loads.ctx, &c.Target, i), others.add()},
			lease:  lease{id: c.Prefix + "flap-" + strconv.Itoa(i)}, grant: flapping.body(i), counts: &flaps,
		}
		loads.Go(f.flapUntilEnd)
	}
	if c.Mail > 0 {
		failures := others.add()
		loads.Go(func() { c.sendBursts(loads.ctx, failures, r) })
	}
	lister := (&ListConfig{Target: c.Target, Leases: c.Leases, Consistency: readLocal}).newLister(loads.ctx, 0, &lists)
	if c.Lists > 0 {
		s := driver.Schedule{Start: time.Now(), Rate: c.Lists, Connections: 1}
		loads.Go(func() { lister.listUntilEnd(s.Pace(0, lister.tally.Tally)) })
	}
	var samples [][]sample // by time, then by endpoint
	takeSamples := func(ctx context.Context) {
		if now := c.readMetrics(ctx); ctx.Err() == nil {
			samples = append(samples, now)
		}
	}
	end := c.reportPhase(Progress{Phase: PhaseSoak, Of: c.Duration}, beats.counts)
	backoff.Sleep(loads.ctx, c.Every)
	every(loads.ctx, c.Every, func() { takeSamples(loads.ctx) })
	loads.stop()
	end()
	took := time.Since(started)
	takeSamples(ctx) // shows which nodes are dead at the end

	renewals, all := sum(beats), sum(beats, others, lists)
	r.Renewals, r.RenewalsPerS, r.Latency = renewals.figures(took)
	r.Seconds = took.Seconds()
	r.LiveDied = renewals.lost - renewals.late
	r.Unverified = renewals.late
	r.Flaps = flaps.flaps.Load()
	r.FlappedEarly = flaps.early.Load()
	r.Unexpired = flaps.unexpired.Load()
	r.Events = events.Load()
	r.Disordered = watched.disordered.Load()
	r.Broken = watched.broken.Load()
	r.Lists, r.ListsWrong = lister.tally.Done.Load(), lister.wrong
	r.Errors = all.Failed.Load()
	r.ErrorCodes = all.Errors
	r.Samples = len(samples)
	for i, e := range c.Endpoints {
		ofNode := collect(samples, func(now []sample) sample { return now[i] })
		r.Nodes = append(r.Nodes, evaluateNode(e, ofNode, growthBounds{c.Growth, c.Files}))
	}
}

const (
	burstEvery = 5 * time.Second
	burstBoxes = 4
)

// sendBursts sends a burst of messages every burstEvery until ctx ends. Each burst is a
// RunMail to the same mailboxes. It writes only the figures of mail into r.
func (c *SoakConfig) sendBursts(ctx context.Context, failures *tally, r *SoakResult) {
	cfg := MailConfig{
		Target: c.Target, Senders: burstBoxes, Mailboxes: burstBoxes, Messages: max(1, int(c.Mail*burstEvery.Seconds())), Together: true,
	}
	cfg.Prefix, cfg.Watch = c.Prefix+"mail-", nil
	every(ctx, burstEvery, func() {
		burst, _ := RunMail(ctx, cfg) // the result holds the code of a refusal, and it does not count messages as lost that nobody waited for
		if burst == nil {
			return
		}
		r.Sent += burst.Sent
		r.Delivered += burst.Delivered
		r.Findings.add(burst.Findings)
		for code, n := range burst.ErrorCodes {
			failures.CountRejected(code, n)
		}
	})
}

const (
	flapTTL     = time.Second
	flapBeats   = 3                // renewals before the lease falls silent
	flapTimeout = 10 * time.Second // how long after its TTL a silent lease must expire
	flapPoll    = 100 * time.Millisecond
)

// flapCounts are the counters of all flappers together.
type flapCounts struct{ flaps, early, unexpired atomic.Int64 }

// flapper holds a lease, lets it fall silent until it expires, and registers it
// again. It belongs to one goroutine. Other goroutines read only the counters.
type flapper struct {
	client
	lease  lease
	grant  []byte // the body of the registration
	counts *flapCounts
	sent   time.Time // when the last acknowledged renewal or the grant was sent
}

// flapUntilEnd repeats this until the run ends.
func (f *flapper) flapUntilEnd() {
	defer f.close()
	for f.ctx.Err() == nil {
		if f.comeBack() {
			f.fallSilent()
		}
	}
}

// comeBack registers the lease and renews it a few times. It returns false if one of
// these requests fails.
func (f *flapper) comeBack() bool {
	sent := time.Now()
	if _, err := f.register(&f.lease, f.grant); err != nil {
		f.fail(err, 1)
		return false
	}
	f.sent, f.delay = sent, 0
	for range flapBeats {
		if !backoff.Sleep(f.ctx, flapTTL/renewalsPerTTL) {
			return false
		}
		sent = time.Now()
		if _, err := f.renew(&f.lease); err != nil {
			if isLeaseEnded(problemOf(err).Code) && time.Since(f.sent) < flapTTL {
				f.counts.early.Add(1)
			}
			f.fail(err, 1)
			return false
		}
		f.sent = sent
	}
	return true
}

// fallSilent sends no renewals until the lease has expired or is held, or the wait timeout ends.
func (f *flapper) fallSilent() {
	for limit := f.sent.Add(flapTTL + flapTimeout); f.ctx.Err() == nil; backoff.Sleep(f.ctx, flapPoll) {
		var l wire.Lease
		if err := f.callJSON("GET", f.pathOf(wire.PathLeases, "/", f.lease.id, "?consistency=", readLeader), nil, &l); err != nil {
			f.fail(err, 1)
			continue
		}
		switch {
		case l.Certificate != nil && time.Since(f.sent) < flapTTL:
			f.counts.early.Add(1)
			return
		case l.Certificate != nil:
			f.counts.flaps.Add(1)
			return
		case l.State == "held":
			return
		case time.Now().After(limit):
			f.counts.unexpired.Add(1)
			return
		}
	}
}
