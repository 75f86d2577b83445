package collector

import (
	"math"
	"time"
)

// fewBeatsWait says whether there are fewer beats than LingerBeats, and nothing else but
// commands that may linger. These linger on the leader. A follower holds them back only while it
// has a batch in flight, which keeps its other batches free for urgent commands.
func (c *Collector) fewBeatsWait() bool {
	return c.waiting.beats < c.cfg.LingerBeats && c.waiting.urgent == 0 &&
		(c.commands.front == nil || c.attached.leading || c.attached.inFlight > 0) && c.burials.isEmpty()
}

// lingerFor returns how much longer a few waiting beats should wait for more. On a
// follower they wait half as long, because its frames wait again on the leader.
func (c *Collector) lingerFor(now time.Time) time.Duration {
	if !c.fewBeatsWait() {
		return 0
	}
	most := c.cfg.MaxLinger
	if c.commands.front != nil {
		return most/4 - now.Sub(c.commands.front.since)
	}
	if !c.attached.leading {
		most /= 2
	}
	rest := c.rate.waitFor(c.cfg.LingerBeats, most) - now.Sub(c.renewals.front.since)
	if rest <= 0 || !c.credit.spend(now) {
		return 0
	}
	return rest
}

// noteArrival counts beats that are about to be queued. The caller holds the lock.
func (c *Collector) noteArrival(beats int) {
	c.arrivedBeats += beats
	if beats > 0 && c.waiting.beats < c.cfg.LingerBeats {
		c.credit.noteArrival(time.Now(), c.waiting.beats > 0 || c.attached.carried.beats > 0, c.cfg.MaxLinger/4)
	}
}

const (
	// A beat that only waiting can gain earns creditLate, and a wait that filled its batch
	// creditMax. Each wait halves the credit, so lingering ends after five that earn nothing.
	creditLate, creditMax = 4, 16
	// Without credit a batch lingers as a probe, after probeArrivals beats have found
	// others pending. The pause between probes doubles until a batch is filled.
	probeArrivals                = 32
	probePauseMin, probePauseMax = 20 * time.Millisecond, time.Second
)

// lingerCredit lets batches linger only while that has been filling them.
//
// The arrival rate cannot tell: a few clients that each wait for their response send as
// much as thousands of independent ones, but nothing while their batch lingers. Their beats
// follow a response closely. So a beat earns credit only if it finds others pending, and
// arrives well after both the first of those and the last response. Fast commits leave no
// such gap, hence the probes. A lone client never causes one.
//
// On a busy machine, clients that wait for their response also send some beats late by chance.
// So each beat that follows a response closely adds to a debt, which late beats repay before
// they earn credit.
type lingerCredit struct {
	balance   int       // batches may linger while it is positive
	debt      int       // must be repaid before balance grows
	responded time.Time // the last response
	spent     bool      // the next batch has paid for its wait
	since     time.Time // the last response, or the last beat that found no other pending
	overlaps  int       // arrivals since the last probe that found other beats pending
	probed    time.Time
	pause     time.Duration // from probed until the next probe may begin
}

func (l *lingerCredit) noteArrival(now time.Time, pending bool, gap time.Duration) {
	if now.Sub(l.responded) < gap {
		l.debt = min(l.debt+1, creditMax)
	}
	switch {
	case !pending:
		l.since = now
	case now.Sub(l.since) >= gap:
		repaid := min(l.debt, creditLate)
		l.debt, l.balance = l.debt-repaid, min(l.balance+creditLate-repaid, creditMax)
	case l.balance == 0:
		l.overlaps++
	}
}

func (l *lingerCredit) noteResponse(now time.Time) { l.since, l.responded = now, now }

// noteBatch is called when a batch leaves; full says that it has LingerBeats beats.
func (l *lingerCredit) noteBatch(full bool) {
	if l.spent && full {
		l.balance, l.pause = creditMax, 0
	}
	l.spent = false
}

// spend reports whether the next batch may linger. It charges each batch once.
func (l *lingerCredit) spend(now time.Time) bool {
	switch {
	case l.spent:
	case l.balance > 0:
		l.balance, l.spent = l.balance/2, true
	case l.overlaps >= probeArrivals && now.Sub(l.probed) >= l.pause:
		l.debt, l.overlaps, l.probed, l.spent = 0, 0, now, true
		l.pause = min(max(2*l.pause, probePauseMin), probePauseMax)
	}
	return l.spent
}

const (
	// rateMemory is the time constant of the average arrival rate.
	rateMemory = 250 * time.Millisecond
	// lingerFloor is the shortest wait for which a timer is worth its cost. Shorter
	// waits are skipped.
	lingerFloor = time.Millisecond
)

// arrivalRate is how many beats arrive per second, as an exponentially weighted average
// with the time constant rateMemory.
type arrivalRate struct {
	perSecond float64
	last      time.Time
}

// addArrivals updates the average: n beats arrived since the last call.
func (r *arrivalRate) addArrivals(n int, now time.Time) {
	passed := now.Sub(r.last).Seconds()
	r.last = now
	if passed <= 0 {
		r.perSecond += float64(n) / rateMemory.Seconds()
		return
	}
	kept := math.Exp(-passed / rateMemory.Seconds())
	r.perSecond = kept*r.perSecond + (1-kept)*float64(n)/passed
}

// waitFor returns how long it takes until so many beats have arrived, but not more than
// most. If clients wait for each answer before they send the next request, the wait
// shrinks to nothing: a shorter wait makes their rate higher.
func (r *arrivalRate) waitFor(beats int, most time.Duration) time.Duration {
	if r.perSecond <= 0 {
		return most
	}
	d := float64(beats) / r.perSecond * float64(time.Second)
	switch {
	case d >= float64(most):
		return most
	case d < float64(lingerFloor):
		return 0
	}
	return time.Duration(d)
}
