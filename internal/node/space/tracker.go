// Package space keeps the state within what the voters can hold, on disk and in memory.
//
// Each node has a budget for either side, and reports both to the leader. As the state grows:
//
//  1. The history gives way, down to a floor (history.go, fit.go).
//  2. Mail is refused at the capacity of the tightest voter (mail.go).
//  3. Grants are refused when too many voters have reached their limit (grants.go).
//
// budget.go has these thresholds, and shortage.go reports them. A node without a vote limits nothing,
// and steps aside instead (aside.go).
package space

import (
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// Config configures a Tracker. All fields but Memory are required.
type Config struct {
	ServerID string
	Store    *raftstore.Store
	Memory   memory.Limit
	Heap     func() Heap     // see ReadHeap
	Voters   func() []string // server ids
	Calm     int             // factor for the period of reports
	Failing  *failing.Tasks
	Logger   *slog.Logger
}

// Tracker holds what one node knows of the cluster's disks and memory.
type Tracker struct {
	cfg       Config
	disks     disks
	spaces    spaces
	memory    memoryMeter
	waste     wasteMeter
	mailGate  mailGate
	shortages shortages

	leading       atomic.Bool
	refusing      atomic.Bool // this node leads, and too few voters have free space
	leaderRefuses atomic.Bool // the leader says the same in its pulses
	aside         atomic.Bool // see lacksSpace
}

// New returns a Tracker that knows only its own node.
func New(cfg Config) *Tracker {
	return &Tracker{cfg: cfg, memory: memoryMeter{limit: cfg.Memory, read: cfg.Heap}}
}

func (t *Tracker) isVoter(server string) bool { return slices.Contains(t.cfg.Voters(), server) }

// Admit refuses a command for which the cluster lacks space. Otherwise it reserves the space of
// a message, which the caller passes to Release once the command is applied or has failed.
func (t *Tracker) Admit(cmd registry.Command) (reserved core.Footprint, err error) {
	if t.cfg.Store.Paused() { // it would never apply the command
		return reserved, wire.NewProblem(wire.CodeNoLeader, ErrAside.Error()+"; use another node")
	}
	if err := t.checkGrowth(cmd); err != nil {
		return reserved, err
	}
	if most := registry.MailFootprint(cmd); most != reserved {
		return t.admitMail(cmd, most)
	}
	return reserved, nil
}

// CheckVoters compares the state with the budgets, and reports whether a leader refuses commands that
// make it grow. Every node calls it several times per second.
func (t *Tracker) CheckVoters(leading bool) (low bool) {
	var mail mail.Totals
	s := t.readState(func(r *registry.Replica) { mail = r.Mail().Totals() })
	t.memory.note(s.estimate(inMemory).total())
	budgets := t.voterBudgets(s)

	low = leading && t.tooManyVotersFull(budgets, s)
	t.leading.Store(leading)
	t.refusing.Store(low)
	t.mailGate.left.Store(leastLeftForMail(budgets, s))
	t.updateShortages(budgets, s, mail)
	return low
}
