package space

import (
	"context"
	"math"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
)

const (
	fitEvery     = time.Second
	trimEvery    = 100 * time.Millisecond // while a trim is under way
	trimDeadline = 10 * time.Second
)

// Proposer commits commands.
type Proposer interface {
	Propose(ctx context.Context, cmd registry.Command) (registry.Result, collector.Commit, error)
}

// FitTombstones keeps the tombstones within their share of the smallest voter's disk whenever this
// node serves as the leader, until ctx ends. Without it they could fill a small disk and stop all mail.
func (t *Tracker) FitTombstones(ctx context.Context, log Proposer, configured registry.Retention) {
	for range backoff.Ticks(ctx, fitEvery*time.Duration(t.cfg.Calm)) {
		for t.proposeTombstoneAge(ctx, log, configured) {
			if !backoff.Sleep(ctx, trimEvery) {
				return
			}
		}
	}
}

// proposeTombstoneAge reports whether it has changed the age at which tombstones go.
func (t *Tracker) proposeTombstoneAge(ctx context.Context, log Proposer, configured registry.Retention) bool {
	capacity := t.steadyCapacity()
	var change *registry.Serve
	t.cfg.Store.View(func(r *registry.Replica, mono time.Duration) { change = r.FitTombstones(mono, configured, capacity) })
	if change == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, trimDeadline)
	defer cancel()
	_, _, err := log.Propose(ctx, change)
	if err != nil {
		t.cfg.Logger.Debug("a new age of tombstones was not committed", "error", err)
	}
	return err == nil
}

// steadyCapacity returns the smallest steady capacity of the disks that limit mail.
func (t *Tracker) steadyCapacity() uint64 {
	smallest := uint64(math.MaxUint64)
	for d := range t.knownSpaces {
		if d.SteadyCapacity != 0 {
			smallest = min(smallest, d.SteadyCapacity)
		}
	}
	return smallest
}
