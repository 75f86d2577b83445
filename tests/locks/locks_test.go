//go:build e2e && linux

package locks_test

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	seed     = flag.Uint64("seed", 1, "decides the faults and their order")
	duration = flag.Duration("duration", 0, "how long to inject faults; every kind is injected at least once")
)

// step is a fault of a holder, a fault of a node, or both at once.
type step struct {
	holder *holderFault
	kind   kind
	node   *nodeFault
	offset int // of the node from the leader
}

// essentials have every kind of fault and of contender, and are part of every run. The first two
// steps show a missing early stop, so they have no fault that could delay the successor and hide
// the overlap. Python and JavaScript get the shortest fault; the conformance suite lets them expire.
var essentials = []step{
	{holder: cutHolder, kind: sdk},
	{holder: pauseHolder, kind: stubborn, node: killNode, offset: 1},
	{holder: cutHolder, kind: stubborn, node: pauseNode, offset: 1},
	{holder: evictHolder, kind: graceful, node: cutNode, offset: 2},
	{holder: killHolder, kind: stubborn, node: killNode},
	{holder: freezeHolder, kind: graceful, node: pauseNode},
	{holder: evictHolder, kind: asyncio, node: cutNode},
	{holder: evictHolder, kind: python},
	{holder: evictHolder, kind: javascript},
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// randomStep draws any combination. Two of three node faults hit the leader.
func randomStep(random *rand.Rand) step {
	for {
		s := step{
			holder: pick(random, nil, killHolder, pauseHolder, freezeHolder, cutHolder, evictHolder, keepHolder),
			kind:   pick(random, graceful, stubborn, sdk, python, asyncio, javascript),
			node:   pick(random, nil, nil, killNode, pauseNode, cutNode),
			offset: pick(random, 0, 0, 0, 0, 1, 2),
		}
		// Pausing a contender that is one process is freezing it.
		if (s.holder != nil || s.node != nil) && (s.holder != pauseHolder || s.kind.isCommand()) {
			return s
		}
	}
}

func TestOnlyOneHolderRuns(t *testing.T) {
	needLab(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat these faults: make locks SEED=%d DURATION=%v", *seed, *duration)
		}
	})
	c := startContest(t, os.Getenv(binaryVariable), testBinary(t))
	defer c.check() // also explains a step that failed
	random, began := rand.New(rand.NewPCG(*seed, 0)), time.Now()
	for _, i := range random.Perm(len(essentials)) {
		c.run(essentials[i])
	}
	for time.Since(began) < *duration && !t.Failed() && len(c.fence.violations()) == 0 {
		c.run(randomStep(random))
	}
	c.awaitHandover()
	c.awaitFence("every contender has had a turn", func() bool {
		for name := range c.contenders {
			if !slices.ContainsFunc(c.fence.turns, func(u *turn) bool { return u.holder == name }) {
				return false
			}
		}
		return true
	})
	c.finish()
}

// run injects the faults of a step, and heals them when the lock has been handed over in spite of them.
func (c *contest) run(s step) {
	c.t.Helper()
	var v *victim
	healHolder, healNode := func() {}, func() {}
	if s.holder != nil {
		v, healHolder = c.strike(s.holder, s.kind)
	}
	if s.node != nil {
		healNode = c.strikeNode(s.node, s.offset)
	}
	c.awaitHandover()
	healHolder()
	healNode()
	if v != nil && s.holder.exit != 0 {
		c.await(v.Name+" exits", func(context.Context) error {
			select {
			case <-v.process.done:
				return nil
			default:
				return errors.New("it runs")
			}
		})
		if v.process.code != s.holder.exit {
			c.t.Errorf("%s exited with %d, want %d; its log ends:\n%s", v.Name, v.process.code, s.holder.exit, v.LogTail())
		}
	}
	c.awaitCluster()
}

// check reports the violations, each with the logs of the contenders that it names.
func (c *contest) check() {
	for _, violation := range c.fence.violations() {
		c.t.Error(violation)
		for _, word := range strings.Fields(violation) {
			if one := c.contenders[word]; one != nil {
				c.t.Logf("the log of %s ends:\n%s", one.Name, one.LogTail())
			}
		}
	}
	c.fence.locked(func() { c.logf("%d turns", len(c.fence.turns)) })
}
