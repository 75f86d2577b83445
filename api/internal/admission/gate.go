package admission

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

// pace says how fast a gate admits.
type pace struct {
	perCPU  int           // passes in a round
	maxRest time.Duration // after a slow round
}

// A round that takes longer than promptRound is followed by a rest of restFactor times the excess.
// A commit needs a dozen turns of the scheduler, and would time out if each took a slow round.
const (
	promptRound = 5 * time.Millisecond
	restFactor  = 2
)

// roundGate admits a limited number of callers in each round of the Go scheduler. A round lasts until the
// goroutines that were ready before it have run: microseconds in an idle process, and longer the more
// work the admitted callers cause. Callers hold nothing, so a slow client delays no other.
//
// Every round admits callers, however slow it was, because the cause may be a CPU quota or another
// process. The only goroutine of a gate ends after a round in which not all passes were used.
type roundGate struct {
	pace
	awaitRound func() // returns when a round is over
	drain      func() // returns when the commands of the admitted callers are committed; may be nil
	metrics    gateMetrics

	mu      sync.Mutex // guards the fields below
	passes  int        // left in this round; while it is 0, runRounds is running
	waiting list.List  // of chan struct{}, oldest first; empty unless passes is 0
}

func newGate(p pace, awaitRound func(), m gateMetrics) *roundGate {
	g := &roundGate{pace: p, awaitRound: awaitRound, metrics: m}
	g.passes = g.perRound()
	return g
}

// perRound follows GOMAXPROCS, which the runtime adjusts to a CPU quota.
func (g *roundGate) perRound() int { return g.perCPU * runtime.GOMAXPROCS(0) }

// Wait returns when the caller is admitted. It needs no context, because rounds depend only on the
// scheduler, and they are short once the admitted callers have nothing left to do.
func (g *roundGate) Wait() {
	admitted := g.takePass()
	if admitted == nil {
		return
	}
	start := time.Now()
	g.metrics.waiting.Inc()
	<-admitted
	g.metrics.waiting.Dec()
	g.metrics.waits.Observe(time.Since(start).Seconds())
}

// takePass returns nil if a pass was left. Otherwise it queues the caller, and returns the channel
// that is closed to admit it.
func (g *roundGate) takePass() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.passes == 0 {
		admitted := make(chan struct{})
		g.waiting.PushBack(admitted)
		return admitted
	}
	if g.passes--; g.passes == 0 {
		go g.runRounds()
	}
	return nil
}

func (g *roundGate) runRounds() {
	for exhausted := true; exhausted; {
		start := time.Now()
		g.awaitRound()
		if excess := time.Since(start) - promptRound; excess > 0 {
			time.Sleep(min(restFactor*excess, g.maxRest))
			if g.drain != nil {
				g.drain()
			}
		}
		exhausted = g.beginRound()
	}
}

// beginRound hands out new passes, and reports whether the waiting callers took them all.
//
// Half of them go to the oldest callers, so that each is admitted in the end. The other half go to the
// newest: a probe or a retry does not wait for a whole crowd, and a queue that is longer than the
// timeouts of clients does not spend every pass on a client that has given up.
func (g *roundGate) beginRound() (exhausted bool) {
	passes := g.perRound()
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.passes = passes; g.passes > 0 && g.waiting.Len() > 0; g.passes-- {
		next := g.waiting.Front()
		if g.passes%2 == 1 {
			next = g.waiting.Back()
		}
		close(g.waiting.Remove(next).(chan struct{}))
	}
	return g.passes == 0
}
