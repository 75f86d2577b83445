//go:build deploy && linux

package alerts_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

const stopTimeout = 30 * time.Second

// TestPrometheusWatchesRealClusters gives each scenario a cluster of its own. They share
// one Prometheus, so each also shows that its neighbours' failures fire nothing for it.
func TestPrometheusWatchesRealClusters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	scenarios := []struct {
		name string
		run  func(*testing.T, *monitor, *cluster)
		*cluster
	}{
		{"a rolling restart fires nothing", restartEachNode, startCluster(t, "rolling")},
		{"a stopped voter fires and resolves", stopVoter, startCluster(t, "voter")},
		{"a lost majority fires and resolves", loseMajority, startCluster(t, "majority")},
		{"a secured cluster has all that is queried", serveClients, startSecuredCluster(t, "shop/presence", dir)},
	}
	agents := startAgent(t)
	clusters := []*cluster{agents}
	for _, s := range scenarios {
		clusters = append(clusters, s.cluster)
	}
	m := startMonitor(t, dir, clusters...)

	// They wait nearly all the time, so they run at once whatever -parallel says.
	var running sync.WaitGroup
	for _, s := range scenarios {
		running.Go(func() {
			t.Run(s.name, func(t *testing.T) {
				m.awaitData(t, fmt.Sprintf(`sum(job_voter:rollcall_voter_healthy:min{job=%q}) == 3`, s.job))
				s.run(t, m, s.cluster)
			})
		})
	}
	running.Go(func() {
		t.Run("an agent shows its checks and fires nothing", func(t *testing.T) { checkAgent(t, m, agents) })
	})
	running.Wait()

	var rules struct {
		Data struct {
			Groups []struct {
				Rules []struct{ Name, Health, LastError string }
			}
		}
	}
	check(t, getJSON(t.Context(), "http://"+m.prometheus+"/api/v1/rules", &rules))
	for _, group := range rules.Data.Groups {
		for _, r := range group.Rules {
			if r.Health != "ok" {
				t.Errorf("%s is %s: %s", r.Name, r.Health, r.LastError)
			}
		}
	}
}

// restartEachNode leaves no pause between two nodes. The whole takes longer than a stopped
// voter needs to fire its alert.
func restartEachNode(t *testing.T, m *monitor, c *cluster) {
	leader := c.leader(t)
	for i := range c.Nodes {
		n := c.Nodes[(leader+1+i)%len(c.Nodes)] // the leader last
		n.Stop(stopTimeout)
		time.Sleep(scaled(2 * time.Minute))
		check(t, n.Start())
		eventually(t, c.WaitReady)
	}
	m.awaitData(t, fmt.Sprintf(`count(min_over_time(up{job=%q}[1h]) == 0) == 3`, c.job))
	m.awaitData(t, fmt.Sprintf(`job:rollcall_voters_unhealthy:max{job=%q} == 0`, c.job))
	m.checkQuiet(t, c)
}

// stopVoter stops the leader, so that another node has to report it. The leader changes
// again while the alert is pending, which must not restart its delay.
func stopVoter(t *testing.T, m *monitor, c *cluster) {
	n := c.Nodes[c.leader(t)]
	n.Stop(stopTimeout)
	since := fmt.Sprintf(`ALERTS_FOR_STATE{alertname="RollcallVoterDown", job=%q, voter=%q}`, c.job, n.Name)
	m.awaitData(t, since)
	c.run(t, "cluster", "transfer")
	m.await(t, c, "firing RollcallVoterDown "+n.Name)
	m.awaitData(t, fmt.Sprintf(`count(min_over_time(rollcall_voter_healthy{job=%q, voter=%q}[1h]) == 0) >= 2`, c.job, n.Name))
	m.awaitData(t, "changes("+since+"[1h]) == 0")
	check(t, n.Start())
	m.await(t, c, "resolved RollcallVoterDown "+n.Name)
	m.checkQuiet(t, c)
}

// loseMajority first leaves the leader alone, and later no node at all.
func loseMajority(t *testing.T, m *monitor, c *cluster) {
	for _, lost := range []int{2, 3} {
		leader := c.leader(t)
		for i := range lost {
			c.Nodes[(leader+1+i)%len(c.Nodes)].Kill()
		}
		m.await(t, c, "firing RollcallNoLeader")
		for i := range lost {
			check(t, c.Nodes[(leader+1+i)%len(c.Nodes)].Start())
		}
		m.await(t, c, "resolved RollcallNoLeader")
	}
	m.checkQuiet(t, c)
}

// serveClients lets a job fail, a service die and other clients work, and checks every query against that.
func serveClients(t *testing.T, m *monitor, c *cluster) {
	m.awaitData(t, fmt.Sprintf(`job:rollcall_dead_letters:max{job=%q} == 0`, c.job))
	c.run(t, "ping", "backup", "--failed")
	m.await(t, c, "firing RollcallJobOrMachineDown")
	c.run(t, "ping", "backup")
	m.await(t, c, "resolved RollcallJobOrMachineDown")

	c.run(t, "register", "web-1", "--service", "web", "--ttl", "1h")
	m.awaitData(t, fmt.Sprintf(`rollcall_service_alive{job=%q} == 1`, c.job))
	c.run(t, "register", "web-1", "--service", "web", "--ttl", "1s")
	const message = "018f4e2c-7b1a-7c3e-9d2f-0a1b2c3d4e5f"
	c.run(t, "send", "web-1", "hello", "--message-id", message)
	c.run(t, "mailbox", "nack", "web-1", message)
	c.run(t, "lock", "scheduler", "--", "true")

	c.run(t, "register", "batch-2", "--service", "batch", "--ttl", "1h")
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	clients.Go(func() { keepBusy(ctx, c) })
	defer clients.Wait()
	defer stop()

	m.await(t, c, "firing RollcallServiceDown web")
	checkDashboard(t, m, c)
	stop()
	checkMetricsExist(t, m)
	m.await(t, c, "firing RollcallNewDeadLetters")
	c.run(t, "incidents", "dismiss", "--all", "--service", "web", "--yes")
	m.await(t, c, "resolved RollcallServiceDown web")
}

// keepBusy causes registrations, heartbeats, expiries and refusals, so that no rate is zero.
func keepBusy(ctx context.Context, c *cluster) {
	for ctx.Err() == nil {
		// If these fail, so does the query that needs them.
		_ = c.command("register", "batch-1", "--service", "batch", "--ttl", "1s").Run()
		_ = c.command("heartbeat", "batch-2").Run()
		_ = c.command("register", "batch-3", "--ttl", "48h").Run() // over max-ttl
		time.Sleep(2 * time.Second)
	}
}
