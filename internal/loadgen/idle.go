package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/sse"
)

// PhaseHold is the phase in which idle connections are held.
const PhaseHold = "hold"

// Kinds of idle connections.
const (
	IdleSession = "session" // a WebSocket
	IdleWatch   = "watch"   // a watch by server-sent events
)

// IdleConfig says how many connections to hold without any requests on them.
type IdleConfig struct {
	Target
	Kind        string        // IdleSession or IdleWatch
	Connections int           // each needs a file descriptor on both sides
	Hold        time.Duration // how long to hold them; in 30 s a node sends two pings or bookmarks
}

// IdleResult is the cost of idle connections. It is the JSON object that `bench idle -o
// json` prints.
type IdleResult struct {
	Mode        string  `json:"mode"`
	Kind        string  `json:"kind"`
	Seconds     float64 `json:"seconds"` // how long the connections were held
	Connections int     `json:"connections"`
	Held        int64   `json:"held"`   // open connections at the end
	Broken      int64   `json:"broken"` // connections that broke during the run and were opened again

	Nodes              []NodeMemory `json:"nodes"`
	BytesPerConnection float64      `json:"bytes_per_connection"` // growth of the resident memory of all nodes together

	Endpoints   []string `json:"endpoints"`
	Interrupted bool     `json:"interrupted"`
}

// NodeMemory is the resident memory of one node, as its metrics report it.
type NodeMemory struct {
	Endpoint string  `json:"endpoint"`
	Before   float64 `json:"before_bytes"`
	After    float64 `json:"after_bytes"` // at the end of the hold, while all connections are open
}

// IdleDefaults returns the configuration that a zero IdleConfig stands for.
func IdleDefaults() IdleConfig {
	return IdleConfig{Target: targetDefaults, Kind: IdleSession, Connections: 1_000, Hold: 30 * time.Second}
}

// RunIdle holds idle connections and returns how much memory they cost the nodes. When
// ctx ends, it returns what it has measured so far. An error says that the
// configuration is wrong (ErrConfig), that no node accepts connections, or that the
// metrics lack the memory.
func RunIdle(ctx context.Context, cfg IdleConfig) (*IdleResult, error) {
	cfg = withDefaults(cfg, IdleDefaults())
	if err := cfg.prepare(
		check(slices.Contains([]string{IdleSession, IdleWatch}, cfg.Kind), "kind %q: want %s or %s", cfg.Kind, IdleSession, IdleWatch),
		checkCount("connections", cfg.Connections, 100_000),
		checkPositive("hold", cfg.Hold),
	); err != nil {
		return nil, err
	}
	r := &IdleResult{Mode: "idle", Kind: cfg.Kind, Connections: cfg.Connections, Endpoints: cfg.Endpoints}
	return r, noteInterrupt(ctx, &r.Interrupted, cfg.run(ctx, r))
}

// run reads the memory of the nodes, opens the connections, holds them, and reads the
// memory again.
func (c *IdleConfig) run(ctx context.Context, r *IdleResult) error {
	before, err := c.readMemory(ctx)
	if err != nil {
		return err
	}
	var held, broken atomic.Int64
	counts := func() (int64, int64) { return held.Load(), broken.Load() }
	connections := newGroup(context.WithoutCancel(ctx))
	defer connections.stop()
	end := c.reportPhase(Progress{Phase: PhaseConnect, Total: int64(c.Connections)}, counts)
	err = startAll(ctx, connections, c.Connections, c.Timeout, func(i int) holder {
		return c.newHolder(newConn(connections.ctx, &c.Target, i), &held, &broken)
	})
	end()
	if err != nil {
		return fmt.Errorf("connect: %d of %d connections are open: %w", held.Load(), c.Connections, err)
	}
	started := time.Now()
	end = c.reportPhase(Progress{Phase: PhaseHold, Of: c.Hold}, counts)
	backoff.Sleep(ctx, c.Hold)
	end()
	r.Seconds = time.Since(started).Seconds()
	r.Held = held.Load()
	r.Broken = broken.Load()
	after, err := c.readMemory(ctx)
	if err != nil {
		return err
	}
	grown := 0.0
	for i, e := range r.Endpoints {
		r.Nodes = append(r.Nodes, NodeMemory{Endpoint: e, Before: before[i], After: after[i]})
		grown += after[i] - before[i]
	}
	r.BytesPerConnection = grown / float64(r.Connections)
	return nil
}

// Failed returns an error if connections broke.
func (r *IdleResult) Failed() error {
	return check(r.Broken == 0, "%d connections broke during the run, %d of %d were open at the end", r.Broken, r.Held, r.Connections)
}

// idleBuffer is the size of an idle connection's read buffer in bytes.
const idleBuffer = 512

// sessionSilence is how long a session may be silent. In that time a node sends three
// pings.
const sessionSilence = 45 * time.Second

// newHolder returns the holder of an idle connection. A watch follows a service that has
// no leases.
func (c *IdleConfig) newHolder(idle *conn, held, broken *atomic.Int64) holder {
	idle.buffer = idleBuffer
	return func(ready func(), failed func(error)) {
		idle.keepOpen(func() error {
			var open int64 // 1 once this attempt has succeeded
			defer func() { held.Add(-open) }()
			opened := func() {
				idle.delay, open = 0, 1
				held.Add(1)
				ready()
			}
			if c.Kind == IdleWatch {
				return idle.readStream(serviceOf(c.Prefix), "", opened, func(sse.Event) error { return nil })
			}
			return idle.holdSession(opened)
		}, func(err error) {
			failed(err)
			broken.Add(1)
		})
	}
}

// holdSession responds to the pings of a session and ignores all other frames.
func (c *conn) holdSession(opened func()) error {
	socket, err := c.openSession(wire.SessionJSON, idleBuffer)
	if err != nil {
		return err
	}
	opened()
	socket.refill = func() (time.Duration, error) {
		c.allowSilence(sessionSilence)
		return 0, nil
	}
	for err == nil {
		_, _, err = socket.readMessage()
	}
	return err
}

// readMemory reads the resident memory of each node, in bytes.
func (c *IdleConfig) readMemory(ctx context.Context) (out []float64, err error) {
	for i, s := range c.readMetrics(ctx) {
		resident, ok := s.values[metricResident]
		if !ok {
			return nil, cmp.Or(s.err, fmt.Errorf("%s: %w %s", c.Endpoints[i], errNoMetric, metricResident))
		}
		out = append(out, resident)
	}
	return out, nil
}
