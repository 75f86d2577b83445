package collector

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
)

// sendBatches sends all batches that are ready. It returns after what time it must be
// called again; 0 means when wakeRun signals.
func (c *Collector) sendBatches() time.Duration {
	for {
		f, wait := c.nextBatch(time.Now())
		if f == nil {
			return wait
		}
		f.target.sink.Send(&f.batch, func(results []registry.Result, commit Commit, err error) {
			c.finishBatch(f, results, commit, err)
		})
	}
}

// nextBatch creates the next batch and counts it as in flight. If none is ready, it
// returns nil and the time to wait.
func (c *Collector) nextBatch(now time.Time) (*flight, time.Duration) {
	f, wait := c.fillBatch(now)
	if f != nil {
		f.batch.Commands = append(layOutCommands(f.units), f.decisions...)
	}
	return f, wait
}

// routineAfter is the number of batches in a row, with only heartbeats, that sets Batch.Routine.
const routineAfter = 8

// fillBatch is the part of nextBatch that needs the lock: it decides whether a batch
// leaves now, and takes its units from the queues.
func (c *Collector) fillBatch(now time.Time) (*flight, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waking, c.wakesAt = false, time.Time{}
	if !c.canSend() || c.nothingWaits() {
		return nil, 0
	}
	if at := c.departure(); at.After(now) {
		c.wakesAt = at
		return nil, at.Sub(now)
	}
	c.attached.returning = returning{}
	f := &flight{target: c.attached, sent: now}
	f.units, f.load = c.takeUnits(now)
	c.attached.carried.add(f.load)
	f.batch.Retryable = f.load.commands == 0
	f.batch.Background = f.load.urgent+f.load.parts == 0 && c.beatsDue.After(now)
	f.decisions = c.expirations.takeUpTo(c.cfg.MaxBatchExpirations, c.renewals.front, c.commands.front)
	if c.attached.beatsOnly++; f.load.urgent+f.load.parts+len(f.decisions) > 0 || now.Sub(c.attached.lastSent) > c.cfg.MaxLinger {
		c.attached.beatsOnly = 0
	}
	f.batch.Routine, c.attached.lastSent = c.attached.beatsOnly >= routineAfter, now
	c.attached.inFlight++
	c.flights = append(c.flights, f)
	return f, 0
}

func (c *Collector) nothingWaits() bool {
	return c.renewals.front == nil && c.commands.front == nil && c.expirations.isEmpty()
}

// nextQueues returns the queues for the next batch. A follower sends renewals and other
// commands in separate batches, so that an overloaded leader can accept the renewals
// and refuse the rest. If both are waiting, they take turns.
func (c *Collector) nextQueues() []*queue {
	if c.attached.leading || c.renewals.front == nil || c.commands.front == nil {
		return []*queue{&c.renewals, &c.commands}
	}
	c.attached.sentRenewals = !c.attached.sentRenewals && c.attached.inFlight < max(c.cfg.MaxInFlight, c.cfg.MaxSmallFrames)
	if c.attached.sentRenewals {
		return []*queue{&c.renewals}
	}
	return []*queue{&c.commands}
}

// takeUnits removes as many units from the queues as fit into one batch, renewals
// first.
func (c *Collector) takeUnits(now time.Time) (units []*unit, sum load) {
	for _, q := range c.nextQueues() {
		for u := q.front; u != nil && (len(units) == 0 || c.cfg.fits(sum, u)); u = q.front {
			if u == c.beatUnit {
				c.usualBeats = u.verified.Len()
			}
			if u.waitEnded.IsZero() { // else this is a retry
				u.waitEnded = earlier(c.beatsDue, now.Add(c.attached.handover()))
			}
			u.since = c.overdueSince(u, now)
			c.removeUnit(u)
			sum.add(u.load)
			units = append(units, u)
		}
	}
	return units, sum
}

// fits says whether u fits into a batch that has the load sum already. A unit without
// beats fits even if a large group has exceeded MaxBatchBeats. Otherwise it would have
// to wait as long as such groups arrive.
func (c *Config) fits(sum load, u *unit) bool {
	sum.add(u.load)
	return (u.load.beats == 0 || sum.beats <= c.MaxBatchBeats) && sum.bytes <= c.MaxBatchBytes &&
		max(sum.commands+sum.batched, sum.parts-sum.commands) <= c.MaxBatchCommands
}

const (
	// failurePauseMin and failurePauseMax bound the pause after a failure of the sink.
	// It doubles with each failure in a row.
	failurePauseMin = 5 * time.Millisecond
	failurePauseMax = 50 * time.Millisecond
)

// flight is one batch that was sent and is not answered yet.
type flight struct {
	target *attachment
	units  []*unit
	sent   time.Time
	batch  Batch
	load   load // of its units when it was sent

	decisions []registry.Command // the Expire and Hold commands of batch
}

// finishBatch handles the result of a batch. It answers the callers, and puts units
// that may be retried back into their queues. A second call for the same batch does
// nothing.
func (c *Collector) finishBatch(f *flight, results []registry.Result, commit Commit, err error) {
	if err == nil {
		err = f.checkResults(results)
	}
	for _, u := range c.endFlight(f, err) {
		if err != nil {
			u.respond(nil, Commit{}, err)
		} else {
			u.respond(u.ownResults(results), commit, nil)
		}
	}
}

// checkResults returns an error unless every command and every beat has a result.
func (f *flight) checkResults(results []registry.Result) error {
	if len(results) != len(f.batch.Commands) {
		return fmt.Errorf("the log got %d commands but returned %d results", len(f.batch.Commands), len(results))
	}
	for i, cmd := range f.batch.Commands {
		var beats int
		switch cmd := cmd.(type) {
		case *registry.Renew:
			beats = cmd.Beats.Len()
		case *registry.RenewNamed:
			beats = 1
		default:
			continue
		}

		if len(results[i].Beats) != beats {
			return fmt.Errorf("the log got %d heartbeats but returned %d results", beats, len(results[i].Beats))
		}
	}
	return nil
}

// endFlight removes a flight, and returns the units whose callers get an answer now.
func (c *Collector) endFlight(f *flight, err error) []*unit {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.flights, f)
	if i < 0 {
		return nil
	}
	c.flights = slices.Delete(c.flights, i, i+1)
	f.target.inFlight--
	f.target.carried.sub(f.load)
	c.noteOutcome(f.target, err)
	if err == nil {
		now := time.Now()
		f.target.lastTook = now.Sub(f.sent)
		c.expectReturns(f, now)
	}
	defer c.wakeRun()
	decided := c.decidedUnits(f, err)
	for _, u := range decided {
		u.toNotify = c.takeCallbacks(u)
	}
	return decided
}

// decidedUnits returns the units of a flight that will not be retried.
func (c *Collector) decidedUnits(f *flight, err error) []*unit {
	if !errors.Is(err, ErrNoLeader) {
		f.target.failures = 0
		return f.units
	}
	f.target.pauseAfterFailure(time.Now())
	c.expirations = expirations{} // a retried unit must not come after expirations that arrived later than it
	return slices.DeleteFunc(f.units, func(u *unit) bool { return c.retryUnit(u, err) })
}

// pauseAfterFailure sets when the sink may be tried again.
func (a *attachment) pauseAfterFailure(now time.Time) {
	a.failures++
	a.pausedUntil = now.Add(backoff.Exponential{First: failurePauseMin, Max: failurePauseMax}.Delay(a.failures))
}

// retryUnit puts a unit of a failed batch back into its queue. It returns false if a
// retry is not safe, or if no caller waits for the unit any more.
func (c *Collector) retryUnit(u *unit, err error) bool {
	if u.reply != nil || u.waiters == 0 || c.closed {
		return false
	}
	if !u.retryable && !errors.Is(err, ErrNotSent) {
		return false
	}
	c.beatsDue = time.Time{} // a retry does not linger
	c.insertUnit(u)
	return true
}

// place holds the indexes in the batch at which the parts of a unit begin.
type place struct{ verified, renews, others int }

// layOutCommands returns the commands of a batch, and sets the place of each unit in
// it.
func layOutCommands(units []*unit) []registry.Command {
	var commands []registry.Command
	if verified := mergeBeats(units); len(verified) > 0 {
		commands = append(commands, &registry.Renew{Beats: verified})
	}
	for _, u := range units {
		u.place.renews = len(commands)
		commands = append(commands, u.renews...)
	}
	for _, u := range units {
		u.place.others = len(commands)
		commands = append(commands, u.others...)
	}
	return commands
}

// mergeBeats joins the verified beats of all units. If only one unit has any, it copies
// nothing.
func mergeBeats(units []*unit) registry.Beats {
	var all registry.Beats
	for _, u := range units {
		u.place.verified = all.Len()
		if len(all) == 0 {
			all = slices.Clip(u.verified)
		} else {
			all = append(all, u.verified...)
		}
	}
	return all
}

// ownResults returns the results of the unit's own commands, in their order.
func (u *unit) ownResults(results []registry.Result) []registry.Result {
	own := make([]registry.Result, 0, 1+len(u.renews)+len(u.others))
	if u.trusted {
		own = append(own, u.ownRenewal(results))
	}
	own = append(own, results[u.place.renews:][:len(u.renews)]...)
	return append(own, results[u.place.others:][:len(u.others)]...)
}

// ownRenewal returns the results of the unit's verified beats. They are part of the
// batch's first command, a Renew of NS "".
func (u *unit) ownRenewal(results []registry.Result) registry.Result {
	n := u.verified.Len()
	if n == 0 {
		return registry.Result{}
	}
	part := results[0]
	part.Beats = part.Beats[u.place.verified:][:n:n]
	return part
}
