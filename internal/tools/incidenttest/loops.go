package incidenttest

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/registry"
)

// The loops of RunCrashLoops begin when every instance is steady, and end in time for all incidents to end.
const (
	loopsBegin = Dawn + 6*minute
	loopsEnd   = Dawn + 46*minute
	loopsOver  = Dawn + 70*minute
)

// loop is a service in which some replicas fail again and again.
type loop struct {
	*thing
	pager *Inbox

	size, bad       int    // replicas, and how many of them fail
	verb            string // how they fail
	keepsID         bool
	life, jitter    int // seconds for which a replica is healthy
	pause, maxPause int // seconds until it is healthy again; each pause is twice the last

	verdict
}

// RunCrashLoops holds the pages of generated crash loops against the oracle.
func RunCrashLoops(t *testing.T, seed uint64) {
	synctest.Test(t, func(t *testing.T) {
		c := &checker{truth: newHosts(NewWorld(t, registry.DefaultRetention()), seed)}
		c.runLoops()
	})
}

func (c *checker) runLoops() {
	loops := make([]*loop, 10)
	for i := range loops {
		loops[i] = c.newLoop(fmt.Sprint("loop", i))
	}

	for c.Wall < loopsOver {
		c.advance(false)
		if c.random.IntN(400) == 0 {
			c.note("failover")
			c.FailOver()
		}

		s := c.Snapshot()
		for _, l := range loops {
			known := len(l.pager.Heard)
			c.observe(l.thing)
			l.pager.Deliver(s)
			c.judge(l, l.pager.Heard[known:])
		}
	}

	for _, in := range c.Snapshot().Open {
		c.fail(in.Subject, "all is well, but %s", in.Summary())
	}
}

func (c *checker) newLoop(name string) *loop {
	pick := func(choices ...int) int { return choices[c.random.IntN(len(choices))] }
	l := &loop{size: pick(1, 1, 2, 3, 4), verb: []string{"fail", "kill", "critical"}[c.random.IntN(3)], keepsID: c.random.IntN(2) == 0}
	l.bad = pick(l.size, l.size, 1+c.random.IntN(l.size))
	l.life, l.jitter = 1+c.random.IntN(pick(10, 30, 120, 400)), pick(0, 3, 60)
	l.pause = 1 + c.random.IntN(pick(3, 15, 120))
	l.maxPause = pick(l.pause, l.pause, 300)

	l.thing = c.add(wire.SubjectService, name, l.size)
	if minimum, graceMS := pick(0, 0, 1+c.random.IntN(l.size)), int64(pick(0, 0, 20, 120, 600))*second; minimum > 0 || graceMS > 0 {
		c.declare(l.thing, minimum, graceMS)
	}
	c.note("%s: %d of %d %s; min %d, grace %d s", name, l.bad, l.size, l.verb, l.minimum, l.grace/second)

	l.pager = NewInbox(c.World)
	l.pager.Receiver, l.pager.Filter = name, notify.Filter{Services: []string{name}, Critical: true}

	for _, p := range l.procs[:l.bad] {
		first := int(loopsBegin-Dawn) / second
		c.after(first, first+l.life+l.pause, func() { c.failAgain(l, p, l.pause) })
	}
	return l
}

// failAgain lets a replica fail, and come back after a pause.
func (c *checker) failAgain(l *loop, p *proc, pause int) {
	if c.Wall >= loopsEnd {
		return
	}
	c.addMishap(l.thing, p, 0)
	c.change(p, l.verb)

	c.after(pause, pause, func() {
		next := p
		switch {
		case l.verb == "critical":
			c.change(p, "pass")
		case l.keepsID:
			next = c.start(l.thing, p.id, 0)
		default:
			next = c.start(l.thing, "", 0)
		}
		c.after(l.life, l.life+l.jitter, func() { c.failAgain(l, next, min(2*pause, l.maxPause)) })
	})
}
