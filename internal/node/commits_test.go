package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
)

// expiryMetric returns the gauge or counter rollcall_expiry_NAME.
func (c *cluster) expiryMetric(r *runningNode, name string) float64 {
	c.t.Helper()
	families, err := r.cfg.Registry.Gather()
	for _, f := range families {
		if m := f.GetMetric()[0]; f.GetName() == "rollcall_expiry_"+name {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	c.t.Fatalf("no metric %s: %v", name, err)
	return 0
}

func (c *cluster) delayWrites(d time.Duration) {
	for _, r := range c.nodes {
		r.writeDelay.Store(int64(d))
	}
}

// keepAlive grants leases on all nodes and renews each every T/3, without retries; the SDK
// holds one more. finish stops the holders and checks that no lease has ended.
func (c *cluster) keepAlive(count int, ttl time.Duration) (finish func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var holders sync.WaitGroup
	epochs, names := make(map[string]uint64), c.nodeNames()
	for i := range count {
		r := c.nodes[names[i%len(names)]]
		g := c.grantLease(r, fmt.Sprintf("held-%v-%d", ttl, i), ttl)
		epochs[g.ID] = g.Epoch
		holders.Go(func() {
			sleep(ttl / 3 * time.Duration(i) / time.Duration(count))
			for seq := uint64(1); ctx.Err() == nil; seq++ {
				next := time.After(ttl / 3)
				_, _ = c.sendRequest(r, "POST", "/v1/leases/"+g.ID+"/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: seq})
				select {
				case <-next:
				case <-ctx.Done():
				}
			}
		})
	}
	sdk, err := clientsdk.New(clientsdk.Config{Transport: c.client.Transport, Endpoints: []string{"http://" + testHost(len(names)) + ":7700"}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	lease, err := sdk.Register(ctx, clientsdk.Registration{ID: fmt.Sprint("sdk-", ttl), TTL: ttl})
	if err != nil {
		c.t.Fatal(err)
	}
	epochs[lease.ID()] = lease.Epoch()
	return func() {
		for id, epoch := range epochs {
			if l := c.readLease(c.awaitLeader(), id); l.Certificate != nil || l.Epoch != epoch {
				c.t.Errorf("%s ended although it was renewed: %+v", id, l.Certificate)
			}
		}
		c.delayWrites(0)
		cancel()
		_ = sdk.Close()
		holders.Wait()
	}
}

// The bound is that of docs/reference/guarantees.md. Above 500 ms per write, renewals time out before
// they commit.
func TestSlowCommitsExpireOnlySilentLeases(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		nodes      int
		write, ttl time.Duration
	}{
		{3, 50 * ms, 10 * time.Second},
		{3, 150 * ms, 10 * time.Second},
		{3, 410 * ms, 10 * time.Second},
		{3, 800 * ms, 10 * time.Second},
		{3, 1500 * ms, 30 * time.Second},
		{1, 410 * ms, 10 * time.Second},
		{1, 1500 * ms, 30 * time.Second},
	} {
		if !testenv.Full() && tt.write != 410*ms && tt.write != 1500*ms {
			continue
		}
		t.Run(fmt.Sprintf("%d nodes, %v", tt.nodes, tt.write), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				for i := range tt.nodes {
					c.startNode(i+1, tt.nodes)
				}
				c.awaitReady()
				defer c.keepAlive(30, tt.ttl)()
				defer c.keepAlive(6, time.Second)() // shorter than a follower waits for a commit
				leader := c.awaitLeader()
				c.grantLease(leader, "silent", tt.ttl)
				since := time.Now()
				c.delayWrites(tt.write)
				sleep(tt.ttl)
				end := c.awaitEnd(leader, "silent", since, tt.ttl+15*tt.write+250*ms)
				c.t.Logf("expired %v after its TTL, with %d ms of stalls", time.Since(since)-tt.ttl, end.JudgeStallMS)
				if delay := c.expiryMetric(leader, "delay_seconds"); tt.write > 400*ms && delay < 0.4 {
					c.t.Errorf("the metric shows a delay of %v s", delay)
				}
				sleep(2 * tt.ttl)
			})
		})
	}
}

// The holders follow docs/guides/concepts.md: they repeat a heartbeat until it is acknowledged.
func TestHolderThatRetriesOneSeqOutlivesSlowCommits(t *testing.T) {
	for _, write := range testenv.Sample(3, []time.Duration{450, 600, 1000, 1500}) {
		write *= time.Millisecond
		t.Run(write.String(), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				var holders sync.WaitGroup
				slowUntil := time.Now().Add(30 * time.Second)
				for _, ttl := range []time.Duration{time.Second, 3 * time.Second, 10 * time.Second} {
					for _, name := range c.nodeNames() {
						r := c.nodes[name]
						g := c.grantLease(r, fmt.Sprint(name, "-", ttl), ttl)
						holders.Go(func() { c.renewWithRetries(r, g, ttl, slowUntil.Add(5*time.Second)) })
					}
				}
				c.delayWrites(write)
				sleep(time.Until(slowUntil))
				c.delayWrites(0)
				holders.Wait()
			})
		})
	}
}

// renewWithRetries renews a lease every T/3, and repeats a failed heartbeat after T/4.
func (c *cluster) renewWithRetries(r *runningNode, g wire.Grant, ttl time.Duration, until time.Time) {
	for seq := uint64(1); time.Now().Before(until); {
		next := time.Now().Add(ttl / 3)
		switch a, err := c.sendRequest(r, "POST", "/v1/leases/"+g.ID+"/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: seq}); {
		case err != nil || a.status == 503:
			sleep(ttl / 4)
		case a.status == 200:
			seq++
			sleep(time.Until(next))
		default:
			c.t.Errorf("%s, seq %d: %d %s", g.ID, seq, a.status, a.body)
			return
		}
	}
}

// Repeated decisions must not use up the 200 expiries that fit into an entry.
func TestSlowCommitsKeepUpWithSteadyExpiry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const leases, ttl, apart = 1500, 10 * time.Second, 10 * time.Millisecond
		r := c.startNode(1, 1)
		c.awaitReady()
		var grants sync.WaitGroup
		for i := range time.Duration(leases) {
			grants.Go(func() {
				grant := &registry.Grant{NS: "default", ID: fmt.Sprint(int(i)), TTL: uint32((ttl + i*apart).Milliseconds())}
				if _, err := r.Do(c.t.Context(), grant, api.CommitOptions{}); err != nil {
					c.t.Error(err)
				}
			})
		}
		grants.Wait()
		defer c.keepAlive(5, ttl)()
		c.delayWrites(time.Second)
		sleep(ttl + leases*apart + 10*time.Second)
		if got := r.countLeases(); got != 6 {
			c.t.Errorf("%d leases are alive, want the 6 that are renewed", got)
		}
	})
}

func TestMetricsShowSuspendedExpiryWhileItLasts(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		check := func(when string, suspended, seconds float64) {
			c.t.Helper()
			now, total := c.expiryMetric(r, "suspended"), c.expiryMetric(r, "suspended_seconds_total")
			if now != suspended || total < seconds-0.2 || total > seconds+0.2 {
				c.t.Errorf("%s: suspended %v, for %v s; want %v, for %v s", when, now, total, suspended, seconds)
			}
		}
		check("at first", 0, 0)
		r.disk.close()
		c.mustRequest(r, "PUT", "/v1/leases/a", nil, 503)
		check("while the disk hangs", 1, 1.5)
		r.disk.open()
		sleep(time.Second)
		check("afterwards", 0, 1.5)
	})
}

// A renewal waits on a follower for many slow commits, where the leader cannot see it.
func TestBacklogOnAFollowerSuspendsExpiry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader, follower := c.awaitLeader(), c.anyFollower()
		filler, g := c.grantLease(follower, "filler", time.Hour), c.grantLease(follower, "a", 2*time.Second)
		var group registry.Beats
		for range 4001 { // two groups do not fit into one batch
			group = group.Append(filler.Epoch, 1)
		}
		c.delayWrites(500 * time.Millisecond)
		defer c.delayWrites(0)
		for range 20 {
			follower.Renew(api.Renewal{NS: "default", Batch: group}, func(api.RenewalResult) {})
		}
		sleep(100 * time.Millisecond)
		c.mustRequest(follower, "POST", "/v1/leases/a/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: 1}, 503)
		if end := c.awaitEnd(leader, "a", time.Now(), time.Minute); end.LastSeq != 1 {
			c.t.Errorf("the lease expired before its renewal was committed: %+v", end)
		}
	})
}

// Promise 3. A renewal that is ahead of the Expire in the log defeats it anyway, so the
// visible harm is to other leases: counted as silent, the renewed ones would begin a hold.
func TestUncommittedRenewalIsNotSilence(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const ttl = 2 * time.Second
		r := c.startNodeAt("n1", testHost(1), config.Config{
			BootstrapExpect: 1, Protection: []config.Protection{{Service: "web", Threshold: 0.5, MinPopulation: 2}},
		})
		c.awaitReady()
		var renewed []wire.Grant
		for i := range 3 {
			renewed = append(renewed, c.grantLease(r, fmt.Sprint("renewed-", i), ttl))
		}
		c.grantLease(r, "silent", ttl)
		sleep(ttl - 50*time.Millisecond)
		r.disk.close()
		var holders sync.WaitGroup
		for _, g := range renewed {
			holders.Go(func() { c.renewLease(r, g.ID, g.Epoch, 1) })
		}
		sleep(300 * time.Millisecond) // past the deadline, but no stall
		r.disk.open()
		holders.Wait()
		sleep(50 * time.Millisecond)
		if l := c.readLease(r, "silent"); l.State != "expired" {
			c.t.Errorf("the only silent lease of four is %s: %+v", l.State, c.readHolds(r))
		}
	})
}

func TestLeasesThatExpireTogetherReportTheirOwnStalls(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		c.grantLease(r, "2", 10*time.Second) // each id is the number of stalls after its grant
		for _, id := range []string{"1", "0"} {
			r.tick.close()
			sleep(1500 * time.Millisecond)
			r.tick.open()
			sleep(time.Second)
			c.grantLease(r, id, time.Duration(c.readLease(r, "2").ExpiresInMS)*time.Millisecond)
		}
		sleep(10 * time.Second)
		for stalls := range uint64(3) {
			if got := c.readLease(r, fmt.Sprint(stalls)).Certificate.JudgeStallMS; got < stalls*1400 || got > stalls*1600 {
				c.t.Errorf("judge_stall_ms is %d after %d stalls of 1.5 s", got, stalls)
			}
		}
	})
}
