package job

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/tables"
)

const modelJobs = 6

// fullSweep is the model of a Sweeper's queue: it reads the basis of every job in every sweep.
type fullSweep struct {
	clock    *Sweeper // only for the times of sweeps, and the rules for one job
	known    map[core.Identity]swept
	findings []incident.Found
}

// sweep returns the commands that are due by id, and commits nothing.
func (m *fullSweep) sweep() map[string]*registry.WriteJob {
	commands := map[string]*registry.WriteJob{}
	before := m.clock.queue
	now, isDue := m.clock.begin()
	if !isDue {
		return commands
	}
	if m.clock.queue != before { // a restore
		m.known = nil
	}
	m.clock.next = now + sweepEveryMS

	known := map[core.Identity]swept{}
	m.findings = nil
	for number := range modelJobs {
		who := core.Identity{NS: "a", ID: strconv.Itoa(number)}
		if !slices.Contains(ledger.JobIDs(m.clock.View), who) {
			continue
		}

		last := m.known[who]
		if current := Load(m.clock.View, who.NS, who.ID).basis; last.basis != current || now >= last.until {
			var command *registry.WriteJob
			if last, command = m.clock.sweepJob(who, now); command != nil {
				commands[who.ID] = command
			}
		}

		known[who] = last
		if last.found != nil {
			m.findings = append(m.findings, *last.found)
		}
	}
	m.known = known
	return commands
}

// modelWorld changes jobs at random, under a Sweeper and its model.
type modelWorld struct {
	*replica
	random  *rand.Rand
	maxTTL  time.Duration
	limits  history.Limits
	sweeper *Sweeper
	model   *fullSweep

	mu       sync.Mutex // guards proposed
	proposed map[string]*registry.WriteJob
}

func newModelWorld(seed uint64) *modelWorld {
	w := &modelWorld{replica: newReplica(), random: rand.New(rand.NewPCG(seed, 0))}
	w.maxTTL = pick(w.random, 0, 40*time.Second)
	w.limits = []history.Limits{{}, {EventMax: 1}, {EndMS: 20_000}}[seed%3]
	w.failOver()
	return w
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func (w *modelWorld) failOver() {
	w.apply(0, &registry.Serve{Term: 1, ClusterID: "c", Retention: registry.Retention{History: w.limits}})
	w.sweeper = &Sweeper{View: w.View, Commit: w.propose, MaxTTL: w.maxTTL}
	w.model = &fullSweep{clock: &Sweeper{View: w.View, MaxTTL: w.maxTTL}}
}

// propose only collects the commands, so that the test applies them in an order that its seed decides.
func (w *modelWorld) propose(_ context.Context, c registry.Command) (registry.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	write, ok := c.(*registry.WriteJob)
	if !ok {
		return registry.Result{}, errors.New("the command is no WriteJob")
	}
	w.proposed[write.Ping.ID] = write
	return registry.Result{}, nil
}

func (w *modelWorld) change(id string, change func(*Job)) {
	j := Load(w.View, "a", id)
	change(j)
	if c := j.Command(w.maxTTL); c != nil {
		w.Apply(c)
	}
}

func (w *modelWorld) report(id string) {
	r := Report{Ping: registry.Ping{NS: "a", ID: id, DefaultTTL: 20_000}}
	r.ID = pick(w.random, "x", "y", "z")
	r.Timing = pick(w.random, TimingChange{}, TimingChange{}, TimingChange{Schedule: new("* * * * *"), GraceMS: new(int64(20_000))},
		TimingChange{Schedule: new("*/10 * * * *"), GraceMS: new(int64(300_000))})

	switch w.random.IntN(8) {
	case 0:
		r = Report{Ping: r.Ping, Plain: true}
	case 1:
		r.Start = true
	case 2:
		r.Start, r.Heartbeat = true, true
	case 3:
		r.Start, r.Alive, r.Once = true, true, w.random.IntN(2) == 0
	case 4:
		r.Ping.Failed, r.AwaitRetry = true, w.random.IntN(2) == 0
	case 5:
		r.Stopped = true
	}

	j := Load(w.View, "a", id)
	if j.Report(r, wire.MaxPingTTL) != nil {
		return
	}
	if c := j.Command(w.maxTTL); c != nil {
		w.Apply(c)
	}
}

// flood writes more records and events than the replica remembers, or than one batch has.
func (w *modelWorld) flood() {
	count := pick(w.random, eventBatch, 2*eventBatch+1)
	if w.random.IntN(2) == 0 {
		for range count {
			w.Apply(&registry.Grant{NS: "b", ID: "other", TTL: 1000})
		}
		return
	}

	table := pick(w.random, basisTables[:]...)
	deletions := make([]tables.Record, 5000)
	for i := range deletions {
		deletions[i].Key = tables.Key{Table: table, NS: "b", Name: strconv.Itoa(i)}
	}
	w.Apply(&registry.WriteIncidents{Records: deletions})
}

func (w *modelWorld) act() {
	id := strconv.Itoa(w.random.IntN(modelJobs))
	l, _ := w.Replica.Leases().Get("a", id)

	switch n := w.random.IntN(100); {
	case n < 35:
		w.report(id)
	case n < 40:
		w.Apply(declare(id))
	case n < 44:
		w.Apply(ledger.Declare("a", nil, []wire.Subject{{Kind: wire.SubjectJob, Name: id}}))
	case n < 50:
		w.change(id, pick(w.random, (*Job).Pause, (*Job).Resume, (*Job).Resume, (*Job).Retire))
	case n < 55:
		w.Apply(&registry.Grant{NS: "a", ID: id, TTL: 10_000}) // a registration takes the id
	case n < 60:
		w.Apply(&registry.Evict{NS: "a", ID: id})
	case n < 65:
		w.Apply(&registry.Leave{NS: "a", ID: id, Epoch: l.Epoch})
	case n < 72:
		w.Apply(&registry.Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}})
	case n < 74:
		w.failOver()
	case n < 75:
		w.restoreAfter(pick(w.random, time.Second, time.Hour))
	}

	if w.random.IntN(40) == 0 { // it hides the change
		w.flood()
	}
}

// sweep compares one sweep with the model's, and applies most of its commands. It returns how many there are.
func (w *modelWorld) sweep(ctx context.Context) (int, error) {
	want := w.model.sweep()
	w.proposed = map[string]*registry.WriteJob{}
	if _, err := w.sweeper.Sweep(ctx); err != nil {
		return 0, err
	}

	if !reflect.DeepEqual(w.sweeper.Findings, w.model.findings) {
		return 0, fmt.Errorf("got the findings %+v, want %+v", w.sweeper.Findings, w.model.findings)
	}
	for number := range modelJobs {
		who := core.Identity{NS: "a", ID: strconv.Itoa(number)}
		if got, want := w.sweeper.queue.advice[who], w.model.known[who].advice; got != want {
			return 0, fmt.Errorf("job %s: got the advice %q, want %q", who.ID, got, want)
		}

		if got, want := w.knownBasis(who), w.model.known[who].basis; got.stored != want.stored || got.epoch != want.epoch {
			return 0, fmt.Errorf("job %s: got the basis %+v, want %+v", who.ID, got, want)
		}

		got := w.proposed[who.ID]
		if !reflect.DeepEqual(got, want[who.ID]) {
			return 0, fmt.Errorf("job %s: got the command %+v, want %+v", who.ID, got, want[who.ID])
		}

		// The model would retry a lost command early when an end record is forgotten.
		isLost := w.limits.EndMS == 0 && w.random.IntN(10) == 0
		if got != nil && !isLost {
			w.Apply(got)
		}
	}
	return len(want), nil
}

func (w *modelWorld) knownBasis(who core.Identity) basis {
	if waits := w.sweeper.queue.byID[who]; waits != nil {
		return waits.basis
	}
	return basis{}
}

func TestSweeperCommitsWhatAFullSweepWould(t *testing.T) {
	const seeds, steps = 6, 400
	commands := 0
	for seed := range uint64(seeds) {
		w := newModelWorld(seed)
		for step := range steps {
			for range w.random.IntN(3) {
				w.act()
			}
			w.apply(pick[int64](w.random, 200, 1000, 1000, 1000, 3000, 5000, 30_000), &registry.Check{}) // the longest is a stall

			count, err := w.sweep(t.Context())
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
			commands += count
		}
	}

	if want := seeds * steps / 10; commands < want {
		t.Errorf("got %d commands, want at least %d, so that the comparison means something", commands, want)
	}
}

func TestSweepReadsOnlyTheJobsThatChange(t *testing.T) {
	viewsOfSweep := func(jobs int) (views int) {
		r := newReplica()
		for i := range jobs {
			r.Apply(r.plan(t, strconv.Itoa(i), Report{Timing: hourly}))
		}

		s := r.sweeper()
		s.View = func(f func(*registry.Replica, time.Duration)) {
			views++
			r.View(f)
		}
		for range 2 {
			views = 0
			r.apply(sweepEveryMS, r.plan(t, "0", Report{}))
			if _, err := s.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		return views
	}

	if got, want := viewsOfSweep(100), viewsOfSweep(1); got != want {
		t.Errorf("got %d reads of the replica with 100 jobs, want %d as with one", got, want)
	}
}
