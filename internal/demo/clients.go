package demo

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	workerCount = 12
	updatePause = 250 * time.Millisecond // after a failed update of a lease

	machineName = "db1"

	flappingID   = "worker-12"
	flappingUp   = 12 * time.Second
	flappingDown = 12 * time.Second // longer than a worker's TTL
)

// The states of a client.
const (
	stateRunning  = "running"
	stateFrozen   = "frozen"
	stateDraining = "draining"
	stateKilled   = "killed"
)

// fleet is the example clients.
type fleet []*client

// client is one example program, over all its runs.
type client struct {
	nodes        *cluster
	number       int
	registration clientsdk.Registration
	children     []clientsdk.ChildRegistration
	run          atomic.Pointer[clientRun] // nil while killed

	mu     sync.Mutex // serialises actions; guards the rest
	manual bool       // a control was used on this client, so comeAndGo leaves it alone
	closed bool
}

// clientRun is a client from one start to its kill.
type clientRun struct {
	*process
	lease    *clientsdk.Lease
	draining atomic.Bool
	changed  chan struct{} // wakes publishDraining
}

func newFleet(nodes *cluster) fleet {
	var f fleet
	for _, service := range []struct {
		name, version string
		count, port   int
		ttl           time.Duration
	}{
		{"web", "1.8.2", 9, 8080, 5 * time.Second},
		{"worker", "3.1.0", workerCount, 9100, 6 * time.Second},
		{"sensor", "2.4.0", 8, 5683, 8 * time.Second},
	} {
		for i := range service.count {
			f = append(f, &client{nodes: nodes, number: len(f), registration: clientsdk.Registration{
				ID: fmt.Sprintf("%s-%d", service.name, i+1), Service: service.name, TTL: service.ttl,
				// This network is reserved for examples. Nothing listens there.
				Address: fmt.Sprintf("192.0.2.%d", len(f)+1), Port: service.port,
				Tags: []string{fmt.Sprintf("zone-%c", 'a'+i%3)},
				Meta: map[string]string{"version": service.version},
			}})
		}
	}
	address := fmt.Sprintf("192.0.2.%d", len(f)+1)
	return append(f, &client{
		nodes: nodes, number: len(f),
		registration: clientsdk.Registration{ID: catalog.MachineID(machineName), Service: catalog.AgentService, Address: address, TTL: 5 * time.Second},
		children: []clientsdk.ChildRegistration{
			{ID: "postgres-1", Service: "postgres", Address: address, Port: 5432},
			{ID: "redis-1", Service: "redis", Address: address, Port: 6379},
		},
	})
}

// find returns the client with this id, or nil.
func (f fleet) find(id string) *client {
	for _, c := range f {
		if c.registration.ID == id {
			return c
		}
	}
	return nil
}

// start starts all clients and waits until they hold their leases.
func (f fleet) start(ctx context.Context) error {
	for _, c := range f {
		if err := c.revive(); err != nil {
			return err
		}
	}
	return retry(ctx, func() error {
		for _, c := range f {
			if !c.run.Load().lease.Valid() {
				return fmt.Errorf("%s has no lease", c.registration.ID)
			}
		}
		return nil
	})
}

// close kills all clients for good.
func (f fleet) close() {
	var kills sync.WaitGroup
	for _, c := range f {
		kills.Go(func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.closed = true
			c.kill()
		})
	}
	kills.Wait()
}

// state never waits for an action. A client whose lease has ended for good, because it
// was evicted or replaced, counts as killed.
func (c *client) state() string {
	switch run := c.run.Load(); {
	case run == nil || run.lease.Err() != nil:
		return stateKilled
	case run.thawed.Load() != nil:
		return stateFrozen
	case run.draining.Load():
		return stateDraining
	default:
		return stateRunning
	}
}

// control carries out an action of the user. Repeating an action changes nothing.
func (c *client) control(action string) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errEnded
	}
	switch action {
	case "freeze":
		err = c.freeze()
	case "kill":
		c.kill()
	case "drain":
		err = c.drain()
	case "revive":
		err = c.revive()
	default:
		err = wire.NewProblem(wire.CodeNotFound, "a client has no such action: use freeze, kill, drain or revive")
	}
	c.manual = c.manual || err == nil
	return err
}

func (c *client) refuseIn(state string) error {
	return wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf("%s is %s: revive it first", c.registration.ID, state))
}

func (c *client) freeze() error {
	if c.state() == stateKilled {
		return c.refuseIn(stateKilled)
	}
	c.run.Load().freeze()
	return nil
}

func (c *client) kill() {
	if run := c.run.Swap(nil); run != nil {
		run.kill()
	}
}

func (c *client) drain() error {
	if state := c.state(); state == stateKilled || state == stateFrozen {
		return c.refuseIn(state)
	}
	c.run.Load().setDraining(true)
	return nil
}

func (r *clientRun) setDraining(draining bool) {
	if r.draining.Swap(draining) == draining {
		return
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// publishDraining keeps the state of the lease in step with r.draining. It tries until
// the cluster confirms: an update that fails for lack of a quorum may still take effect.
func (r *clientRun) publishDraining() {
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.changed:
		}
		for r.lease.Err() == nil {
			state := "alive"
			if r.draining.Load() {
				state = "draining"
			}
			if _, err := r.lease.Update(r.ctx, wire.Patch{State: &state}); err == nil || !backoff.Sleep(r.ctx, updatePause) {
				break
			}
		}
	}
}

// revive makes a client run. A frozen one goes on with the lease that it remembers, a
// killed one registers anew, and a draining one takes work again.
func (c *client) revive() error {
	if c.state() == stateKilled {
		return c.restart()
	}
	run := c.run.Load()
	run.thaw()
	run.setDraining(false)
	return nil
}

func (c *client) restart() error {
	c.kill()
	p, err := newProcess(c.nodes, c.number)
	if err != nil {
		return err
	}
	run := &clientRun{process: p, lease: p.sdk.Start(p.ctx, c.registration), changed: make(chan struct{}, 1)}
	p.tasks.Go(run.publishDraining)
	if c.registration.Service == "worker" {
		p.handleJobs(run.lease)
	}
	if len(c.children) > 0 {
		// It keeps trying until the process or the lease ends.
		p.tasks.Go(func() { _, _ = run.lease.AddChildren(p.ctx, c.children) })
	}
	c.run.Store(run)
	return nil
}

// comeAndGo freezes and thaws the client in turn, until ctx ends or a control is used on it.
func (c *client) comeAndGo(ctx context.Context) {
	after := func(d time.Duration, step func(*process)) bool {
		if !backoff.Sleep(ctx, d) {
			return false
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		run := c.run.Load()
		if c.manual || run == nil {
			return false
		}
		step(run.process)
		return true
	}
	for after(flappingUp, (*process).freeze) {
		if !after(flappingDown, (*process).thaw) {
			return
		}
	}
}
