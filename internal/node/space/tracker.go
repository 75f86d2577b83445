// Package space tracks the disks of a cluster. It refuses the commands, messages and restores
// that would fill a voter's disk, and decides when a node without a vote has to step aside.
package space

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// Config configures a Tracker. All fields are required.
type Config struct {
	ServerID string
	Store    *raftstore.Store
	Voters   func() []string // server ids
	Calm     int             // factor for the period of reports
	Failing  *failing.Tasks
	Logger   *slog.Logger
}

// Tracker holds what one node knows of the cluster's disks.
type Tracker struct {
	cfg      Config
	disks    disks
	mailGate mailGate

	refusing      atomic.Bool // this node leads, and too few voters have free space
	leaderRefuses atomic.Bool // the leader says the same in its pulses
	aside         atomic.Bool // see lacksSpace
}

// New returns a Tracker that knows only its own disk.
func New(cfg Config) *Tracker { return &Tracker{cfg: cfg} }

func (t *Tracker) isVoter(server string) bool { return slices.Contains(t.cfg.Voters(), server) }

// Admit refuses a command for which the cluster lacks space. Otherwise it reserves the space of
// a message, which the caller passes to Release once the command is applied or has failed.
func (t *Tracker) Admit(cmd registry.Command) (reserved int64, err error) {
	if err := t.checkDiskRoom(cmd); err != nil {
		return 0, err
	}
	size := mailSize(cmd)
	if size == 0 {
		return 0, nil
	}
	if err := t.checkMailSpace(t.mailGate.admitted.Add(size) - size); err != nil {
		t.Release(size)
		return 0, err
	}
	return size, nil
}

// Release ends a reservation of Admit.
func (t *Tracker) Release(reserved int64) {
	if reserved != 0 {
		t.mailGate.admitted.Add(-reserved)
	}
}

// checkDiskRoom refuses commands that make the state grow while fewer than a majority of
// the voters have free space. Renewals, acks and ends of leases continue. The disk
// of one voter is no reason: it gets what other nodes accept, too. A non-voter that has paused
// its replication refuses all commands, because it would never apply them.
func (t *Tracker) checkDiskRoom(cmd registry.Command) error {
	if t.cfg.Store.Paused() {
		return wire.NewProblem(wire.CodeNoLeader, ErrAside.Error()+"; use another node")
	}
	if registry.GrowsState(cmd) && (t.refusing.Load() || t.leaderRefuses.Load()) && !t.addsNoLease(cmd) {
		return api.ErrDiskFull
	}
	return nil
}

// addsNoLease reports whether a command pings a lease that this replica has, or repeats the
// registration of a contender, which is how a waiter on a WebSocket asks for its turn.
func (t *Tracker) addsNoLease(cmd registry.Command) (exists bool) {
	if job, ok := cmd.(*registry.WriteJob); ok {
		cmd = &job.Ping
	}
	switch c := cmd.(type) {
	case *registry.Contend:
		t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { exists = r.EpochOf(c.Grant.NS, c.Grant.ID) != 0 })
	case *registry.Ping:
		t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { exists = r.IsPinged(c.NS, c.ID) })
	}
	return exists
}

// CheckVoters decides whether a leader refuses commands that make the state grow, and reports that.
func (t *Tracker) CheckVoters(leading bool) (low bool) {
	low = leading && t.tooManyDisksFull()
	t.refusing.Store(low)
	return low
}

// SetLeaderRefuses passes the result of the leader's CheckVoters to a follower.
func (t *Tracker) SetLeaderRefuses(low bool) { t.leaderRefuses.Store(low) }
