package evaluator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/mailwatch"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

const (
	tickEvery = 200 * time.Millisecond

	// A cursor is committed without a changed incident once it is so far behind. Until then the next
	// leader would only evaluate the same events again.
	cursorLagMS        = 60_000
	cursorLagRevisions = 20_000

	pruneEvery = 10 * time.Second
)

var evaluation = failing.Task{
	Name: "incidents", Grace: 30 * time.Second, Expiry: time.Minute,
	Problem: "the leader cannot commit incidents, so alerts are late", Cure: "check the disks and the network of the voters",
}

var sweep = failing.Task{
	Name: "jobs", Grace: 30 * time.Second, Expiry: time.Minute,
	Problem: "the leader cannot record missed runs, so alerts about jobs are late", Cure: "retire unused jobs if a limit is reached, or else check the voters",
}

// Config has what a Leader needs of its node.
type Config struct {
	Source *Source
	// Term returns the term in which the node serves as the leader, or 0.
	Term func() uint64
	// AwaitTerm returns when Term is not 0, or when ctx ends. It may be nil; then Run polls Term.
	AwaitTerm func(ctx context.Context)
	// Commit returns when the node has applied the command.
	Commit func(context.Context, registry.Command) (registry.Result, error)
	// Nodes returns the voters and the spares, by node id. It may be nil.
	Nodes func() map[string]incident.Node
	// Receivers returns what is wrong with the receivers, by name. It may be nil.
	Receivers func() map[string]incident.Finding
	// NodeSources state what else is wrong with the nodes. Logger gets their findings, and is required with them.
	NodeSources []NodeSource
	Logger      *slog.Logger
	// HistorySpace returns the footprint that the ended incidents may have. It may be nil.
	HistorySpace func() core.Footprint
	// Record returns a durable record, such as the body of a message. Without it, mail has no incidents.
	Record     func(kind record.Kind, key []byte) (value []byte, found bool, err error)
	Failing    *failing.Tasks
	MaxPingTTL time.Duration // see job.Sweeper
}

// Leader evaluates the incidents and commits them, while its node leads.
type Leader struct {
	cfg     Config
	current atomic.Pointer[progress]

	// Only the goroutine of Run uses the rest.
	term      uint64
	follower  *follower        // nil until it is rebuilt
	stored    *ledger.Snapshot // after the last commit
	nodes     map[string]incident.Node
	troubles  map[string]incident.Finding
	jobs      job.Sweeper
	ofJobs    []incident.Found
	mailDueAt time.Time // of the next scan
	prunedAt  time.Time

	nodeWatches   []*nodeWatch // nil until the first evaluation of a term
	nodesPolledAt time.Time
}

type progress struct {
	term uint64
	at   time.Time
}

// NewLeader returns a Leader, which does nothing before Run.
func NewLeader(cfg Config) *Leader { return &Leader{cfg: cfg} }

// CurrentAt returns when the committed incidents last covered all events. It is zero unless this node
// leads, and has caught up in its term.
func (l *Leader) CurrentAt() time.Time {
	if p := l.current.Load(); p != nil && p.term == l.cfg.Term() {
		return p.at
	}
	return time.Time{}
}

// Run works until ctx ends. It sleeps while the node does not lead.
func (l *Leader) Run(ctx context.Context) {
	for range backoff.Ticks(ctx, tickEvery) {
		l.Tick(ctx)
		if l.term == 0 && l.cfg.AwaitTerm != nil { // the tick has freed the state of the last term
			l.cfg.AwaitTerm(ctx)
		}
	}
}

// Tick evaluates what has happened since the last call.
func (l *Leader) Tick(ctx context.Context) {
	if term := l.cfg.Term(); term != l.term {
		l.term, l.follower, l.jobs = term, nil, job.Sweeper{View: l.cfg.Source.view, Commit: l.cfg.Commit, MaxTTL: l.cfg.MaxPingTTL}
		l.nodeWatches = nil
	} else if l.follower != nil && l.cfg.Source.records.Read().Cursor != l.stored.Cursor {
		l.follower = nil
	}
	if l.term == 0 {
		return
	}
	if tried, err := l.jobs.Sweep(ctx); tried > 0 {
		l.cfg.Failing.Report(sweep, err)
	}
	began, first := time.Now(), !l.cfg.Source.records.Read().Replicated
	err := l.evaluate(ctx)
	if errors.Is(err, errLost) {
		l.follower = nil
		err = l.evaluate(ctx)
	}
	if err != nil {
		l.follower = nil
		return
	}
	l.current.Store(&progress{l.term, began})
	l.cover(ctx, first)
	l.prune(ctx)
	l.recordLifetimes(ctx)
	l.pruneHistory(ctx)
}

func (l *Leader) evaluate(ctx context.Context) error {
	source := l.cfg.Source
	fresh := l.follower == nil
	if fresh {
		l.follower, l.stored, l.nodes = &follower{view: source.view, declared: source.records.Read}, source.records.Read(), nil
		l.follower.lifetimes = newLifetimes(l.stored)
	}
	f := l.follower
	f.keep = func(r incident.Result) error { return l.commitStep(ctx, r) }
	if fresh {
		if err := f.rebuild(l.stored, l.stored.Cursor, l.watchNodes); err != nil {
			return err
		}
	}
	if err := f.catchUp(); err != nil {
		return err
	}
	l.watchNodes()
	l.watchNodeSources(fresh)
	l.watchReceivers(fresh)
	l.watchJobs(fresh)
	l.reviseAdvice()
	l.watchMail()
	for _, in := range f.applied.Records {
		if d, ok := f.applied.DismissalOf(in); ok && f.engine.Dismiss(in, d) {
			if err := f.advance(f.engine.Now(), f.wall); err != nil {
				return err
			}
		}
	}
	return f.flush()
}

// watchNodes passes on the nodes that have changed.
func (l *Leader) watchNodes() {
	if l.cfg.Nodes == nil {
		return
	}

	var now wire.Time // the engine may still be in the past
	l.cfg.Source.view(func(r *registry.Replica, _ time.Duration) { now = wire.Time(r.LastWall()) })
	nodes, engine := l.cfg.Nodes(), l.follower.engine
	if maps.Equal(nodes, l.nodes) {
		return
	}

	for _, id := range slices.Sorted(maps.Keys(l.nodes)) {
		if _, stays := nodes[id]; !stays {
			engine.Withdraw(wire.DefaultNS, wire.Subject{Kind: wire.SubjectNode, Name: id})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if was, known := l.nodes[id]; !known || was != nodes[id] {
			engine.ExpectNode(id, nodes[id], now)
		}
	}
	l.nodes = nodes
}

// watchReceivers passes on the troubles of the receivers.
func (l *Leader) watchReceivers(fresh bool) {
	if l.cfg.Receivers == nil {
		return
	}
	troubles := l.cfg.Receivers()
	if !fresh && maps.Equal(troubles, l.troubles) {
		return
	}
	var found []incident.Found
	for _, name := range slices.Sorted(maps.Keys(troubles)) {
		found = append(found, incident.Found{Finding: troubles[name], NS: wire.DefaultNS, Subject: wire.Subject{Kind: wire.SubjectNode, Name: name}})
	}
	l.follower.engine.SetFindings(wire.SourceReceiver, found)
	l.troubles = troubles
}

// watchJobs passes on what is wrong with jobs and no lease shows.
func (l *Leader) watchJobs(fresh bool) {
	found := l.jobs.Findings
	if !fresh && sameSlice(l.ofJobs, found) {
		return
	}

	stands := map[core.Identity]bool{}
	for i, f := range found {
		stands[core.Identity{NS: f.NS, ID: f.Subject.Name}] = true

		place := incident.Details{Host: f.Member.Host} // so that a silence of the machine covers the finding
		l.follower.engine.Locate(f.NS, f.Subject.Name, incident.Lease{}, &place)
		found[i].Member.Machine, found[i].Member.Host = place.Machine, place.Host
	}
	for _, f := range l.ofJobs {
		if f.Warning && !stands[core.Identity{NS: f.NS, ID: f.Subject.Name}] {
			end := job.Load(l.cfg.Source.view, f.NS, f.Subject.Name).WarningEnd()
			l.follower.engine.EndFinding(wire.SourceJob, f.NS, f.Subject.Name, end)
		}
	}

	l.follower.engine.SetFindings(wire.SourceJob, found)
	l.ofJobs = found
}

// reviseAdvice keeps the advice of the incidents of jobs true.
func (l *Leader) reviseAdvice() {
	for _, in := range l.stored.Records {
		if !in.IsOpen() || !in.IsAboutRuns() {
			continue
		}
		if advice := l.jobs.Advice(in.NS, in.Subject.Name, in.Advice()); advice != in.Advice() {
			l.follower.engine.Advise(in, advice)
		}
	}
}

// watchMail passes on the mail that is in trouble. Until the first scan, the stored findings stand.
func (l *Leader) watchMail() {
	if l.cfg.Record == nil || time.Now().Before(l.mailDueAt) {
		return
	}

	found, pause := mailwatch.Watcher{View: l.cfg.Source.view, Record: l.cfg.Record}.Findings(l.stored)
	l.follower.engine.SetFindings(wire.SourceMail, found)
	l.mailDueAt = time.Now().Add(pause)
}

// commitStep commits a step. It repeats a command whose fate is unknown, since the engine
// has forgotten what is in it.
func (l *Leader) commitStep(ctx context.Context, result incident.Result) error {
	last, next := l.stored.Cursor, l.follower.cursor(result)
	lags := next.Revision > last.Revision && (next.Now-last.Now >= cursorLagMS || next.Revision-last.Revision >= cursorLagRevisions)
	lags = lags || l.follower.silences.SwitchedAt()-last.Now >= cursorLagMS // or else a quiet cluster would replay months of windows
	lags = lags || next.StopsAfter != last.StopsAfter
	if l.stored.Replicated && next.Step == last.Step && !lags {
		return nil
	}
	command := l.stored.Commit(result, next)
	for {
		_, err := l.cfg.Commit(ctx, command)
		if now := l.cfg.Source.records.Read(); now.Replicated && now.Cursor == next {
			l.stored = now
			l.cfg.Failing.Report(evaluation, nil)
			return nil
		}
		if err == nil {
			return errLost // another leader was first
		}
		l.cfg.Failing.Report(evaluation, err)
		if !backoff.Sleep(ctx, tickEvery) || l.cfg.Term() != l.term {
			return fmt.Errorf("commit incidents: %w", cmp.Or(ctx.Err(), err))
		}
	}
}

// prune deletes old records. It continues at the next tick for as long as it finds some.
func (l *Leader) prune(ctx context.Context) {
	if time.Since(l.prunedAt) < pruneEvery {
		return
	}

	space := ledger.AmpleSpace
	if l.cfg.HistorySpace != nil {
		space = l.cfg.HistorySpace()
	}
	if c := l.cfg.Source.records.Read().Prune(l.cfg.Source.retention, space, l.follower.wall); c != nil {
		_, err := l.cfg.Commit(ctx, c)
		l.cfg.Failing.Report(evaluation, err)
		return
	}
	l.prunedAt = time.Now()
}
