//go:build deploy && linux

package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// clusterFault is a fault of TestRunningHoldersSurvive. One that hits a single node lasts until the test ends.
type clusterFault struct {
	name        string
	inShortForm bool
	victimLeads bool
	cutsRaft    bool // the other nodes reach the victim through a relay
	failsProbes bool // for so long that a balancer removes the victim
	inject      injector
}

type injector func(*testing.T, *faultyCluster) error

var clusterFaults = []clusterFault{
	{name: "leader-killed", victimLeads: true, failsProbes: true, inject: killVictim},
	{name: "leader-frozen", victimLeads: true, failsProbes: true, inject: freezeVictim},
	{name: "leader-disk-hangs", victimLeads: true, failsProbes: true, inject: delayVictimsSyncs(time.Minute)},
	{name: "follower-frozen", inShortForm: true, failsProbes: true, inject: freezeVictim},
	{name: "follower-cut-off", inShortForm: true, cutsRaft: true, failsProbes: true, inject: killRelay},
	{name: "follower-slow-disk", failsProbes: true, inject: delayVictimsSyncs(4 * time.Second)},
	{name: "rolling-restart", victimLeads: true, inject: restartInTurn},
	{name: "all-down", inShortForm: true, failsProbes: true, inject: killFor(8*time.Second, nodes)},
	{name: "quorum-lost", failsProbes: true, inject: killFor(15*time.Second, nodes-1)},
	{name: "slow-commits", inject: delayAllSyncs(time.Second)},
}

func killVictim(_ *testing.T, c *faultyCluster) error {
	c.victim.Kill()
	return nil
}

func freezeVictim(_ *testing.T, c *faultyCluster) error { return c.victim.Suspend() }

func killRelay(_ *testing.T, c *faultyCluster) error {
	c.relay.Kill()
	return nil
}

func delayVictimsSyncs(delay time.Duration) injector {
	return func(t *testing.T, c *faultyCluster) error {
		return clustertest.NewProcess(t, "strace").Start(delaySyncs(delay, c.victim))
	}
}

// delayAllSyncs ends after two TTLs, because the test could not list the leases meanwhile.
func delayAllSyncs(delay time.Duration) injector {
	return func(t *testing.T, c *faultyCluster) error {
		strace := clustertest.NewProcess(t, "strace")
		if err := strace.Start(delaySyncs(delay, c.Nodes...)); err != nil {
			return err
		}
		defer strace.Kill()

		time.Sleep(2 * ttl)
		return strace.ExitError()
	}
}

func delaySyncs(delay time.Duration, nodes ...*localcluster.Node) *exec.Cmd {
	const syncs = "fsync,fdatasync"
	args := []string{"-f", "-o", os.DevNull, "-e", "trace=" + syncs, "-e", fmt.Sprint("inject=", syncs, ":delay_enter=", delay.Microseconds())}
	for _, n := range nodes {
		args = append(args, "-p", strconv.Itoa(n.PID()))
	}
	return exec.Command("strace", args...)
}

// restartInTurn stops each node as soon as the one before it is ready again. The victim is the last.
func restartInTurn(t *testing.T, c *faultyCluster) error {
	for i, n := range c.Nodes {
		if code := n.Stop(timeout); code != 0 {
			return fmt.Errorf("%s exited with %d, want 0", n.ID, code)
		}
		if err := n.Start(); err != nil {
			return err
		}
		if err := c.awaitReady(t.Context(), i); err != nil {
			return err
		}
	}
	return nil
}

func killFor(outage time.Duration, count int) injector {
	return func(_ *testing.T, c *faultyCluster) (err error) {
		for _, n := range c.Nodes[:count] {
			n.Kill()
		}
		time.Sleep(outage)
		for _, n := range c.Nodes[:count] {
			err = errors.Join(err, n.Start())
		}
		return err
	}
}

// faultyCluster is three nodes, of which the last one is the victim.
type faultyCluster struct {
	*clustertest.Cluster
	victim  *localcluster.Node
	relay   *localcluster.Process // see clusterFault.cutsRaft
	admin   *clientsdk.Client     // does not use the victim
	each    []*clientsdk.Client   // one for each node
	commits list[time.Time]       // when a write of the test was acknowledged
}

// newFaultyCluster starts nothing.
func newFaultyCluster(t *testing.T, secured bool) *faultyCluster {
	t.Helper()
	c := &faultyCluster{Cluster: clustertest.New(t, localcluster.Config{Binary: rollcall, Size: nodes})}
	if secured {
		c.Secure()
	}
	c.victim = c.Nodes[nodes-1]

	c.admin = c.newClient(t, c.Addrs()[:nodes-1]...)
	for _, addr := range c.Addrs() {
		c.each = append(c.each, c.newClient(t, addr))
	}
	return c
}

func (c *faultyCluster) newClient(t *testing.T, endpoints ...string) *clientsdk.Client {
	t.Helper()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: endpoints, Token: c.AdminToken, Retry: clientsdk.Retry{Tries: 1}})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// start returns when all nodes are ready.
func (c *faultyCluster) start(t *testing.T, fault clusterFault) {
	t.Helper()
	testenv.NeedPrograms(t, "strace")
	if fault.cutsRaft {
		advertised := c.victim.Raft
		c.victim.Raft = strings.Replace(advertised, "127.0.0.1", "127.0.0.2", 1)
		c.victim.Args = append(c.victim.Args, "--advertise", "127.0.0.1")
		c.relay = startHAProxy(t, advertised, "server raft "+c.victim.Raft)
	}

	c.Start()
	for i := range c.Nodes {
		must(t, c.awaitReady(t.Context(), i))
	}

	var writers sync.WaitGroup
	for _, client := range c.each {
		writers.Go(func() { c.recordCommits(t.Context(), client) })
	}
	t.Cleanup(writers.Wait)
}

func (c *faultyCluster) awaitReady(ctx context.Context, node int) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return localcluster.Poll(ctx, nil, func(ctx context.Context) error {
		_, _, err := c.each[node].Do(ctx, http.MethodGet, wire.PathReady, nil, nil, nil)
		return err
	})
}

// recordCommits writes to one node until ctx ends. It abandons a slow write, which may wait for a former leader.
func (c *faultyCluster) recordCommits(ctx context.Context, client *clientsdk.Client) {
	for backoff.Sleep(ctx, interval/2) {
		write, cancel := context.WithTimeout(ctx, interval)
		if _, err := client.Send(write, "commits", clientsdk.Message{Body: 1, TTL: time.Second}); err == nil {
			c.commits.add(time.Now())
		}
		cancel()
	}
}

func (c *faultyCluster) hasCommitted(from, to time.Time) bool {
	return slices.ContainsFunc(c.commits.all(), func(at time.Time) bool { return at.After(from) && at.Before(to) })
}

func (c *faultyCluster) chooseLeader(t *testing.T, fault clusterFault) {
	t.Helper()
	leader := c.Nodes[0]
	if fault.victimLeads {
		leader = c.victim
	}
	clustertest.Await(t, timeout, func(ctx context.Context) error { return admin.New(c.admin).TransferTo(ctx, leader.ID) })
}

// listLeases returns the live leases by epoch.
func (c *faultyCluster) listLeases(ctx context.Context) (map[uint64]wire.Lease, error) {
	leases := make(map[uint64]wire.Lease)
	for l, err := range c.admin.AliveAll(ctx, clientsdk.Query{}, clientsdk.Linearizable) {
		if err != nil {
			return nil, err
		}
		leases[l.Epoch] = l
	}
	return leases, nil
}

func (c *faultyCluster) awaitLeases(t *testing.T, count int) (leases map[uint64]wire.Lease) {
	t.Helper()
	clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
		leases, err = c.listLeases(ctx)
		if err == nil && len(leases) != count {
			return fmt.Errorf("%d leases are alive, want %d", len(leases), count)
		}
		return err
	})
	return leases
}

// awaitSurvivors waits until each of these leases has ended or was renewed again. It returns the live leases.
func (c *faultyCluster) awaitSurvivors(t *testing.T, leases map[uint64]wire.Lease) (alive map[uint64]wire.Lease) {
	t.Helper()
	began := time.Now()
	clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
		if alive, err = c.listLeases(ctx); err != nil {
			return err
		}
		for epoch := range leases {
			if l, ok := alive[epoch]; ok && !l.RenewedAt.Time().After(began) {
				return errors.New(l.ID + " is not renewed")
			}
		}
		return nil
	})
	return alive
}
