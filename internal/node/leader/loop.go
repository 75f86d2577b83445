// Package leader does the work of a node that leads. It begins each term of service, expires
// leases while it has evidence that renewals get through, advances cluster time, raises the rules
// level and puts quotas in force. On a follower it only advances the lease clock.
package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Peers tells what other servers said about rules levels when they last connected.
type Peers interface {
	KnownRules(server string) (level uint32, said bool)
	HoldsRules(server string) bool
}

// Route directs the batches of the collector.
type Route interface {
	UseOwnLog(collector.Sink)
	DropSink(collector.Sink)
}

// Config configures a Loop. All parts and functions are required.
type Config struct {
	NodeID    string
	ServerID  string
	Expect    int // how many voters a new cluster needs before it serves
	Retention registry.Retention
	Quotas    Quotas
	HoldRules bool
	MinRules  uint32 // see core.MinServingRules
	Calm      int    // factor for the time between ticks

	Terms     *Terms
	Activity  *Activity
	Dir       *datadir.Dir
	Store     *raftstore.Store
	Collector *collector.Collector
	Route     Route
	Peers     Peers

	Voters          func() []string // server ids
	IsFounded       func() bool     // the replica belongs to a cluster that has served before
	IsStopping      func() bool     // the node takes no more requests
	ReachedByQuorum func() bool     // a majority of the voters can forward renewals
	HasBacklog      func() bool     // a follower has reported a backlog of renewals
	LostFollower    func() bool     // a follower has just gone, see expiry.Uncommitted
	IsSettled       func() bool     // the node is ready, so that Refresh has nothing to wait for

	// Run calls BeforeTick with the time at which the tick was due and the time since which it has
	// been idle. It calls Refresh after each tick and each change of leadership.
	BeforeTick func(due, idleSince time.Time)
	Refresh    func()

	Go       func(func()) bool // starts a goroutine that the node waits for
	Registry prometheus.Registerer
	Failing  *failing.Tasks
	Logger   *slog.Logger
}

// Loop is the expiry loop of one node.
type Loop struct {
	cfg       Config
	metrics   metrics
	serveDone chan serveDone

	ticked bool // the lease clock has had its first tick; only Run uses it
}

// New returns a Loop and registers its metrics.
func New(cfg Config) *Loop {
	return &Loop{cfg: cfg, metrics: newMetrics(cfg.Registry), serveDone: make(chan serveDone)}
}

// tenure is the state of one term in which this node leads. Only the goroutine of Run uses it.
type tenure struct {
	term      uint64
	log       *Log
	proposing bool      // a Serve is proposed and not applied yet
	proposed  time.Time // when that was
	served    bool      // the Serve was applied: this node expires leases and takes writes
	began     time.Time // when it was applied
	checked   time.Time // when the last Check was proposed
	holding   bool      // the last tick held leases instead of ending them

	suspension  suspension
	rulesWarned time.Time // when the log last said that the rules level cannot rise
}

// serveDone is the outcome of a proposed Serve.
type serveDone struct {
	lead *tenure // who proposed it
	err  error
}

// Run advances the lease clock of this replica at every tick, and follows the changes of Raft's
// leadership. While this node serves as leader, it also proposes the expiry of leases, after the
// renewals that arrived before. While nothing happens or falls due, it rests between fewer ticks.
func (l *Loop) Run(ctx context.Context) {
	every := min(expiry.TickEvery*time.Duration(l.cfg.Calm), expiry.RestEvery)
	tick := time.NewTimer(every)
	defer tick.Stop()
	changes := l.cfg.Store.Leadership()
	var lead *tenure
	var wake <-chan struct{} // nil unless the loop rests
	for {
		idleSince := time.Now()
		select {
		case <-ctx.Done():
			l.stopLeading(lead)
			return
		case change := <-changes:
			lead = l.changeLeadership(lead, change)
			l.cfg.Refresh()
			l.proposeServe(ctx, lead)
		case done := <-l.serveDone:
			l.beginService(lead, done)
		case <-wake:
			wake = nil
			tick.Reset(backoff.UntilTick(time.Now(), every))
		case due := <-tick.C:
			l.cfg.BeforeTick(due, idleSince)
			began, quiet := time.Now(), !l.cfg.Activity.take()
			rests := l.tick(ctx, lead, quiet && l.cfg.IsSettled())
			l.proposeServe(ctx, lead)
			l.cfg.Refresh()
			period := every
			if wake = nil; rests {
				period, wake = expiry.RestEvery, l.cfg.Activity.noted
			}
			tick.Reset(backoff.UntilTick(began, period))
		}
	}
}

func (l *Loop) changeLeadership(lead *tenure, change raftstore.Leadership) *tenure {
	l.stopLeading(lead)
	if !change.Leading {
		l.cfg.Logger.Info("following", "term", change.Term)
		return nil
	}
	l.cfg.Logger.Info("elected leader", "term", change.Term)
	l.cfg.Store.WithWriteLock(func(r *registry.Replica, _ time.Duration) { r.Expiry().Lead(change.Term) })
	l.cfg.Terms.leading.Store(change.Term)
	l.metrics.elections.Inc()
	return &tenure{term: change.Term}
}

func (l *Loop) stopLeading(lead *tenure) {
	if lead == nil {
		return
	}
	l.cfg.Terms.leading.Store(0)
	l.cfg.Terms.serving.Store(0)
	if lead.log != nil {
		l.cfg.Route.DropSink(lead.log)
	}
	l.cfg.Store.WithWriteLock(func(r *registry.Replica, _ time.Duration) { r.Expiry().Depose() })
}

// proposeServe proposes the Serve command with which a term of service begins, once the
// cluster was bootstrapped before or has the expected number of voters.
func (l *Loop) proposeServe(ctx context.Context, lead *tenure) {
	if lead == nil || lead.served || lead.proposing || !l.mayServe() {
		return
	}
	lead.proposing, lead.proposed = true, time.Now()
	lead.log = NewLog(l.cfg.NodeID, l.cfg.Store)

	var commands []registry.Command
	level := l.cfg.Store.Rules()
	if rise := l.nextRules(); rise != nil {
		l.logRise(rise)
		commands = append(commands, rise)
		level = rise.Level
	}
	if level >= core.SkipRules && l.isRestartedSoleVoter() {
		commands = append(commands, &registry.SkipRevisions{})
	}
	commands = append(commands, &registry.Serve{
		Term:      lead.term,
		ClusterID: l.cfg.Dir.Identity().ClusterID,
		Retention: l.cfg.Retention,
	})
	commands = append(commands, l.nextQuotas()...)

	proposal := lead.log.proposeCommands(commands)
	l.cfg.Go(func() {
		_, err := proposal.Wait()
		select {
		case l.serveDone <- serveDone{lead, err}:
		case <-ctx.Done():
		}
	})
}

// isRestartedSoleVoter reports whether no other voter could tell this node that its data is out of date.
func (l *Loop) isRestartedSoleVoter() bool { return l.cfg.IsFounded() && len(l.cfg.Voters()) == 1 }

// mayServe takes a cluster for a new one only once the log is applied: after a crash state.db may
// lack even the first Serve, and a new cluster begins at the latest rules level despite a hold.
func (l *Loop) mayServe() bool {
	committed := l.cfg.Store.Committed()
	return l.cfg.IsFounded() || committed > 0 && l.cfg.Store.Applied() >= committed && len(l.cfg.Voters()) >= l.cfg.Expect
}

// beginService is called with the outcome of a Serve. It begins the service if the
// command took effect and its term has not ended.
func (l *Loop) beginService(lead *tenure, done serveDone) {
	if lead == nil || lead != done.lead {
		return
	}
	lead.proposing = false
	if done.err != nil {
		l.cfg.Logger.Warn("this leader could not start serving", "term", lead.term, "error", done.err)
		return
	}
	term, ok := uint64(0), false
	l.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { term, ok = r.Expiry().Serving() })
	if !ok || term != lead.term {
		return
	}
	lead.served, lead.began, lead.checked = true, time.Now(), time.Now()
	l.cfg.Terms.since.Store(new(time.Now()))
	l.cfg.Terms.proposed.Store(new(lead.proposed))
	l.cfg.Terms.beginServing(lead.term)
	l.cfg.Route.UseOwnLog(lead.log)
	l.cfg.Logger.Info("serving", "term", lead.term)
}
