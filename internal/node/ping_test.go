package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func (c *cluster) startCalmNodes() {
	for i := 1; i <= 3; i++ {
		c.startNodeWith(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3}, options{calm: 20})
	}
	c.awaitReady()
}

func (c *cluster) transferLeadership() {
	c.mustRequest(c.awaitLeader(), "POST", wire.PathTransfer, nil, 200)
	c.awaitLeader()
}

// readJob returns the lease of the id job, once there is a leader.
func (c *cluster) readJob() (l wire.Lease) {
	c.mustRequest(c.awaitLeader(), "GET", "/v1/leases/job", nil, 200).decodeInto(c.t, &l)
	return l
}

// A "week" of seven times a few minutes, with a fault every day. A lease with an epoch would get
// at least 3T/4 from each.
func TestPingedLeaseExpiresOnTimeDespiteFaults(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		day := time.Duration(testenv.Length(1, 3)) * time.Minute
		ttl := 7 * day
		c.startCalmNodes()
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/job/ping?ttl="+ttl.String(), nil, 201)
		sleep(day)
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/job/ping", nil, 200)
		pinged := time.Now()
		restartAll := func() {
			for _, r := range c.nodes {
				c.killNode(r)
			}
			c.startCalmNodes()
		}
		restore := func() { c.restoreBackup(c.awaitLeader(), "", c.takeBackup(c.awaitLeader())) }
		var lost time.Duration // that cluster time may lack
		for i, fault := range []func(){c.transferLeadership, restartAll, restore, c.transferLeadership, restartAll, restore} {
			sleep(time.Until(pinged.Add(time.Duration(i+1) * day)))
			began := time.Now()
			fault()
			left := time.Duration(c.readJob().ExpiresInMS) * time.Millisecond
			lost += time.Since(began) + checkEvery
			if want := ttl - time.Since(pinged); left < want-time.Second || left > want+lost {
				c.t.Fatalf("day %d: %v are left, want %v and at most %v more", i+1, left, want, lost)
			}
		}
		sleep(time.Until(pinged.Add(ttl)))
		if l := c.readJob(); l.State != "alive" {
			c.t.Fatalf("%s before its TTL had passed", l.State)
		}
		sleep(lost + time.Second)
		if l := c.readJob(); l.State != "expired" || !l.Certificate.Pinged {
			c.t.Errorf("%v after its TTL: %+v", lost, l)
		}
		c.awaitSameRevision()
	})
}

// The follower last applied a ping long ago, learns of the next one from a snapshot, and then leads.
func TestPingedLeaseKeepsItsAgeInASnapshot(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const ttl = 5 * time.Minute
		c.startCalmNodes()
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/job/ping?ttl=5m", nil, 201)
		back := c.anyFollower()
		c.killNode(back)
		sleep(2 * time.Minute)
		c.mustRequest(c.awaitLeader(), "POST", "/v1/leases/job/ping", nil, 200)
		pinged := time.Now()
		sleep(2 * time.Minute)
		c.growLog(longLog)
		counter := &responseLoss{c: c, node: back.name}
		c.responseLoss.Store(counter)
		back = c.startNodeWith(back.name, back.host, config.Config{BootstrapExpect: 3}, options{calm: 20})
		c.awaitReady()
		c.mustRequest(c.awaitLeader(), "POST", wire.PathTransfer+"?to="+back.name, nil, 200)
		if leader := c.awaitLeader(); leader != back || counter.snapshots.Load() == 0 {
			c.t.Fatalf("%s leads, and %s got %d snapshots", leader.name, back.name, counter.snapshots.Load())
		}
		sleep(time.Until(pinged.Add(ttl)))
		if l := c.readJob(); l.State != "alive" {
			c.t.Fatalf("%s before its TTL had passed", l.State)
		}
		sleep(2*checkEvery + time.Second) // what two changes of leader may lose
		if l := c.readJob(); l.State != "expired" {
			c.t.Errorf("after its TTL: %+v", l)
		}
		c.awaitSameRevision()
	})
}

// No leader lasts for checkEvery, nor for the grace of the lease.
func TestFlappingLeadersDoNotHideADeadJob(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.mustRequest(c.awaitLeader(), "POST", "/v1/leases/job/ping?ttl=10s", nil, 201)
		for began := time.Now(); c.readJob().State == "alive"; c.transferLeadership() {
			if sleep(3 * time.Second); time.Since(began) > time.Minute {
				c.t.Fatal("the lease lives after six times its TTL")
			}
		}
	})
}

func TestFullDisksRefuseOnlyFirstPings(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.mustRequest(c.awaitLeader(), "POST", "/v1/leases/job/ping", nil, 201)
		for _, r := range c.nodes {
			r.diskNearlyFull.Store(true)
		}
		sleep(spaceSeen)
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/new/ping", nil, 503)
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/job/ping", nil, 200)
		c.mustRequest(c.anyFollower(), "POST", "/v1/leases/job/ping?exit=1", nil, 200)
	})
}
