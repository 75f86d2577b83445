package leader

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Times between two Checks.
const (
	CheckEvery   = 10 * time.Second       // on an idle leader; a Check advances cluster time
	checkOverdue = 100 * time.Millisecond // while a message or a blocked slot is overdue: the next entry ends it
	checkCascade = 30 * time.Millisecond  // while children have yet to follow their parent
)

// checkInterval returns the time between two Checks. It is short while work waits for an entry.
//
// Cluster time loses the time between the last entry of a term and the first of the next. So for
// pinged leases the interval grows with the time that the leader has served: otherwise they would
// never age under leaders that last less than CheckEvery.
func checkInterval(r *registry.Replica, mono, served time.Duration) time.Duration {
	switch {
	case r.Cascading():
		return checkCascade
	case r.NeedsEntry(mono):
		return checkOverdue
	case r.Leases().HasPinged():
		return min(max(checkOverdue, served/5), CheckEvery)
	}
	return CheckEvery
}

// proposeCheck proposes a Check now and then. It advances cluster time while the log is
// idle, and has the replicas note their digests.
func (l *Loop) proposeCheck(ctx context.Context, lead *tenure, every time.Duration) {
	if time.Since(lead.checked) < every {
		return
	}
	lead.checked = time.Now()
	l.warnOfBlockedRules(lead)
	l.cfg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, CheckEvery)
		defer cancel()
		propose := func(name string, cmd registry.Command) {
			if _, _, err := l.cfg.Collector.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
				l.cfg.Logger.Debug("a command of the leader was not committed", "command", name, "error", err)
			}
		}
		propose("check", &registry.Check{})
		if rise := l.nextRules(); rise != nil {
			l.logRise(rise)
			propose("rules", rise)
		}
		for _, quotas := range l.nextQuotas() {
			propose("quotas", quotas)
		}
	})
}
