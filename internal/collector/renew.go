package collector

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Renewal is a request to renew one lease, or a group of them.
type Renewal struct {
	// Epoch and Seq are those of a single beat. If the caller has verified that the epoch belongs to
	// the id that the client named, it leaves NS and ID empty, and the beat takes 16 bytes in the log.
	// Otherwise the log carries the names, and the state machine compares them.
	Epoch, Seq uint64
	NS, ID     string

	// Group, unless it is nil, has many beats of the namespace NS instead. If NS is empty, the caller
	// has verified every epoch. The collector may use Group even after an error, so it must not change.
	Group registry.Beats

	// Due is until when the renewal may wait for other requests. If it is zero, it does not wait.
	Due time.Time
}

// RenewalResult is the outcome of a Renewal. If Err is set, the other fields are zero.
type RenewalResult struct {
	Beats  []registry.BeatResult // one for each beat, in their order
	Commit Commit

	// WaitEnded is when the renewal stopped waiting for other requests. It is zero if nothing in its
	// batch waited.
	WaitEnded time.Time

	// Err is ErrOverloaded if too many renewals are waiting. It is ErrNoLeader if Config.Timeout has
	// passed, and then the renewal may still be committed.
	Err error
}

// Renew queues a renewal, and does not block. It calls done exactly once, from any goroutine and
// possibly before it returns. done must neither block nor call the Collector.
func (c *Collector) Renew(r Renewal, done func(RenewalResult)) {
	var err error
	switch {
	case len(r.Group)%registry.BeatSize != 0 || r.Group.Len() > c.cfg.MaxGroup:
		err = fmt.Errorf("%w: %d bytes", ErrTooLarge, len(r.Group))
	case r.Group != nil:
		err = c.queueOwnUnit(&registry.Renew{NS: r.NS, Beats: r.Group}, r.Due, done)
	case r.ID != "":
		err = c.queueOwnUnit(&registry.RenewNamed{NS: r.NS, ID: r.ID, Epoch: r.Epoch, Seq: r.Seq}, r.Due, done)
	default:
		err = c.queueBeat(r.Epoch, r.Seq, r.Due, done)
	}

	if err != nil {
		done(RenewalResult{Err: err})
	}
}

// queueOwnUnit queues a renewal that shares its unit with no other.
func (c *Collector) queueOwnUnit(cmd registry.Command, due time.Time, done func(RenewalResult)) error {
	u := newUnit(cmd)
	u.callbacks = append(u.callbacks, done)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.enqueueUnit(u, due); err != nil {
		return err
	}
	c.startTimer(u)
	return nil
}

// queueBeat adds a beat to the waiting unit of single beats. Its speed matters: it runs for
// every heartbeat.
func (c *Collector) queueBeat(epoch, seq uint64, due time.Time, done func(RenewalResult)) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	one := load{beats: 1, singles: 1}
	if err := c.checkRoom(one); err != nil {
		return err
	}
	c.noteArrival(&one, due)

	if !c.beatUnitIsOpen() {
		c.beatUnit = newBeatUnit(c.usualBeats + c.usualBeats/8 + 16)
		c.appendUnit(c.beatUnit)
		c.startTimer(c.beatUnit)
	}
	c.beatUnit.addBeat(epoch, seq, done)
	c.waiting.add(one)
	if c.beatUnit.verified.Len() == c.cfg.MaxBatchBeats {
		c.beatUnit = nil
	}

	c.wakeRun()
	return nil
}

// beatUnitsPerTimeout is into how many units the single beats of one Config.Timeout are divided
// while there is no leader. The beats of a unit time out together with its first one, so the last
// one waits for seven eighths of the timeout.
const beatUnitsPerTimeout = 8

// beatUnitIsOpen reports whether there is a unit of single beats that is young enough to accept more.
func (c *Collector) beatUnitIsOpen() bool {
	if c.beatUnit == nil {
		return false
	}
	return c.cfg.Timeout == 0 || time.Since(c.beatUnit.since) <= c.cfg.Timeout/beatUnitsPerTimeout
}

// respondToRenewals calls the callbacks of a unit that has ended.
func (u *unit) respondToRenewals(results []registry.Result, commit Commit, err error) {
	for i, done := range u.toNotify {
		if err != nil {
			done(RenewalResult{Err: err})
			continue
		}

		beats := results[0].Beats
		if len(u.toNotify) > 1 { // single beats share the unit, and each gets its own result
			beats = beats[i : i+1 : i+1]
		}
		done(RenewalResult{Beats: beats, Commit: commit, WaitEnded: u.waitEnded})
	}
}

// unitTimer ends the wait of a unit's renewals after Config.Timeout.
type unitTimer struct {
	timer *time.Timer
	unit  *unit // guarded by the collector's lock
}

// startTimer starts the timeout of a new unit of renewals. The caller holds the lock.
func (c *Collector) startTimer(u *unit) {
	if c.cfg.Timeout == 0 {
		return
	}

	t, reused := c.unitTimers.Get().(*unitTimer)
	if reused {
		t.timer.Reset(c.cfg.Timeout)
	} else {
		t = &unitTimer{}
		t.timer = time.AfterFunc(c.cfg.Timeout, func() { c.timeOut(t) })
	}
	t.unit, u.timer = u, t
}

// timeOut gives up the renewals of a timer's unit, unless the unit has ended meanwhile.
func (c *Collector) timeOut(t *unitTimer) {
	c.mu.Lock()
	callbacks := c.takeCallbacks(t.unit)
	if len(callbacks) > 0 {
		c.abandonLocked(t.unit, errTimeout)
	}
	c.mu.Unlock()

	for _, done := range callbacks {
		done(RenewalResult{Err: errTimeout})
	}
}

// takeCallbacks removes the callbacks from a unit, and stops its timer. The caller holds the lock,
// and must call the callbacks after it has released it.
func (c *Collector) takeCallbacks(u *unit) []func(RenewalResult) {
	// A timer that has fired is not reused, because timeOut may be about to read its unit.
	if t := u.timer; t != nil && t.timer.Stop() {
		t.unit = nil
		c.unitTimers.Put(t)
	}

	callbacks := u.callbacks
	u.callbacks, u.timer = nil, nil
	return callbacks
}
