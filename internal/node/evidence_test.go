package node

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/registry"
)

// brokenLog fails every batch until a time.
type brokenLog struct {
	collector.Sink
	err   error
	until time.Time
}

func (l brokenLog) Send(b *collector.Batch, done func([]registry.Result, collector.Commit, error)) {
	if time.Now().Before(l.until) {
		done(nil, collector.Commit{}, l.err)
		return
	}
	l.Sink.Send(b, done)
}

func (r *runningNode) breakLog(err error, length time.Duration) {
	r.route.UseOwnLog(brokenLog{leader.NewLog(r.name, r.store), err, time.Now().Add(length)})
}

func TestLeaseTimeStopsWhateverFailsRenewals(t *testing.T) {
	const ttl, outage = 3 * time.Second, 3 * time.Second
	for _, cause := range []error{collector.ErrNotSent, collector.ErrNoLeader, errors.New("an unknown fault")} {
		t.Run(cause.Error(), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				leader, follower := c.awaitLeader(), c.anyFollower()
				var holders sync.WaitGroup
				defer holders.Wait()
				for i := range 8 {
					g := c.grantLease(follower, fmt.Sprint("web-", i), ttl)
					holders.Go(func() { c.renewWithRetries(follower, g, ttl, time.Now().Add(3*ttl)) })
					sleep(ttl / 3 / 8)
				}
				c.grantLease(leader, "silent", ttl)
				leader.breakLog(cause, outage)
				if end := c.awaitEnd(leader, "silent", time.Now(), outage+ttl+400*time.Millisecond); end.JudgeStallMS < 2700 {
					c.t.Errorf("the end record reports %d ms of an outage of %v", end.JudgeStallMS, outage)
				}
			})
		})
	}
}

func TestIdleLeaderRestoresAndKeepsItsEvidence(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		g := c.grantLease(r, "silent", 3*time.Second)
		r.breakLog(errors.New("an unknown fault"), time.Second)
		c.mustRequest(r, "POST", "/v1/leases/silent/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: 1}, 503)
		c.awaitEnd(r, "silent", time.Now(), 4400*time.Millisecond)

		c.grantLease(r, "idle", 2*time.Minute)
		sleep(60 * time.Second) // the incident of the silent lease is stored meanwhile
		before := r.Applied()
		sleep(59 * time.Second)
		if entries := r.Applied() - before; entries > 6 {
			c.t.Errorf("%d entries in 59 idle seconds, want one per 10 s", entries)
		}
		c.awaitEnd(r, "idle", time.Now(), 1250*time.Millisecond)
	})
}

func TestStoppingNodeExpiresNothing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		slow, err := c.peers.Host(clientHost).Dial(c.t.Context(), r.host+":7700")
		if err != nil {
			c.t.Fatal(err)
		}
		defer slow.Close()
		fmt.Fprintf(slow, "POST /v1/leases/slow/ping?ttl=1h HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{", r.host)
		g := c.grantLease(r, "web-1", time.Second)
		sleep(100 * time.Millisecond)
		began := time.Now()
		r.stopAndCheck(c.t)
		if took := time.Since(began); took < 1500*time.Millisecond {
			c.t.Fatalf("the slow client held the stop up for only %v", took)
		}
		c.renewLease(c.startNode(1, 1), g.ID, g.Epoch, 1)
	})
}
