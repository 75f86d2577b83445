package leader

import (
	"cmp"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

const suspensionLogAfter = 5 * time.Second

// The evidence that a leader can lack.
var (
	errStopping    = errors.New("this node is stopping")
	errUnreachable = errors.New("fewer than a majority of the voters respond to the leader")
	errNoCommit    = errors.New("nothing was committed since a renewal or an entry was refused")
	errSlowCommit  = errors.New("a commit is overdue, or commits are slow while a follower has a backlog")
)

// evidence shows that a leader takes and commits renewals, step by step along their path. Lease
// time counts only while it is complete, so a fault needs no code of its own to suspend expiry.
type evidence struct {
	open    bool // this node takes requests of clients
	reached bool // a majority of the voters can forward renewals to it
	backlog bool // followers may hold renewals back for several commits
	log     collector.Evidence

	lostFollower bool // suspends nothing, but its clients may return late
}

func (l *Loop) gatherEvidence() evidence {
	return evidence{
		open:    !l.cfg.IsStopping(),
		reached: l.cfg.ReachedByQuorum(),
		backlog: l.cfg.HasBacklog(),
		log:     l.cfg.Collector.Evidence(),

		lostFollower: l.cfg.LostFollower(),
	}
}

// countTime lets lease time count until the next tick, or suspends it and returns what is missing.
// The tracker knows how long a commit may take, see [expiry.Tracker.ObserveCommits].
func (e evidence) countTime(r *registry.Replica, mono time.Duration) (missing error) {
	switch {
	case !e.open:
		missing = errStopping
	case !e.reached:
		missing = errUnreachable
	case !e.log.Commits:
		missing = errNoCommit
	}
	stalled := r.Expiry().ObserveCommits(mono, expiry.Uncommitted{
		Refusing:     missing != nil,
		InFlight:     e.log.Awaited,
		Oldest:       e.log.Oldest,
		Backlog:      e.backlog,
		LostFollower: e.lostFollower,
	})
	if stalled {
		return cmp.Or(missing, errSlowCommit)
	}
	return nil
}

var (
	taskUnreachable = failing.Task{
		Name: "leader_unreachable", Problem: "leads, but too few voters can connect to it, so it has suspended expiry", Grace: suspensionLogAfter, Expiry: time.Second,
		Cure: "check that its peer port (--raft-addr) accepts connections at its --advertise address, and start the voters that are down, so that another can lead",
	}
	taskCommits = failing.Task{
		Name: "commits", Problem: "leads, but cannot commit renewals in time, so it has suspended expiry", Grace: suspensionLogAfter, Expiry: time.Second,
		Cure: "check the voters' disks and the load",
	}
)

// reportSuspension is called at every tick of a serving leader. Its reports expire when they cease.
func (l *Loop) reportSuspension(missing error) {
	if errors.Is(missing, errUnreachable) {
		l.cfg.Failing.Report(taskUnreachable, missing)
	} else if missing != nil && !errors.Is(missing, errStopping) {
		l.cfg.Failing.Report(taskCommits, missing)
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
		log.Warn("expiry is suspended because renewals cannot be committed in time: check the voters' disks, the load and this node's peer port",
			"reason", missing)
	}
}
