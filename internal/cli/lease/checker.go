package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/agent/probe"
)

var errCheckPending = errors.New("it has no response yet")

// checker lets a probe outlast the call of Registration.Health that began it, which the SDK ends after
// a sixth of the TTL. It runs one probe at a time.
type checker struct {
	probe   clientsdk.Probe
	timeout time.Duration
	strict  bool        // it guards a lock, so each renewal needs a pass that no renewal has used
	observe func(error) // gets each result at once

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.Mutex // held while a probe runs
	results chan error

	// Only health uses these fields. The SDK never calls it concurrently.
	pending bool
	last    error
}

// newChecker returns a checker whose probes have the agent's timeout, or limit if that is shorter.
func newChecker(p clientsdk.Probe, limit time.Duration) *checker {
	c := &checker{probe: p, timeout: min(probe.DefaultTimeout, limit), observe: func(error) {}, results: make(chan error, 1), last: errCheckPending}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// health is a Registration.Health. If the probe outlasts the call, health returns the previous result.
// It reuses a pass for at most one renewal, so a probe that hangs stops the renewals.
func (c *checker) health(ctx context.Context) error {
	lastCounts := !c.strict && !c.pending
	if len(c.results) > 0 {
		c.last, c.pending, lastCounts = <-c.results, false, true
	}
	isSlow := c.pending
	if !isSlow {
		c.begin()
	}
	deadline, _ := ctx.Deadline()
	select {
	case c.last = <-c.results:
		if c.pending = false; isSlow && c.last == nil { // so that the next call need not wait
			c.begin()
		}
	case <-time.After(time.Until(deadline) * 3 / 4):
		if !lastCounts {
			return clientsdk.ErrHealthTimeout
		}
	}
	if c.ctx.Err() != nil && !c.strict { // the lease is about to leave, and must be neither registered nor reported as unhealthy
		<-ctx.Done()
		return ctx.Err()
	}
	return c.last
}

func (c *checker) begin() {
	c.pending = true
	go func() { c.results <- c.run() }()
}

// run probes once.
func (c *checker) run() error {
	c.running.Lock()
	defer c.running.Unlock()
	ctx, cancel := context.WithTimeout(c.ctx, c.timeout)
	defer cancel()
	err := c.probe(ctx)
	if c.ctx.Err() != nil {
		return nil // the command has ended, so its checks no longer count
	}
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: no response within %v", clientsdk.ErrHealthTimeout, c.timeout.Round(time.Millisecond))
	}
	c.observe(err)
	return err
}

// stop ends the probe that is running, and waits for it.
func (c *checker) stop() {
	c.cancel()
	c.running.Lock()
	defer c.running.Unlock()
}
