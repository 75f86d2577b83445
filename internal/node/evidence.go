package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
)

const (
	askBacklog         = "backlog" // the request by which a follower reports a backlog of renewals
	backlogRules       = 3         // nodes that know this rules level send such reports
	backlogReportEvery = 250 * time.Millisecond
	backlogReportLife  = 4 * backlogReportEvery
	suspensionLogAfter = 5 * time.Second
)

// The evidence that a leader can lack.
var (
	errUnreachable = errors.New("fewer than a majority of the voters respond to the leader")
	errNoCommit    = errors.New("nothing was committed since a renewal or an entry was refused")
	errSlowCommit  = errors.New("a commit is overdue, or commits are slow while a follower has a backlog or an old release")
)

// evidence shows that a leader takes and commits renewals, step by step along their path. Lease
// time counts only while it is complete, so a fault needs no code of its own to suspend expiry.
type evidence struct {
	open    bool // this node takes requests of clients
	reached bool // a majority of the voters can forward renewals to it
	backlog bool // followers may hold renewals back for several commits
	log     collector.Evidence
}

func (n *Node) gatherEvidence() evidence {
	return evidence{
		open:    !n.draining.Load(),
		reached: n.reachedByQuorum(),
		backlog: n.followers.haveBacklog() || n.mayHideRenewals(),
		log:     n.collector.Evidence(),
	}
}

// countTime lets lease time count until the next tick, or suspends it and returns what is missing.
// The replica knows how long a commit may take, see [registry.Replica.ObserveCommits].
func (e evidence) countTime(r *registry.Replica, mono time.Duration) (missing error) {
	switch {
	case !e.open:
		missing = errStopping
	case !e.reached:
		missing = errUnreachable
	case !e.log.Commits:
		missing = errNoCommit
	}
	if r.ObserveCommits(mono, registry.Uncommitted{Refusing: missing != nil, InFlight: e.log.Awaited, Oldest: e.log.Oldest, Backlog: e.backlog}) {
		return cmp.Or(missing, errSlowCommit)
	}
	return nil
}

// reachedByQuorum reports whether a majority of the voters can forward renewals to this leader.
// Raft's commits do not show that, because they use only connections that the leader opens.
func (n *Node) reachedByQuorum() bool {
	voters, reaching := n.raftStatus.Load().voters, 0
	for _, v := range voters {
		if v == n.serverID || !n.contacts.isSilent(v, uint64(registry.StallAfter/pulseEvery)) {
			reaching++
		}
	}
	return reaching > len(voters)/2
}

// mayHideRenewals reports whether a node runs a release that drops renewals when their
// requests time out and reports no backlog. The leader must assume that it has one.
func (n *Node) mayHideRenewals() bool {
	if n.store.Rules() >= backlogRules {
		return false
	}
	_, blockers := n.allowedRules()
	return len(blockers.Outdated) > 0
}

// reportBacklog tells the leader whenever this follower has a backlog of renewals, until
// ctx ends. A leader of an older version refuses the reports and does not need them.
func (n *Node) reportBacklog(ctx context.Context, link *forwarder) {
	for range backoff.Ticks(ctx, backlogReportEvery*time.Duration(n.opts.calm)) {
		if !n.collector.HasBacklog() {
			continue
		}
		if err := link.Ask(ctx, askBacklog, struct{}{}, nil); err != nil && ctx.Err() == nil {
			n.log.Debug("could not report a backlog of renewals to the leader", "error", err)
		}
	}
}

func (f *followers) noteBacklog() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.backlogUntil = time.Now().Add(backlogReportLife)
}

func (f *followers) haveBacklog() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Before(f.backlogUntil)
}

var (
	taskUnreachable = failing.Task{
		Name: "leader_unreachable", Problem: "leads, but too few voters can connect to it, so it has suspended expiry", Grace: suspensionLogAfter, Expiry: time.Second,
		Cure: "check that its peer port (--raft-addr) accepts connections at its --advertise address, and start the voters that are down, so that another can lead",
	}
	taskCommits = failing.Task{
		Name: "commits", Problem: "leads, but cannot commit renewals in time, so it has suspended expiry", Grace: suspensionLogAfter, Expiry: time.Second,
		Cure: "check the voters' disks and the load, and finish any upgrade",
	}
)

// reportSuspension is called at every tick of a serving leader. Its reports expire when they cease.
func (n *Node) reportSuspension(missing error) {
	if errors.Is(missing, errUnreachable) {
		n.failing.Report(taskUnreachable, missing)
	} else if missing != nil && !errors.Is(missing, errStopping) {
		n.failing.Report(taskCommits, missing)
	}
}

// suspension reports the time in which expiry is suspended. The zero value is ready.
type suspension struct {
	since   time.Time // zero while expiry runs
	counted time.Time // the metric includes the time up to here
	logged  bool
}

// observe is called at every tick of a serving leader.
func (s *suspension) observe(log *slog.Logger, seconds prometheus.Counter, missing error) {
	now := time.Now()
	if !s.since.IsZero() {
		seconds.Add(now.Sub(s.counted).Seconds())
	}
	s.counted = now
	switch {
	case missing == nil:
		if s.logged {
			log.Info("expiry has resumed", "after", now.Sub(s.since).Round(time.Second))
		}
		*s = suspension{}
	case s.since.IsZero():
		s.since = now
	case !s.logged && !errors.Is(missing, errStopping) && now.Sub(s.since) >= suspensionLogAfter:
		s.logged = true
		log.Warn("expiry is suspended because renewals cannot be committed in time: check the voters' disks, the load and this node's peer port, and finish any upgrade",
			"reason", missing)
	}
}
