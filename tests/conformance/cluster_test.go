//go:build deploy && linux

package conformance_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const nodes = 3

// clusterPause is longer than a TTL, and than the default timeout of every client.
const clusterPause = 15 * time.Second

// nodeFault is what happens to one node of a cluster, or to all.
type nodeFault int

const (
	noFault nodeFault = iota
	freezeFollower
	killLeader
	pauseAllNodes
)

// cluster is shared by all trials with the same nodeFault.
type cluster struct {
	*clustertest.Cluster
	victim  int               // the index of the node that fails
	admin   *clientsdk.Client // uses no proxy, and no node that fails
	unready sync.WaitGroup    // the trials that are not ready for the fault
	strike  func() error      // injects the fault once, when all trials are ready
	struck  atomic.Bool

	secured *clustertest.Cluster // a separate node with TLS and tokens; only for noFault
}

func startClusters(t *testing.T) map[nodeFault]*cluster {
	t.Helper()
	clusters := map[nodeFault]*cluster{noFault: {}, freezeFollower: {}, killLeader: {}, pauseAllNodes: {}}
	clusters[noFault].secured = clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 1}).Secure().Start()
	var err error
	for fault, c := range clusters {
		size := nodes
		if fault == noFault {
			size = 1 // idle nodes cost more CPU time than the drivers do
		}
		c.Cluster = clustertest.New(t, localcluster.Config{Binary: rollcall, Size: size, Insecure: true}).Start() // behind proxies
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for fault, c := range clusters {
		must(t, c.WaitReady(ctx))
		c.victim, err = c.Leader(ctx)
		must(t, err)
		if fault == freezeFollower {
			c.victim = (c.victim + 1) % nodes
		}
		endpoints := c.Endpoints()
		if fault != noFault {
			endpoints = slices.Delete(endpoints, c.victim, c.victim+1)
		}
		c.admin, err = clientsdk.New(clientsdk.Config{Endpoints: endpoints})
		must(t, err)
		c.strike = sync.OnceValue(func() error { return c.inject(t.Context(), fault) })
		t.Cleanup(func() { c.admin.Close() })
	}
	return clusters
}

// enrol delays the fault until ready is called.
func (c *cluster) enrol() (ready func()) {
	c.unready.Add(1)
	return sync.OnceFunc(c.unready.Done)
}

// inject returns when the victim has failed and another node leads, or when all nodes are paused.
func (c *cluster) inject(ctx context.Context, fault nodeFault) error {
	c.unready.Wait()
	if fault == pauseAllNodes {
		return c.pause()
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	victim, leader := c.Nodes[c.victim], c.victim
	if fault == freezeFollower {
		leader = (c.victim + nodes - 1) % nodes
	}
	// A busy machine may have caused an election since the start.
	if err := localcluster.Poll(ctx, nil, func(ctx context.Context) error {
		if i, err := c.Leader(ctx); err != nil || i == leader {
			return err
		}
		return errors.Join(errors.New("the wrong node leads"), admin.New(c.admin).TransferTo(ctx, c.Nodes[leader].ID))
	}); err != nil {
		return err
	}
	c.struck.Store(true)
	if fault == freezeFollower {
		return victim.Suspend()
	}
	victim.Kill()
	return localcluster.Poll(ctx, nil, func(ctx context.Context) error {
		view, err := admin.New(c.admin).Cluster(ctx)
		if err == nil && (view.Leader == "" || view.Leader == victim.ID) {
			return errors.New("no other node leads")
		}
		return err
	})
}

// pause stops all nodes. They continue by themselves after clusterPause.
func (c *cluster) pause() error {
	for _, n := range c.Nodes {
		if err := n.Suspend(); err != nil {
			return err
		}
		time.AfterFunc(clusterPause, func() { n.Signal(syscall.SIGCONT) })
	}
	return nil
}
