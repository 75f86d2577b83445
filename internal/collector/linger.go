package collector

import "time"

// Handover is how long before they are due a follower sends beats that can wait, and how long the
// leader then keeps them. So the beats that are due at the same time on all nodes share one entry.
const Handover = 16 * time.Millisecond

// handover returns how long the leader may hold a background batch after this node has sent it.
func (a *attachment) handover() time.Duration {
	if a.leading {
		return 0
	}
	return Handover
}

// departure returns when the next batch may leave, unless more requests arrive. An entry costs a
// sync on every node, so a small batch waits for requests that can share it.
func (c *Collector) departure() time.Time {
	a := c.attached
	if until := c.deferredUntil(); !until.IsZero() {
		return later(a.pausedUntil, until)
	}
	if !c.waiting.isSmall() || !c.expirations.isEmpty() {
		return a.pausedUntil
	}
	at := later(a.pausedUntil, later(c.lingersUntil(), a.returning.awaitedUntil(&c.waiting)))
	if a.leading && a.inFlight > 0 { // the disks write one entry after the other anyway
		at = later(at, a.lastSent.Add(c.cfg.MaxLinger/2))
	}
	return at
}

// deferStep is the longest wait of Config.MayDefer.
const deferStep = 100 * time.Millisecond

// deferUnit lets a command that is about to be queued wait until a multiple of step on the wall clock, so that
// the commands of all nodes can share an entry.
func (c *Collector) deferUnit(u *unit, step time.Duration) {
	now := time.Now()
	due := now.Add(step - now.Sub(now.Truncate(step)))
	if c.waiting.deferred == 0 || due.Before(c.deferredDue) {
		c.deferredDue = due
	}
	u.load.urgent, u.load.deferred = 0, 1
}

// deferredUntil returns when a batch of deferred commands leaves, and zero for any other batch.
func (c *Collector) deferredUntil() time.Time {
	w := &c.waiting
	if w.deferred == 0 || w.deferred < w.parts || w.deferred >= c.cfg.MaxBatchCommands || w.urgent > 0 || !c.expirations.isEmpty() {
		return time.Time{}
	}
	if c.renewals.front == nil {
		return c.deferredDue
	}
	return earlier(c.deferredDue, later(c.commands.front.since, c.beatsDue.Add(-c.attached.handover())))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// overdueSince returns since when a queued unit has been waiting, without the time for which its beats chose to wait.
func (c *Collector) overdueSince(u *unit, now time.Time) time.Time {
	if u.queue != &c.renewals {
		return u.since
	}
	return later(u.since, earlier(c.beatsDue, now))
}

// lingersUntil returns until when every queued request can wait. Commands linger on a follower
// only while it has a batch in flight, which keeps its other batches free for urgent ones.
func (c *Collector) lingersUntil() time.Time {
	command := c.commands.front
	if c.waiting.urgent > 0 || command != nil && !c.attached.leading && c.attached.inFlight == 0 {
		return time.Time{}
	}
	due := c.beatsDue.Add(-c.attached.handover())
	if command != nil {
		if until := command.since.Add(c.cfg.MaxLinger / 4); c.renewals.front == nil || until.Before(due) {
			return until
		}
	}
	return due
}

// noteArrival counts requests that are about to be queued. Their beats can wait until due.
func (c *Collector) noteArrival(l *load, due time.Time) {
	switch {
	case !l.hasRenewals():
	case c.renewals.front == nil:
		c.beatsDue = due
	case due.Before(c.beatsDue):
		c.beatsDue = earlier(c.beatsDue, later(due, time.Now()))
	}
	c.attached.returning.beats -= l.beats
	c.attached.returning.parts -= l.parts
}

// returning counts the requests that were just answered, less those that have arrived since.
// Busy clients send their next request at once, and the next batch waits briefly for all of them
// (group commit). So a lone client that repeats a request does not wait.
type returning struct {
	beats, parts int
	until        time.Time
}

// The wait for returning clients is returnWait, plus returnStep for each. It is at most half of
// MaxLinger, and returnCommits times as long as their commit took, so that it shrinks on fast hardware.
const (
	returnWait    = 1500 * time.Microsecond
	returnStep    = 60 * time.Microsecond
	returnCommits = 4
)

// expectReturns is called when a batch was committed.
func (c *Collector) expectReturns(f *flight, now time.Time) {
	r := &f.target.returning
	if now.After(r.until) {
		*r = returning{}
	}
	r.beats, r.parts = max(r.beats, 0)+f.load.beats, max(r.parts, 0)+f.load.parts
	least, most := returnWait, min(returnCommits*now.Sub(f.sent), c.cfg.MaxLinger/2)
	if !f.target.leading { // its frame has to reach the leader's next entry
		least, most = least/2, most/2
	}
	r.until = now.Add(min(least+time.Duration(r.beats+r.parts)*returnStep, most))
}

// awaitedUntil returns until when a batch waits. Commands wait only for commands, and a barrier for nothing.
func (r *returning) awaitedUntil(batch *load) time.Time {
	if batch.urgent > 0 && batch.parts > 0 && r.parts > 0 || batch.urgent == 0 && r.beats > 0 {
		return r.until
	}
	return time.Time{}
}
