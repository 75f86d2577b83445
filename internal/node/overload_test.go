package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// roomForBeats is how many single heartbeats may wait on a node. From half of them on it
// refuses all other requests.
const roomForBeats = 1 << 16

// beatBacklog keeps a number of heartbeats waiting on one node, however fast the node
// commits them.
type beatBacklog struct {
	*runningNode
	mu      sync.Mutex
	waiting int
}

// fill adds heartbeats until ctx is done.
func (w *beatBacklog) fill(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		upTo := w.waiting
		w.mu.Unlock()
		for n := upTo - w.collector.Stats().Singles; n > 0; n-- {
			w.collector.Renew(collector.Renewal{Epoch: 1, Seq: 1}, func(collector.RenewalResult) {}) // there is no such lease
		}
		sleep(2 * time.Millisecond)
	}
}

func (w *beatBacklog) setSize(n int) {
	w.mu.Lock()
	w.waiting = n
	w.mu.Unlock()
	sleep(10 * time.Millisecond)
}

// clientRequests are the kinds of requests besides renewals, by name.
var clientRequests = map[string]func(c *cluster, r *runningNode, n int) (answer, error){
	"grant": func(c *cluster, r *runningNode, n int) (answer, error) {
		return c.sendRequest(r, "PUT", fmt.Sprintf("/v1/leases/more-%d", n), wire.Registration{})
	},
	"message": func(c *cluster, r *runningNode, n int) (answer, error) {
		return c.sendRequest(r, "POST", "/v1/mailboxes/box/messages", wire.NewMessage{Body: []byte("1")})
	},
	"list": func(c *cluster, r *runningNode, n int) (answer, error) {
		return c.sendRequest(r, "GET", "/v1/alive", nil)
	},
	"linearizable list": func(c *cluster, r *runningNode, n int) (answer, error) {
		return c.sendRequest(r, "GET", "/v1/alive?consistency=linearizable", nil)
	},
	"watch": func(c *cluster, r *runningNode, n int) (answer, error) {
		return c.sendRequest(r, "GET", "/v1/watch?wait_ms=0", nil)
	},
}

// overloadProber is a client that checks which requests an overloaded node refuses.
type overloadProber struct {
	*cluster
	leader, follower *runningNode
	leases           map[*runningNode]wire.Grant
	seq              uint64
	asked            int
}

// isRefused reports whether a request was refused as overloaded. It fails the test if the
// request failed in another way.
func (p *overloadProber) isRefused(when, what string, r *runningNode, do func() (answer, error)) bool {
	p.t.Helper()
	p.asked++
	a, err := do()
	if err != nil {
		p.t.Fatalf("%s: %s on %s: %v", when, what, r.name, err)
	}
	if a.status < 300 {
		return false
	}
	var problem wire.Problem
	if a.decodeInto(p.t, &problem); problem.Code != wire.CodeOverloaded || a.header.Get("Retry-After") == "" {
		p.t.Errorf("%s: %s on %s: %d %s %s", when, what, r.name, a.status, a.body, a.header)
	}
	return true
}

// sendHeartbeat sends a heartbeat to the leader, or to the follower.
func (p *overloadProber) sendHeartbeat(when string, r *runningNode) (refused bool) {
	p.t.Helper()
	p.seq++
	g := p.leases[r]
	return p.isRefused(when, "heartbeat", r, func() (answer, error) {
		return p.sendRequest(r, "POST", "/v1/leases/"+g.ID+"/heartbeat", wire.Heartbeat{Epoch: g.Epoch, Seq: p.seq})
	})
}

// checkOthers sends all requests that are not renewals, and checks whether they are
// refused. The follower gets only those that the leader decides.
func (p *overloadProber) checkOthers(when string, refused bool) {
	p.t.Helper()
	for what, do := range clientRequests {
		for _, r := range []*runningNode{p.leader, p.follower} {
			if r == p.follower && (what == "list" || what == "watch") {
				continue
			}
			if got := p.isRefused(when, what, r, func() (answer, error) { return do(p.cluster, r, p.asked) }); got != refused {
				p.t.Errorf("%s: %s on %s was refused: %v", when, what, r.name, got)
			}
		}
	}
}

// checkAll checks whether renewals, and whether all other requests, are refused.
func (p *overloadProber) checkAll(when string, renewals, others bool) {
	p.t.Helper()
	for _, r := range []*runningNode{p.leader, p.follower} {
		if got := p.sendHeartbeat(when, r); got != renewals {
			p.t.Errorf("%s: a heartbeat on %s was refused: %v", when, r.name, got)
		}
	}
	p.checkOthers(when, others)
}

// TestRenewalsAreShedLast overloads the leader. First it must refuse everything
// but renewals, then its own renewals, too. Each refusal says when to try again, no lease
// ends while renewals are refused, and afterwards everything works again.
func TestRenewalsAreShedLast(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		p := &overloadProber{cluster: c, leader: c.awaitLeader(), follower: c.anyFollower()}
		p.leases = map[*runningNode]wire.Grant{
			p.leader: c.grantLease(p.leader, "here", time.Hour), p.follower: c.grantLease(p.follower, "there", time.Hour),
		}
		p.checkAll("at first", false, false)

		ctx, stop := context.WithCancel(c.t.Context())
		defer stop()
		p.leader.disk.setDelay(30 * time.Millisecond)
		load := &beatBacklog{runningNode: p.leader}
		var filling sync.WaitGroup
		filling.Go(func() { load.fill(ctx) })
		silent := c.grantLease(p.leader, "silent", time.Second)
		load.setSize(roomForBeats * 3 / 4)
		p.checkAll("crowded", false, true)
		c.renewLease(p.leader, silent.ID, silent.Epoch, 1) // its last renewal

		load.setSize(roomForBeats)
		refused := 0
		for began := time.Now(); time.Since(began) < 2*time.Second; sleep(50 * time.Millisecond) {
			if p.sendHeartbeat("full", p.leader) {
				refused++
				p.checkOthers("full", true)
			}
			if !p.leader.hasLease(silent.ID) {
				c.t.Fatalf("a lease ended %v after renewals were refused", time.Since(began))
			}
		}
		if refused < 10 {
			c.t.Errorf("%d renewals were refused: that was no overload", refused)
		}
		stop()
		filling.Wait()
		p.leader.disk.setDelay(0)
		sleep(3 * time.Second)
		if p.leader.hasLease(silent.ID) {
			c.t.Error("a lease that was silent for long is still alive after the overload")
		}
		p.checkAll("afterwards", false, false)
	})
}

// hasLease reports whether a lease is alive in the replica of a node.
func (r *runningNode) hasLease(id string) (lives bool) {
	r.store.View(func(replica *registry.Replica, _ time.Duration) { _, lives = replica.Leases().Get("default", id) })
	return lives
}
