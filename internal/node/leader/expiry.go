package leader

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Bounds of the expiry loop. The rules of expiry are in package expiry.
const (
	MaxOverdue     = 2_000 // leases that are looked at in one tick
	maxExpirations = 200   // expiries in one log entry: about 6 kB, and 3 ms to apply
)

// tick does the work of one tick. It reports whether the loop rests next, which it does only with mayRest.
func (l *Loop) tick(ctx context.Context, lead *tenure, mayRest bool) (rests bool) {
	serving := lead != nil && lead.served
	var (
		proof  evidence
		queued int // from MaxOverdue on, the log has enough to do until the next tick, so only locks are decided
	)
	if serving {
		proof, queued = l.gatherEvidence(), l.cfg.Collector.QueuedExpirations()
	}
	var (
		stall               time.Duration
		overdue, contenders []expiry.Overdue
		due, urgent         decisions
		checkIn             = CheckEvery
		missing             error
	)
	l.cfg.Store.WithWriteLock(func(r *registry.Replica, mono time.Duration) {
		stall = r.Expiry().Tick(mono)
		if serving {
			missing = proof.countTime(r, mono)
			contenders = r.Expiry().ListOverdueContenders(mono, min(maxExpirations, 3*MaxOverdue-queued))
			if queued < MaxOverdue {
				overdue = r.Expiry().ListOverdue(mono, MaxOverdue)
			}
			due.held, checkIn = r.Leases().CountHeld(), checkInterval(r, mono, time.Since(lead.began))
		}
		busy := len(overdue)+len(contenders)+queued > 0 || proof.log.Oldest >= expiry.TickEvery
		rests = mayRest && !busy && r.Expiry().Rest(mono, r.NeedsEntry)
	})
	if stall > 0 {
		l.metrics.stalls.Observe(stall.Seconds())
	}
	if stall > 0 && l.ticked { // the first tick measures how long the node took to load its data
		l.cfg.Logger.Warn("this process was not running for a while; that time does not count against any lease", "stall", stall)
	}
	l.ticked = true
	if !serving {
		return rests
	}
	lead.suspension.observe(l.cfg.Logger, l.metrics.suspended, missing)
	l.reportSuspension(missing)
	l.decideOverdue(contenders, &urgent)
	for _, c := range urgent.commands {
		l.cfg.Collector.QueueUrgentExpiry(c)
	}
	l.decideOverdue(overdue, &due)
	l.proposeDecisions(lead, &due)
	if !proof.log.Commits { // only a commit restores the evidence, and no client may ask for one
		checkIn = min(checkIn, checkOverdue)
	}
	l.proposeCheck(ctx, lead, checkIn)
	return rests
}

// decideOverdue decides which overdue leases expire and which are held. It looks for
// their renewals in the collector without the replica's lock: a million may wait there.
func (l *Loop) decideOverdue(overdue []expiry.Overdue, due *decisions) {
	if len(overdue) == 0 {
		return
	}
	l.cfg.Collector.MarkHeard(overdue)
	var (
		expire []*registry.Expire
		hold   []*registry.Hold
	)
	l.cfg.Store.WithWriteLock(func(r *registry.Replica, mono time.Duration) {
		var all *registry.Expire
		all, hold = r.Decide(mono, MaxOverdue, overdue)
		expire = r.SplitByStall(all)
	})
	for _, x := range expire {
		x.Expirations = l.cfg.Collector.WithoutPending(x.Expirations)
	}
	for _, h := range hold {
		h.Expirations = l.cfg.Collector.WithoutPending(h.Expirations)
	}
	due.commands, due.reason, due.holding = splitDecisions(expire, hold), holdReason(hold), len(hold) > 0
}

// decisions are the commands that the leader proposes at one tick.
type decisions struct {
	commands []registry.Command
	reason   string // why the first of them holds leases
	held     int    // number of leases that were held before
	holding  bool   // the commands hold more leases
}

// splitDecisions splits expiries and holds into commands of at most maxExpirations leases:
// a larger entry would delay readers and the next tick while it is applied.
func splitDecisions(expire []*registry.Expire, hold []*registry.Hold) (commands []registry.Command) {
	for _, whole := range expire {
		for part := range slices.Chunk(whole.Expirations, maxExpirations) {
			e := *whole
			e.Expirations = part
			commands = append(commands, &e)
		}
	}
	for _, whole := range hold {
		for part := range slices.Chunk(whole.Expirations, maxExpirations) {
			h := *whole
			h.Expirations = part
			commands = append(commands, &h)
		}
	}
	return commands
}

// proposeDecisions hands the decisions to the collector, and logs when leases begin to
// be held and when none is held any more.
func (l *Loop) proposeDecisions(lead *tenure, d *decisions) {
	for _, c := range d.commands {
		l.cfg.Collector.QueueExpiry(c)
	}
	switch holding := d.holding || d.held > 0; {
	case holding && !lead.holding:
		l.cfg.Logger.Warn("too many leases fell silent at once: they are held instead of ended", "reason", d.reason, "held", d.held)
		lead.holding = true
	case !holding && lead.holding:
		l.cfg.Logger.Info("no lease is held any longer")
		lead.holding = false
	}
}

// holdReason returns the reason of the first hold, "" if it began before this node led.
func holdReason(holds []*registry.Hold) string {
	if len(holds) == 0 {
		return ""
	}
	return holds[0].Reason
}
