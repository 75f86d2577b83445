package interop

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// outage is what a cut network does with traffic.
type outage int

const (
	dropped outage = iota // it delivers nothing and closes nothing
	refused               // it closes connections and refuses new ones
)

// network connects agents with servers.
type network interface {
	cut(outage)
	restore()
}

// cable forwards TCP connections unless it is cut.
type cable struct {
	t            testing.TB
	addr, target string
	copies       sync.WaitGroup
	unplug       context.CancelFunc // closes the listener and its connections; nil while they are closed

	mu       sync.Mutex
	intact   chan struct{} // closed unless the cable is cut
	lastUsed time.Time
}

func startCable(t testing.TB, target string) *cable {
	c := &cable{t: t, addr: clustertest.Addr(t), target: target, intact: make(chan struct{})}
	t.Cleanup(c.copies.Wait)
	c.restore()
	return c
}

func (c *cable) listen() {
	listener, err := net.Listen("tcp", c.addr)
	check(c.t, err)
	ctx, cancel := context.WithCancel(c.t.Context())
	c.unplug = cancel
	context.AfterFunc(ctx, func() { listener.Close() })
	c.copies.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", c.target)
			if err != nil {
				near.Close()
				continue
			}
			c.copies.Go(func() { c.forward(ctx, near, far) })
			c.copies.Go(func() { c.forward(ctx, far, near) })
		}
	})
}

func (c *cable) forward(ctx context.Context, from, to net.Conn) {
	defer to.Close()
	defer context.AfterFunc(ctx, func() { from.Close() })()
	buffer := make([]byte, 32<<10)
	for {
		n, readErr := from.Read(buffer)
		c.mu.Lock()
		intact := c.intact
		if n > 0 {
			c.lastUsed = time.Now()
		}
		c.mu.Unlock()
		select {
		case <-intact:
		case <-ctx.Done():
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
	}
}

func (c *cable) cut(how outage) {
	if how == refused {
		c.unplug()
		c.unplug = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intact = make(chan struct{})
}

func (c *cable) restore() {
	if c.unplug == nil {
		c.listen()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.intact)
}

// cables is a network with one cable to each node of a cluster.
type cables []*cable

// connectByCables makes agents that have not started reach the cluster through new cables.
func (c *cluster) connectByCables(agents ...*localcluster.Agent) (all cables) {
	for i, n := range c.nodes {
		all = append(all, startCable(c.t, n.HTTP))
		for _, agent := range agents {
			agent.Endpoints[i] = "http://" + all[i].addr
		}
	}
	return all
}

func (all cables) cut(how outage) {
	for _, c := range all {
		c.cut(how)
	}
}

func (all cables) restore() {
	for _, c := range all {
		c.restore()
	}
}

// inUse returns the index of the cable that carried data last.
func (all cables) inUse() (index int) {
	var latest time.Time
	for i, c := range all {
		c.mu.Lock()
		if c.lastUsed.After(latest) {
			index, latest = i, c.lastUsed
		}
		c.mu.Unlock()
	}
	return index
}
