package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// The states of a client.
const (
	stateRunning  = "running"
	stateFrozen   = "frozen"
	stateDraining = "draining"
	stateFailing  = "failing"
	stateKilled   = "killed"
)

// fleet is the example clients.
type fleet []*client

// program describes an example client.
type program struct {
	id, service string
	kind, name  string // as in GET /v1/things, but a contender for a lock has the name of its host

	ticket func(context.Context) (string, error) // only a person has one
	start  func(*clientRun)                      // must not block; its goroutines belong to the run's tasks
}

// client is one example program, over all its runs.
type client struct {
	program
	nodes  *cluster
	number int
	run    atomic.Pointer[clientRun] // nil while killed

	mu     sync.Mutex // serialises actions; guards closed
	closed bool
}

// clientRun is a client from one start to its kill.
type clientRun struct {
	*process
	lease *clientsdk.Lease // nil unless the program keeps one lease for the whole run
	ready atomic.Bool      // the cluster knows all that the program registers at its start
	holds atomic.Bool      // the program holds the lock

	draining, failing atomic.Bool
	changed           chan struct{} // wakes the program when draining or failing has changed
}

func newFleet(nodes *cluster, programs []program) fleet {
	var f fleet
	for i, p := range programs {
		f = append(f, &client{program: p, nodes: nodes, number: i})
	}
	return f
}

// find returns the client with this id or name, or nil.
func (f fleet) find(id string) *client {
	for _, c := range f {
		if c.id == id || c.name == id {
			return c
		}
	}
	return nil
}

// start starts all clients and waits until they are ready.
func (f fleet) start(ctx context.Context) error {
	for _, c := range f {
		if err := c.revive(); err != nil {
			return err
		}
	}

	return retry(ctx, func() error {
		for _, c := range f {
			if !c.run.Load().ready.Load() {
				return fmt.Errorf("%s has no lease", c.id)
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
	case run == nil || run.lease != nil && run.lease.Err() != nil:
		return stateKilled
	case run.thawed.Load() != nil:
		return stateFrozen
	case run.draining.Load():
		return stateDraining
	case run.failing.Load():
		return stateFailing
	default:
		return stateRunning
	}
}

// actions returns what the user can do to the client.
func (c *client) actions() []string {
	switch c.kind {
	case thing.Instance, thing.Machine:
		return []string{"freeze", "kill", "drain", "revive"}
	case thing.Job:
		return []string{"freeze", "kill", "fail", "revive"}
	default:
		return []string{"freeze", "kill", "revive"}
	}
}

// control carries out an action of the user. Repeating an action changes nothing.
func (c *client) control(action string) error {
	if !slices.Contains(c.actions(), action) {
		return wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("%s has no such action: use one of %s", c.name, strings.Join(c.actions(), ", ")))
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errEnded
	}

	switch action {
	case "freeze":
		return c.freeze()
	case "kill":
		c.kill()
		return nil
	case "drain", "fail":
		return c.impair(action)
	default:
		return c.revive()
	}
}

func (c *client) refuseIn(state string) error {
	return wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf("%s is %s: revive it first", c.name, state))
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

// impair makes a running client drain or fail.
func (c *client) impair(action string) error {
	if state := c.state(); state == stateKilled || state == stateFrozen {
		return c.refuseIn(state)
	}

	run := c.run.Load()
	run.set(&run.draining, action == "drain")
	run.set(&run.failing, action == "fail")
	return nil
}

// set changes r.draining or r.failing, and tells the program.
func (r *clientRun) set(condition *atomic.Bool, value bool) {
	if condition.Swap(value) != value {
		notify.Wake(r.changed)
	}
}

// revive makes a client run. A frozen one goes on with the lease that it remembers, a
// killed one registers anew, and a draining or failing one works again.
func (c *client) revive() error {
	if c.state() == stateKilled {
		return c.restart()
	}
	run := c.run.Load()
	run.thaw()
	run.set(&run.draining, false)
	run.set(&run.failing, false)
	return nil
}

func (c *client) restart() error {
	c.kill()
	p, err := newProcess(c.nodes, c.number, c.ticket)
	if err != nil {
		return err
	}

	run := &clientRun{process: p, changed: make(chan struct{}, 1)}
	c.start(run)
	c.run.Store(run)
	return nil
}
