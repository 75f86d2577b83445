package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/fdlimit"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Phases of the presence scenario, after PhaseConnect.
const (
	PhaseFollow = "follow" // people open their watches
	PhaseQuiet  = "quiet"  // nobody arrives or leaves
)

// PresenceConfig describes connected people, some of whom leave and return. The namespace
// default stands for one that only this run uses.
type PresenceConfig struct {
	Target
	People   int // each needs a file descriptor on both sides
	Rooms    int // of each person
	RoomSize int
	Follows  int           // people whom each person follows
	TTL      time.Duration // of a device
	Rate     float64       // arrivals and departures per second, together
	Quiet    time.Duration // of the phase that measures the cost of heartbeats, pings and bookmarks
	Duration time.Duration // of the arrivals and departures
	Within   time.Duration // a rate holds only if the p99 of the latency is at most this
	Search   bool          // find the highest rate that holds
}

// PresenceResult is the JSON object that `bench presence -o json` prints.
type PresenceResult struct {
	Mode     string  `json:"mode"`
	People   int     `json:"people"`
	Rooms    int     `json:"rooms"`
	RoomSize int     `json:"room_size"`
	Follows  int     `json:"follows"`
	TTLMS    int64   `json:"ttl_ms"`
	WithinMS int64   `json:"within_ms"`
	Setup    float64 `json:"setup_seconds"`

	Churn                 // at the configured rate
	QuietCPU    *float64  `json:"quiet_cpu_percent,omitempty"` // of one core, all nodes together
	PerPerson   Footprint `json:"per_person"`
	Steps       []Churn   `json:"steps,omitempty"`        // of the search, in the order in which they ran
	HighestRate *float64  `json:"highest_rate,omitempty"` // that held in the search; 0 if none did

	CloseSeconds float64 `json:"close_seconds"`  // from when all people close their sessions until they are offline
	CloseStallMS float64 `json:"close_stall_ms"` // the slowest read of any node meanwhile

	PeopleLeft  int      `json:"people_left"`         // who may have been online after the cleanup
	KeyError    string   `json:"key_error,omitempty"` // why the key was not revoked
	NS          string   `json:"ns"`
	Endpoints   []string `json:"endpoints"`
	Interrupted bool     `json:"interrupted"`
}

// Churn is the result of arrivals and departures at one rate.
type Churn struct {
	Rate    float64 `json:"rate"`
	Holds   bool    `json:"holds"`
	Seconds float64 `json:"seconds"`
	Changes int64   `json:"changes"` // arrivals and departures
	Skipped int64   `json:"skipped"` // changes that were due, but whose person had not returned yet
	Hearing
	RoomEvents int64   `json:"room_events"`
	Arrival    Latency `json:"arrival_ms"` // from when an arrival was due until the person had all snapshots

	FalseExpiries int64            `json:"false_expiries"`
	LateExpiries  int64            `json:"late_expiries"` // of leases that had no acknowledged renewal within their TTL
	Broken        int64            `json:"broken"`        // sessions that ended or could not be opened
	ErrorCodes    map[string]int64 `json:"error_codes"`

	// CPUPerEvent is the CPU time of all nodes beyond that of the quiet phase, for each event that a
	// follower or a member of a room got.
	CPUPerEvent *float64 `json:"cpu_us_per_event,omitempty"`
	Usage

	absent int64 // people who had not returned at the end
}

// Footprint is the growth of all nodes during a run, divided by the number of people. A figure is nil
// if a node does not report it.
type Footprint struct {
	Heap     *float64 `json:"live_heap_bytes,omitempty"` // also nil if a node has collected no garbage since the setup
	Stacks   *float64 `json:"stack_bytes,omitempty"`
	Resident *float64 `json:"resident_bytes,omitempty"`
}

// PresenceDefaults returns the configuration that a zero PresenceConfig stands for.
func PresenceDefaults() PresenceConfig {
	return PresenceConfig{
		Target: targetDefaults, People: 15_000, Rooms: 3, RoomSize: 20, Follows: 300, TTL: 30 * time.Second,
		Rate: 30, Quiet: 30 * time.Second, Duration: time.Minute, Within: 250 * time.Millisecond,
	}
}

const (
	maxPresenceRate = 100_000
	maxPresenceTime = 30 * time.Minute // of the quiet phase and the churn together; see ticketLife
	spareFiles      = 200              // descriptors that a process needs beside those of sessions
	maxAway         = time.Second      // from a departure until the same person returns
	searchStep      = 10 * time.Second // the longest time for which the search tries a rate
	probeEvery      = 10 * time.Millisecond
	presencePoll    = 100 * time.Millisecond
	bisections      = 3 // steps of the search after the first rate that does not hold
	arrivalFactor   = 4 // an arrival has four round trips, so it may take this many times Within
)

// RunPresence connects people, lets some leave and return, and returns what their followers heard and
// what it cost the nodes. When ctx ends, it cleans up and returns what it has measured so far. An error
// says that the configuration is wrong (ErrConfig), or that the people could not be connected.
func RunPresence(ctx context.Context, cfg PresenceConfig) (*PresenceResult, error) {
	cfg = withDefaults(cfg, PresenceDefaults())
	if err := cfg.prepare(
		check(cfg.People >= 2 && cfg.People <= 100_000, "people %d: want 2 to 100,000", cfg.People),
		checkCount("rooms", cfg.Rooms, 20),
		checkCount("room-size", cfg.RoomSize, wire.MaxLimit),
		checkCount("follows", cfg.Follows, wire.MaxNames),
		check(cfg.Follows < cfg.People, "follows %d: want fewer than the %d people", cfg.Follows, cfg.People),
		check(cfg.TTL >= wire.MinTTL && cfg.TTL <= wire.MaxTicketTTL, "ttl %v: want %v to %v", cfg.TTL, wire.MinTTL, wire.MaxTicketTTL),
		check(cfg.Rate > 0 && cfg.Rate <= maxPresenceRate, "rate %v: want more than 0 and at most 100,000", cfg.Rate),
		checkPositive("quiet", cfg.Quiet), checkPositive("duration", cfg.Duration), checkPositive("within", cfg.Within),
		check(cfg.Quiet+cfg.Duration <= maxPresenceTime, "quiet %v and duration %v: want at most %v together", cfg.Quiet, cfg.Duration, maxPresenceTime),
	); err != nil {
		return nil, err
	}
	if cfg.NS == wire.DefaultNS {
		cfg.NS = serviceOf(cfg.Prefix)
	}
	r := &PresenceResult{
		Mode: "presence", People: cfg.People, Rooms: cfg.Rooms, RoomSize: cfg.RoomSize, Follows: cfg.Follows,
		TTLMS: cfg.TTL.Milliseconds(), WithinMS: cfg.Within.Milliseconds(), NS: cfg.NS, Endpoints: cfg.Endpoints,
	}
	return r, noteInterrupt(ctx, &r.Interrupted, cfg.run(ctx, r))
}

func (c *PresenceConfig) run(ctx context.Context, r *PresenceResult) error {
	empty := c.readMetrics(ctx)
	if err := c.checkFiles(empty); err != nil {
		return err
	}
	people := newCrowd(ctx, c)
	revoke, err := people.addKey(ctx)
	if err != nil {
		return err
	}
	defer func() {
		closed, slowest := time.Now(), people.probeReads()
		r.PeopleLeft = people.disperse()
		r.CloseSeconds, r.CloseStallMS = time.Since(closed).Seconds(), inMS(slowest())
		if err := revoke(); err != nil {
			r.KeyError = err.Error()
		}
	}()
	started := time.Now()
	if err := people.gather(ctx); err != nil {
		return err
	}
	r.Setup = time.Since(started).Seconds()
	people.forgetRetries()

	quiet := startMeter(ctx, &c.Target)
	end := c.reportPhase(Progress{Phase: PhaseQuiet, Of: c.Quiet}, func() (int64, int64) { return 0, people.broken.Load() })
	backoff.Sleep(ctx, c.Quiet)
	end()
	r.QuietCPU = quiet.stop(0).All.CPUPercent

	r.Churn = people.churn(ctx, c.Rate, c.Duration, r.QuietCPU)
	r.PerPerson = footprint(empty, quiet.nodes, c.readMetrics(context.WithoutCancel(ctx)), c.People)
	if c.Search && ctx.Err() == nil && r.Failed() == nil {
		r.HighestRate = new(searchRate(c.Rate, r.Holds, func(rate float64) (holds, more bool) {
			step := people.churn(ctx, rate, min(c.Duration, searchStep), r.QuietCPU)
			r.Steps = append(r.Steps, step)
			return step.Holds, ctx.Err() == nil && step.violations() == nil && step.absent == 0
		}))
	}
	return nil
}

// checkFiles returns an error if the driver or a node may not open a file for each session.
func (c *PresenceConfig) checkFiles(nodes []sample) error {
	if need := c.People + spareFiles; fdlimit.IsBelow(need) {
		return fmt.Errorf("%d people need %d open files in this process: raise ulimit -n, or use fewer people", c.People, need)
	}
	for i, s := range nodes {
		if limit, ok := s.values[metricMaxFiles]; ok && int(limit) < c.People/len(nodes)+spareFiles {
			return fmt.Errorf("%s may open %.0f files, too few for its %d people: raise its ulimit -n, or name more endpoints",
				c.Endpoints[i], limit, c.People/len(nodes))
		}
	}
	return nil
}

// searchRate returns the highest rate that holds, given the outcome at a first rate. It doubles the rate
// until one does not hold, and then bisects. It ends early if try reports that nothing more can be tried.
func searchRate(rate float64, holds bool, try func(rate float64) (holds, more bool)) (highest float64) {
	lowestFailed := math.Inf(1)
	for left, more := bisections, true; ; holds, more = try(rate) {
		if holds {
			highest = rate
		} else {
			lowestFailed = rate
		}
		if rate = 2 * highest; !math.IsInf(lowestFailed, 1) {
			rate = (highest + lowestFailed) / 2
			left--
		}
		if !more || left < 0 || rate > maxPresenceRate {
			return highest
		}
	}
}

// churn lets people leave and return at a rate, and waits until all are back and every event has arrived.
func (c *crowd) churn(ctx context.Context, rate float64, duration time.Duration, quietCPU *float64) Churn {
	r := Churn{Rate: rate}
	var (
		changes  atomic.Int64
		away     atomic.Int64
		mu       sync.Mutex // guards arrivals
		arrivals = driver.NewHistogram()
	)
	c.roomEvents.Store(0)
	meter, start := startMeter(ctx, &c.Target), time.Now()
	defer c.reportPhase(Progress{Phase: fmt.Sprintf("at %.0f/s", rate), Of: duration}, func() (int64, int64) { return changes.Load(), c.broken.Load() })()
	pace := driver.Schedule{Start: start, Rate: rate / 2, Connections: 1}.Pace(0, driver.NewTally())
	for pace.Due().Sub(start) < duration {
		due, ok := pace.WaitForNext(ctx)
		if !ok {
			break
		}
		returnAt := due.Add(min(maxAway, duration/4))
		if !c.sendAway(returnAt, func() {
			mu.Lock()
			defer mu.Unlock()
			driver.Record(arrivals, time.Since(returnAt))
			changes.Add(1)
			away.Add(-1)
		}) {
			r.Skipped += 2
			continue
		}
		changes.Add(1)
		away.Add(1)
	}
	allBack := backoff.Poll(ctx, presencePoll, c.TTL+2*c.Timeout, func() bool { return away.Load() == 0 })
	if allBack {
		backoff.Poll(ctx, presencePoll, 3*c.Timeout, func() bool { return c.ledger.audit().Missed == 0 })
	}

	r.Seconds = time.Since(start).Seconds()
	r.Changes = changes.Load()
	r.Hearing = c.ledger.audit()
	r.RoomEvents = c.roomEvents.Load()
	c.ledger.reset()
	if !allBack || ctx.Err() != nil {
		r.Missed = 0 // they may be on their way
	}
	mu.Lock()
	r.Arrival = driver.LatencyOf(arrivals)
	mu.Unlock()
	r.absent = away.Load()
	c.takeFailures(&r)
	events := r.FollowerEvents + r.RoomEvents
	r.Usage = meter.stop(events)
	if quietCPU != nil && r.All.CPUPercent != nil && events > 0 {
		r.CPUPerEvent = new(1e6 * (r.All.cpuSeconds - *quietCPU/100*r.All.span) / float64(events))
	}
	within := float64(c.Within) / float64(time.Millisecond)
	flawless := r.violations() == nil && r.Broken+r.Skipped+r.absent == 0
	inTime := r.Latency.P99 <= within && r.Arrival.P99 <= arrivalFactor*within
	r.Holds = ctx.Err() == nil && flawless && inTime
	return r
}

// forgetRetries forgets the failures of the setup, except expiries.
func (c *crowd) forgetRetries() {
	c.broken.Store(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.codes)
}

// takeFailures moves the counts of failures into r.
func (c *crowd) takeFailures(r *Churn) {
	r.FalseExpiries = c.falseExpiries.Swap(0)
	r.LateExpiries = c.lateExpiries.Swap(0)
	r.Broken = c.broken.Swap(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	r.ErrorCodes, c.codes = c.codes, map[string]int64{}
}

// footprint compares the metrics of the nodes before the setup with those at the end. The live heap is
// that of a node's last garbage collection, so it counts only if there was one after the setup.
func footprint(empty, setUp, end []sample, people int) Footprint {
	perPerson := func(metric string) *float64 {
		sum := 0.0
		for i := range end {
			grew := increaseOf(empty[i], end[i], metric)
			if grew == nil || metric == metricLiveHeap && setUp[i].values[metricLastGC] == end[i].values[metricLastGC] {
				return nil
			}
			sum += *grew
		}
		return new(sum / float64(people))
	}
	return Footprint{Heap: perPerson(metricLiveHeap), Stacks: perPerson(metricStacks), Resident: perPerson(metricResident)}
}

// violations returns an error if the cluster broke a guarantee. Followers also hear of a lease that
// expired because it was not renewed, so those events are not held against the cluster.
func (r *Churn) violations() error {
	return check(r.Missed+r.Duplicates+r.FalseExpiries == 0 && (r.Unexpected == 0 || r.Broken > 0),
		"at %.0f changes per second, followers missed %d events, got %d twice or out of order and %d without a cause; %d leases expired falsely",
		r.Rate, r.Missed, r.Duplicates, r.Unexpected, r.FalseExpiries)
}

// Failed returns an error if the cluster broke a guarantee, if sessions broke or hung at the configured
// rate, or if the key is still valid.
func (r *PresenceResult) Failed() error {
	errs := []error{
		r.violations(),
		check(r.Broken == 0, "%d sessions broke or could not be opened; errors by code: %v", r.Broken, r.ErrorCodes),
		check(r.absent == 0 || r.Interrupted, "%d people did not get all their snapshots after they returned", r.absent),
		check(r.KeyError == "", "the key was not revoked: %s; rollcall ticket-key list shows it in the namespace %s", r.KeyError, r.NS),
	}
	for _, step := range r.Steps {
		errs = append(errs, step.violations())
	}
	return errors.Join(errs...)
}
