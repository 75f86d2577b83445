package node

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// loopBlocker is a log handler that stops Raft's main loop when it changes the configuration.
type loopBlocker struct{ *gate }

func (loopBlocker) Enabled(context.Context, slog.Level) bool { return true }
func (b loopBlocker) WithAttrs([]slog.Attr) slog.Handler     { return b }
func (b loopBlocker) WithGroup(string) slog.Handler          { return b }

func (b loopBlocker) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "updating configuration" {
		b.wait()
	}
	return nil
}

func TestStuckLeaderFailsItsProbesAndIsReplaced(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		gates := make(map[string]*gate)
		for i := 1; i <= 3; i++ {
			gates[testNodeID(i)] = new(gate)
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Logger: slog.New(loopBlocker{gates[testNodeID(i)]})})
		}
		c.awaitReady()
		stuck, follower := c.awaitLeader(), c.anyFollower()
		g := c.grantLease(follower, "web-1", 3*time.Second)
		loop := gates[stuck.name]
		loop.close()
		defer loop.open()
		go func() { _ = stuck.store.Remove("unknown") }()

		sleep(3500 * time.Millisecond)
		c.mustRequest(stuck, "GET", "/healthz", nil, 503)
		c.mustRequest(stuck, "GET", "/readyz", nil, 503)
		c.mustRequest(follower, "GET", "/healthz", nil, 200)
		c.renewLease(follower, "web-1", g.Epoch, 1)
		c.mustRequest(stuck, "GET", "/v1/alive?consistency=leader", nil, 503)

		loop.open()
		c.awaitReady()
		c.mustRequest(stuck, "GET", "/healthz", nil, 200)
		c.checkReplicasEqual()
	})
}
