package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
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

// uncommitted describes the requests that this leader has not committed yet. See
// [registry.Replica.ObserveCommits] for their effect on expiry.
func (n *Node) uncommitted() registry.Uncommitted {
	return registry.Uncommitted{
		InFlight: max(n.collector.OldestInFlight(), n.store.DiskWait()),
		Oldest:   n.collector.OldestRequest(),
		Refusing: n.collector.Refusing(),
		Backlog:  n.followers.haveBacklog() || n.mayHideRenewals(),

		Unreachable: !n.reachedByQuorum(),
	}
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
	for range backoff.Ticks(ctx, backlogReportEvery*time.Duration(n.cfg.calm)) {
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
	errUnreachable = errors.New("fewer than a majority of the voters respond to the leader")

	taskCommits = failing.Task{
		Name: "commits", Problem: "leads, but cannot commit renewals in time, so it has suspended expiry", Grace: suspensionLogAfter, Expiry: time.Second,
		Cure: "check the voters' disks and the load, and finish any upgrade",
	}
	errCommits = errors.New("commits are stalled, or renewals are queued or refused")
)

// reportSuspension is called at every tick of a serving leader. Its reports expire when they cease.
func (n *Node) reportSuspension(suspended bool, cause registry.Uncommitted) {
	switch {
	case cause.Unreachable:
		n.failing.Report(taskUnreachable, errUnreachable)
	case suspended:
		n.failing.Report(taskCommits, errCommits)
	}
}

// suspension reports the time in which stalled commits suspend expiry. The zero value is ready.
type suspension struct {
	since   time.Time // zero while expiry runs
	counted time.Time // the metric includes the time up to here
	logged  bool
}

// observe is called at every tick of a serving leader.
func (s *suspension) observe(log *slog.Logger, seconds prometheus.Counter, suspended bool, cause registry.Uncommitted) {
	now := time.Now()
	if !s.since.IsZero() {
		seconds.Add(now.Sub(s.counted).Seconds())
	}
	s.counted = now
	switch {
	case !suspended:
		if s.logged {
			log.Info("expiry has resumed", "after", now.Sub(s.since).Round(time.Second))
		}
		*s = suspension{}
	case s.since.IsZero():
		s.since = now
	case !s.logged && now.Sub(s.since) >= suspensionLogAfter:
		s.logged = true
		log.Warn("expiry is suspended because renewals cannot be committed in time: check the voters' disks, the load and this node's peer port, and finish any upgrade",
			"oldest_proposal", cause.InFlight.Round(time.Millisecond), "overloaded", cause.Refusing, "backlog_or_old_node", cause.Backlog, "unreachable", cause.Unreachable)
	}
}
