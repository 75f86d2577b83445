package space

import (
	"context"
	"math"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

const (
	fitEvery    = time.Second
	trimEvery   = 100 * time.Millisecond // while a trim is under way, or space is short
	fitDeadline = 10 * time.Second
)

// Proposer commits commands.
type Proposer interface {
	Propose(ctx context.Context, cmd registry.Command) (registry.Result, collector.Commit, error)
}

// Fit keeps the history and the tombstones within the budgets of the voters whenever this node serves as
// the leader, until ctx ends. Replicas know no budgets, and would differ if they did. So the leader
// lowers and raises their limits through the log, and each entry trims a bounded part.
func (t *Tracker) Fit(ctx context.Context, log Proposer, configured registry.Retention) {
	for wait := fitEvery; backoff.Sleep(ctx, wait*time.Duration(t.cfg.Calm)); {
		wait = fitEvery
		if !t.leading.Load() {
			continue
		}

		change, isTight := t.nextRetention(configured)
		if change != nil && t.propose(ctx, log, change) || isTight {
			wait = trimEvery
		}
	}
}

// nextRetention returns the command that changes the limits, or nil. isTight says that the state
// has reached half of some capacity.
func (t *Tracker) nextRetention(configured registry.Retention) (change *registry.Serve, isTight bool) {
	var tombstoneWeight uint64
	s := t.readState(func(r *registry.Replica) { tombstoneWeight = r.Mail().TombstoneBytes() })
	budgets := t.voterBudgets(s)
	limits := fitHistory(budgets, s)

	capacity := tombstoneCapacity(budgets, s, tombstoneWeight)
	for _, b := range budgets {
		isTight = isTight || s.loadOn(b).total() > b.steady()/2
	}

	t.cfg.Store.View(func(r *registry.Replica, mono time.Duration) {
		change = r.FitTombstones(mono, limits.retention(configured, r.Retention(), r.Rules()), capacity)
	})
	return change, isTight
}

// tombstoneCapacity returns the capacity of which tombstones get their share, in their weight.
func tombstoneCapacity(budgets []voterBudget, s *state, weight uint64) uint64 {
	capacity := uint64(math.MaxUint64)
	for _, b := range budgets {
		l := s.loadOn(b)
		capacity = min(capacity, inWeight(tombstoneShare*b.forTombstones(l), weight, l.tombstones))
	}
	return capacity
}

// inWeight lowers a capacity as far as records take more bytes than they weigh.
func inWeight(capacity, weight, bytes uint64) uint64 {
	if bytes <= weight {
		return capacity
	}
	return uint64(float64(capacity) * float64(weight) / float64(bytes))
}

// propose reports whether the change was committed.
func (t *Tracker) propose(ctx context.Context, log Proposer, change *registry.Serve) bool {
	ctx, cancel := context.WithTimeout(ctx, fitDeadline)
	defer cancel()

	_, _, err := log.Propose(ctx, change)
	if err != nil {
		t.cfg.Logger.Debug("new limits of the history were not committed", "error", err)
	}
	return err == nil
}

// ForIncidents returns the footprint that the ended incidents may have.
func (t *Tracker) ForIncidents() core.Footprint {
	s := t.readState(nil)
	most := [sides]uint64{math.MaxUint64, math.MaxUint64}
	for _, b := range t.voterBudgets(s) {
		most[b.side] = min(most[b.side], b.forIncidents(s.loadOn(b)))
	}
	return core.Footprint{Disk: most[onDisk], Memory: most[inMemory]}
}
