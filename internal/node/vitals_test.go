package node

import (
	"context"
	"testing"
	"time"
)

// probeReturns reports whether a probe returns within 10 s.
func probeReturns(r *runningNode) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	r.Probe(ctx)
	return ctx.Err() == nil
}

func TestProbeNeedsTheExpiryLoopButNoQuorum(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		r := c.anyFollower()
		if !probeReturns(r) || r.Behind() || r.Installing() || r.Applied() == 0 {
			t.Errorf("a ready follower: behind %t, installing %t, applied %d", r.Behind(), r.Installing(), r.Applied())
		}
		c.isolateNode(r)
		sleep(5 * time.Second)
		if !probeReturns(r) || r.Behind() {
			t.Error("a node without a leader fails its probe, or counts as catching up")
		}
		r.tick.close()
		defer r.tick.open()
		sleep(time.Second)
		if probeReturns(r) {
			t.Error("the probe passes while the expiry loop is blocked")
		}
	})
}

// The monitor port and the notifier outlive a node, and learn of its end a moment late.
func TestStoppedNodeCanBeObserved(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		r := c.awaitLeader()
		c.killNode(r)
		if probeReturns(r) || r.Installing() || r.Applied() == 0 {
			t.Errorf("a stopped node passes its probe, is installing (%t), or has applied %d", r.Installing(), r.Applied())
		}
		if _, err := r.cfg.Registry.Gather(); err != nil {
			t.Errorf("its metrics: %v", err)
		}
	})
}
