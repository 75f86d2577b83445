package node

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/peer"
)

// raftStatus is what Raft knows of the cluster and of this node's part in it. It is read
// at every tick, so that requests need not ask Raft.
type raftStatus struct {
	leader     string   // server id, or empty
	voters     []string // server ids
	demoted    []string // server ids, see membership.Membership.Demoted
	member     bool     // this node is in Raft's configuration
	voter      bool     // this node is a voter
	needsVote  bool     // see membership.Membership.NeedsVote
	readySpare bool     // this node has been ready without a vote, and stays so while others join or stop
	founded    bool
	waits      string // what this node waits for while it belongs to no cluster
	readError  error
}

// latestStatus holds the newest raftStatus; nil before the first tick.
type latestStatus struct{ atomic.Pointer[raftStatus] }

// voters returns the server ids of the voters.
func (l *latestStatus) voters() []string {
	if s := l.Load(); s != nil {
		return s.voters
	}
	return nil
}

// leaderReport is what the log said last about the leader. Only refreshStatus uses it.
type leaderReport struct {
	leader string    // server id of the leader that was named last; empty after a warning
	lost   time.Time // since when no leader is known; zero while one is
	warned time.Time // when the last warning was logged
	reason string    // why that warning was demoted, if it was
}

// A lack of a leader is logged when it has lasted for longer than an election does, and
// then once per leaderlessInterval.
const (
	leaderlessElections = 3 // election time-outs
	leaderlessInterval  = time.Minute
)

// observe logs who leads when that changes, and that nobody does when that lasts. It reports
// whether it has warned of that.
func (r *leaderReport) observe(log *slog.Logger, s *raftStatus, electionTimeout time.Duration) (warned bool) {
	const message = "no leader is known: too few voters reach each other, so writes are refused and no lease ends"
	now := time.Now()
	switch {
	case s.waits != "" || !s.member: // membership logs what this node waits for
	case s.leader != "":
		if r.leader != s.leader {
			log.Info("the cluster has a leader", "leader", peer.NodeOf(s.leader))
		}
		*r = leaderReport{leader: s.leader}
	case r.lost.IsZero():
		r.lost = now
	case now.Sub(r.lost) >= leaderlessElections*electionTimeout:
		reason := demote.Reason(log, message)
		if reason == r.reason && now.Sub(r.warned) < leaderlessInterval {
			return false
		}
		log.Warn(message, "for", now.Sub(r.lost).Round(time.Second), "voters", len(s.voters))
		r.leader, r.warned, r.reason = "", now, reason
		return true
	}
	return false
}
