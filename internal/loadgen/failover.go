package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// Phases of a run that kills leaders.
const (
	PhaseStart = "start"  // until all nodes are ready
	PhaseRound = "rounds" // one round for each kill
)

// FailoverConfig says how often to kill the leader of three nodes, which are child
// processes of this one.
type FailoverConfig struct {
	Binary     string   // path of the program that runs as a node; required
	ServerArgs []string // more arguments for each node
	Rounds     int
	Silent     bool   // pause the leader, so that its connections stay open, and kill it after the failover
	Leases     int    // full leases that are held meanwhile
	Prefix     string // of all ids

	TTL         time.Duration // of each lease
	Steady      time.Duration // how long to write before each kill
	WaitTimeout time.Duration // how long to wait for a commit, and for a restarted node to be ready

	// Watch is called from time to time with the progress of the run, always by one
	// goroutine. It may be nil.
	Watch func(Progress)
}

// FailoverResult is the result of a run that kills leaders. It is the JSON object that
// `bench failover -o json` prints.
type FailoverResult struct {
	Mode    string          `json:"mode"`
	Seconds float64         `json:"seconds"` // of all rounds
	Rounds  []FailoverRound `json:"rounds"`
	Silent  bool            `json:"silent,omitempty"` // the leaders were paused, and times count from the pause

	FirstCommit Spread `json:"first_commit_ms"`
	Gap         Spread `json:"gap_ms"`
	Ready       Spread `json:"ready_ms"`

	RenewalsLost int64 `json:"renewals_lost"` // acknowledged renewals that are missing after a round; must be 0
	GrantsLost   int64 `json:"grants_lost"`   // acknowledged grants that are missing after a round; must be 0
	LeasesEnded  int64 `json:"leases_ended"`  // leases that were renewed and are missing after a round; must be 0

	Grants      int64            `json:"grants"`   // acknowledged grants of the writers
	Renewals    int64            `json:"renewals"` // acknowledged renewals of the writers
	Leases      int              `json:"leases"`
	TTLMS       int64            `json:"ttl_ms"`
	ServerArgs  []string         `json:"server_args,omitempty"`
	Unverified  int64            `json:"unverified"`  // missing leases that had not been renewed within their TTL before the check
	ErrorCodes  map[string]int64 `json:"error_codes"` // of writes that were refused or got no response
	Interrupted bool             `json:"interrupted"`
}

// FailoverRound is the result of one kill. A time is 0 if its event did not happen.
type FailoverRound struct {
	Killed       string  `json:"killed"`
	FirstCommit  float64 `json:"first_commit_ms"` // from the kill until the first write that was sent after it was acknowledged
	Gap          float64 `json:"gap_ms"`          // the longest time between two acknowledged renewals of one client, around the kill
	Ready        float64 `json:"ready_ms"`        // from the start of the killed node until it is ready
	RenewalsLost int64   `json:"renewals_lost"`
	GrantsLost   int64   `json:"grants_lost"` // leases of the writers of which only an older grant is there
	LeasesEnded  int64   `json:"leases_ended"`
	Unverified   int64   `json:"unverified"`
}

// Spread holds the median and the worst of all rounds, in milliseconds.
type Spread struct {
	Median float64 `json:"median"`
	Worst  float64 `json:"worst"`
}

// FailoverDefaults returns the configuration that a zero FailoverConfig stands for.
func FailoverDefaults() FailoverConfig {
	return FailoverConfig{
		Rounds: 5, Leases: 1_000, Prefix: targetDefaults.Prefix, TTL: 10 * time.Second, Steady: 2 * time.Second, WaitTimeout: time.Minute,
	}
}

// summarizeRounds sets the figures over all rounds.
func (r *FailoverResult) summarizeRounds() {
	r.FirstCommit = spreadOf(r.Rounds, func(f FailoverRound) float64 { return f.FirstCommit })
	r.Gap = spreadOf(r.Rounds, func(f FailoverRound) float64 { return f.Gap })
	r.Ready = spreadOf(r.Rounds, func(f FailoverRound) float64 { return f.Ready })
	for _, round := range r.Rounds {
		r.RenewalsLost += round.RenewalsLost
		r.GrantsLost += round.GrantsLost
		r.LeasesEnded += round.LeasesEnded
		r.Unverified += round.Unverified
	}
}

// spreadOf ignores rounds in which the event did not happen.
func spreadOf(rounds []FailoverRound, of func(FailoverRound) float64) Spread {
	all := slices.DeleteFunc(collect(rounds, of), func(ms float64) bool { return ms == 0 })
	if len(all) == 0 {
		return Spread{}
	}
	return Spread{Median: medianOf(all), Worst: slices.Max(all)}
}

// Failed returns an error if an acknowledged write was lost, if a lease ended that was
// renewed, or if the cluster did not recover.
func (r *FailoverResult) Failed() error {
	switch {
	case r.RenewalsLost > 0 || r.GrantsLost > 0 || r.LeasesEnded > 0:
		return fmt.Errorf("%d acknowledged renewals and %d grants were lost, %d leases that were renewed ended", r.RenewalsLost, r.GrantsLost, r.LeasesEnded)
	case r.Interrupted:
		return nil
	}
	for i, round := range r.Rounds {
		if round.FirstCommit == 0 || round.Ready == 0 {
			return fmt.Errorf("round %d: the cluster did not come back in time", i+1)
		}
	}
	return nil
}

const (
	// of one request; a node without a quorum refuses sooner
	failoverTimeout = 3 * time.Second

	pollEvery = 10 * time.Millisecond // time between two polls

	failoverGranters = 2 // connections that each register one lease over and over
	failoverRenewers = 4 // connections that each renew one lease, as fast as the cluster responds
)

// process is a node that a run starts and kills. Suspend and Kill return when it has stopped running.
type process interface {
	Start() error
	Suspend() error
	Kill()
}

// failoverRun is one run that kills leaders.
type failoverRun struct {
	cfg       FailoverConfig
	cluster   *localcluster.Cluster
	processes []process // of the cluster's nodes
	cohort    *cohort
	done      atomic.Int64 // finished rounds
	writes    *tally       // counts of all finished rounds
	result    FailoverResult
}

// RunFailover starts three nodes, kills their leaders, and returns how long nothing
// could be written. When ctx ends, it returns what it has measured so far. In any case
// it kills the nodes. An error says that the configuration is wrong (ErrConfig), or
// that the nodes do not start.
func RunFailover(ctx context.Context, cfg FailoverConfig) (result *FailoverResult, err error) {
	cfg = withDefaults(cfg, FailoverDefaults())
	if err := configError(
		check(cfg.Binary != "", "no binary to run as nodes"),
		checkPrefix(cfg.Prefix),
		checkCount("rounds", cfg.Rounds, 1_000),
		checkCount("leases", cfg.Leases, 1_000_000),
		checkTTL(cfg.TTL),
		checkPositive("steady", cfg.Steady),
		checkPositive("patience", cfg.WaitTimeout),
	); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "rollcall-failover-")
	if err != nil {
		return nil, fmt.Errorf("make a directory for the nodes: %w", err)
	}
	defer func() {
		if removing := os.RemoveAll(dir); removing != nil && err == nil {
			err = fmt.Errorf("remove the nodes' data: %w", removing)
		}
	}()
	args := append([]string{"--log-level", "warn"}, cfg.ServerArgs...)
	cluster, err := localcluster.New(localcluster.Config{Binary: cfg.Binary, Dir: dir, Size: 3, Args: args})
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	return runFailover(ctx, cfg, cluster, collect(cluster.Nodes, func(n *localcluster.Node) process { return n }))
}

func runFailover(ctx context.Context, cfg FailoverConfig, cluster *localcluster.Cluster, processes []process) (*FailoverResult, error) {
	target := &Target{Endpoints: cluster.Endpoints(), NS: wire.DefaultNS, Prefix: cfg.Prefix, Timeout: failoverTimeout, Watch: cfg.Watch}
	r := &failoverRun{cfg: cfg, cluster: cluster, processes: processes, cohort: newFullCohort(target, cfg.Leases, cfg.TTL), writes: sum()}
	r.result = FailoverResult{
		Mode: "failover", Rounds: []FailoverRound{}, Leases: cfg.Leases, TTLMS: cfg.TTL.Milliseconds(), ServerArgs: cfg.ServerArgs,
		Silent: cfg.Silent,
	}
	err := r.run(ctx)
	r.result.ErrorCodes = r.writes.Errors
	r.result.summarizeRounds()
	return &r.result, noteInterrupt(ctx, &r.result.Interrupted, err)
}

// run starts the nodes, registers the leases, and runs the rounds.
func (r *failoverRun) run(ctx context.Context) error {
	if err := r.startNodes(ctx); err != nil {
		return err
	}
	if _, err := r.cohort.grantWhileRenewing(ctx); err != nil {
		return err
	}
	started := time.Now()
	defer func() { r.result.Seconds = time.Since(started).Seconds() }()
	defer r.cohort.reportPhase(Progress{Phase: PhaseRound, Total: int64(r.cfg.Rounds)}, func() (int64, int64) { return r.done.Load(), 0 })()
	for range r.cfg.Rounds {
		if err := cmp.Or(r.runRound(ctx), ctx.Err()); err != nil {
			return err
		}
		r.done.Add(1)
	}
	return nil
}

func (r *failoverRun) startNodes(ctx context.Context) error {
	n := len(r.processes)
	var ready atomic.Int64
	defer r.cohort.reportPhase(Progress{Phase: PhaseStart, Total: int64(n)}, func() (int64, int64) { return ready.Load(), 0 })()
	for i := range n {
		if err := r.processes[i].Start(); err != nil {
			return err
		}
	}
	for i := range n {
		if !r.waitUntilReady(ctx, i) {
			return fmt.Errorf("%d of %d nodes are ready after %v\n%s", i, n, r.cfg.WaitTimeout, r.cluster.Logs())
		}
		ready.Add(1)
	}
	return nil
}

// pollUntil repeats a probe until it succeeds. It returns false if the wait timeout or
// ctx ends first.
func (r *failoverRun) pollUntil(ctx context.Context, probe func() error) bool {
	return backoff.Poll(ctx, pollEvery, r.cfg.WaitTimeout, func() bool { return probe() == nil })
}

func (r *failoverRun) waitUntilReady(ctx context.Context, i int) bool {
	return r.pollUntil(ctx, func() error { return r.cluster.CheckReady(ctx, r.cluster.Nodes[i]) })
}

// runRound kills the leader once while the writers write, and checks afterwards that no
// acknowledged write is missing.
func (r *failoverRun) runRound(ctx context.Context) error {
	leader := -1
	if !r.pollUntil(ctx, func() (err error) { leader, err = r.cluster.Leader(ctx); return err }) {
		return r.timeoutError("no leader")
	}
	running := newGroup(ctx)
	w := startWriters(running, r.cohort)
	one := FailoverRound{Killed: r.cluster.Nodes[leader].ID}
	err := backoff.Wait(ctx, r.cfg.Steady)
	if err == nil {
		err = r.killAndRestart(ctx, leader, w.outage, &one)
	}
	running.stop()
	r.writes = sum(tallies{r.writes}, w.renewals, w.grants, w.batches)
	r.result.Renewals += sum(w.renewals).Done.Load()
	r.result.Grants += sum(w.grants).Done.Load()
	for _, gap := range w.gaps {
		one.Gap = max(one.Gap, inMS(gap))
	}
	if err == nil && ctx.Err() == nil {
		err = w.checkAcknowledged(ctx, r.cohort, &one)
	}
	if one.FirstCommit > 0 {
		r.result.Rounds = append(r.result.Rounds, one)
	}
	return err
}

// killAndRestart kills or pauses a node. When every writer has written again, it starts the
// node again.
func (r *failoverRun) killAndRestart(ctx context.Context, i int, o *outage, one *FailoverRound) error {
	killed := time.Now()
	if !r.cfg.Silent {
		r.processes[i].Kill()
	} else if err := r.processes[i].Suspend(); err != nil {
		return err
	}
	o.noteKill(killed, time.Now())
	if !waitFor(ctx, o.back, r.cfg.WaitTimeout) {
		return r.timeoutError("nothing could be written")
	}
	one.FirstCommit = inMS(o.firstCommit())
	if r.cfg.Silent {
		r.processes[i].Kill()
	}
	started := time.Now()
	if err := r.processes[i].Start(); err != nil {
		return err
	}
	if !r.waitUntilReady(ctx, i) {
		return r.timeoutError("the node that was killed is not ready")
	}
	one.Ready = inMS(time.Since(started))
	return nil
}

// timeoutError says what did not happen in time.
func (r *failoverRun) timeoutError(what string) error {
	return fmt.Errorf("round %d: %s for %v\n%s", r.done.Load()+1, what, r.cfg.WaitTimeout, r.cluster.Logs())
}
