package consul

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

const (
	upkeepEvery = time.Second
	upkeepBatch = 64 // records that are updated at once
	renewEvery  = time.Hour
)

var taskUpkeep = failing.Task{
	Name: "consul_upkeep", Problem: "cannot update the checks and registrations of the Consul API", Grace: 30 * time.Second,
	Cure: "fix the other findings first; then check the quota of the namespace of --consul-namespace",
}

// runUpkeep does what no request does: it makes checks critical whose timer has ended, removes
// services that were critical for too long, and renews leases with lastingTTL. Every node
// runs it, and the first transaction wins.
func (s *Server) runUpkeep(ctx context.Context) {
	tick, renew := time.NewTicker(upkeepEvery), time.NewTicker(renewEvery)
	defer tick.Stop()
	defer renew.Stop()
	warnings := loglimit.New(time.Minute, 1)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.mirror.marked:
		case <-tick.C:
			s.mirror.markOverdue()
			for _, key := range s.outputs.takeDue() {
				s.mirror.markRecord(key)
			}
		case <-renew.C:
			s.mirror.markAll()
		}
		if err := s.cfg.Failing.Track(taskUpkeep, s.settleRecords(ctx, s.mirror.takeMarked())); err != nil && backoff.Sleep(ctx, upkeepEvery) {
			if suppressed, ok := warnings.Allow("upkeep"); ok {
				s.cfg.Logger.Warn("could not update registrations of the Consul API; trying again", "error", err, "suppressed", suppressed)
			}
		}
	}
}

// awaitRecord returns true when there is a record that needs upkeep, and false when ctx ends.
func (s *Server) awaitRecord(ctx context.Context) (found bool) {
	ns := s.cfg.recordNS()
	for !found && backoff.Sleep(ctx, upkeepEvery) {
		s.node.View(func(r *registry.Replica, _ time.Duration) {
			found = r.Presence().Count(ns, "").Leases > r.Presence().Count(ns, tiedService).Leases+r.Presence().Count(ns, registry.AnchoredService).Leases
		})
	}
	return found
}

// settleRecords brings records up to date, and marks those again for which that failed.
func (s *Server) settleRecords(ctx context.Context, keys []string) (last error) {
	for batch := range slices.Chunk(keys, upkeepBatch) {
		var running sync.WaitGroup
		errs := make([]error, len(batch))
		for i, key := range batch {
			running.Go(func() { errs[i] = s.settleRecord(ctx, key) })
		}
		running.Wait()
		for i, err := range errs {
			if err != nil {
				last = err
				s.mirror.markRecord(batch[i])
			}
		}
	}
	return last
}

// settleRecord brings one record up to date. It asks the leader only if there is work.
func (s *Server) settleRecord(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	trial := s.beginUpdate(key)
	if byAgent(trial.Stored) {
		return nil
	}
	if err := errors.Join(trial.applyTime(), trial.planCommands()); err != nil || len(trial.txn.Then)+len(trial.renewals) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	return s.updateRecord(ctx, key, (*update).applyTime)
}

// applyTime removes a service that was critical for too long, and renews lasting leases after a
// quarter of their TTL. It counts by the wall clock, because each replica has deadlines of
// its own, which begin anew when it starts.
func (u *update) applyTime() error {
	if at := u.Record.DeregisterAt(); u.Record == nil || at > 0 && at <= u.now {
		u.Record, u.overdue = nil, u.Record != nil
		return nil
	}
	ids := []core.Identity{u.hidden(u.key)}
	if u.Record.Service != nil && u.Record.MainCheck().TTL == 0 {
		ids = append(ids, u.public())
	}
	for _, id := range ids {
		l := u.readLease(id)
		if int64(l.TTL) == lastingTTL.Milliseconds() && time.Since(time.UnixMilli(l.RenewedAt)).Abs() > lastingTTL/4 {
			u.renewals = append(u.renewals, l)
		}
	}
	return nil
}
