package node

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/pulse"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// spaceSeen is longer than a leader takes to notice that its disk is full, to learn the
// state of the other disks, and to hand over.
const spaceSeen = 20 * time.Second

// TestALeaderWithAFullDiskHandsOver to a voter with room. No request is refused,
// because a majority has room.
func TestALeaderWithAFullDiskHandsOver(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		first, second := c.awaitLeader(), c.anyFollower()
		sleep(spaceSeen)
		first.diskNearlyFull.Store(true)
		second.diskNearlyFull.Store(true)
		sleep(spaceSeen)
		if l := c.awaitLeader(); l == first || l == second {
			c.t.Errorf("%s leads, whose disk is full", l.name)
		}
		second.diskNearlyFull.Store(false)
		sleep(spaceSeen)
		for _, r := range c.nodes {
			c.grantLease(r, "by-"+r.name, time.Minute)
			var seen wire.Cluster
			c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(c.t, &seen)
			for _, node := range seen.Nodes {
				if node.DiskFull != (node.ID == first.name) {
					c.t.Errorf("%s says of the disk of %s: full %v", r.name, node.ID, node.DiskFull)
				}
			}
		}
	})
}

// TestANodeWithoutAnyRoomEnds; the other nodes go on.
func TestANodeWithoutAnyRoomEnds(t *testing.T) {
	for _, pick := range []func(*cluster) *runningNode{(*cluster).awaitLeader, (*cluster).anyFollower} {
		runInBubble(t, func(c *cluster) {
			c.startThreeNodes()
			g := c.grantLease(c.awaitLeader(), "a", time.Minute)
			gone := pick(c)
			delete(c.nodes, gone.name)
			gone.diskFull.Store(true)
			for seq := range uint64(20) {
				for _, r := range c.nodes {
					c.renewLease(r, "a", g.Epoch, 2*seq+1)
				}
				sleep(100 * time.Millisecond)
			}
			select {
			case err := <-gone.done:
				if !errors.Is(err, syscall.ENOSPC) {
					c.t.Errorf("%s ended with %v", gone.name, err)
				}
			case <-time.After(time.Minute):
				c.t.Errorf("%s goes on without a disk", gone.name)
				gone.stopWithError(errKilled)
				<-gone.done
			}
		})
	}
}

// TestWhereAllDisksAreFullTheLeaderStays: it refuses commands that make
// the state grow.
func TestWhereAllDisksAreFullTheLeaderStays(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader, follower := c.awaitLeader(), c.anyFollower()
		g := c.grantLease(leader, "a", time.Hour)
		term := leader.store.Term()
		for _, r := range c.nodes {
			r.diskNearlyFull.Store(true)
		}
		sleep(5 * time.Minute)
		for _, r := range c.nodes {
			c.mustRequest(r, "PUT", "/v1/leases/b", nil, 503)
		}
		c.renewLease(follower, "a", g.Epoch, 1)
		if now := c.awaitLeader(); now != leader || now.store.Term() != term {
			c.t.Errorf("%s leads in term %d; it was %s in %d", now.name, now.store.Term(), leader.name, term)
		}
		follower.diskNearlyFull.Store(false)
		sleep(spaceSeen)
		if now := c.awaitLeader(); now != follower {
			c.t.Errorf("%s leads; only %s has room", now.name, follower.name)
		}
		c.mustRequest(follower, "PUT", "/v1/leases/b", nil, 503)
		leader.diskNearlyFull.Store(false)
		sleep(spaceSeen)
		c.grantLease(leader, "b", time.Minute)
	})
}

// TestFollowersKnowOfAFullDiskOfTheLeader: they refuse commands that make the
// state grow, and nothing else.
func TestFollowersKnowOfAFullDiskOfTheLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		follower := c.anyFollower()
		sendPulse := func(spaceLow uint64) {
			if _, err := follower.pulses.Handle(pulse.Message{Term: follower.store.Term(), SpaceLow: spaceLow}.Pack(), time.Time{}); err != nil {
				c.t.Fatal(err)
			}
		}
		admit := func(cmd registry.Command) error {
			reserved, err := follower.space.Admit(cmd)
			follower.space.Release(reserved)
			return err
		}
		for _, cmd := range []registry.Command{&registry.Grant{}, &registry.Send{}, &registry.Requeue{}} {
			sendPulse(1)
			if err := admit(cmd); !errors.Is(err, api.ErrOverloaded) {
				c.t.Errorf("%T with a full disk of the leader: %v", cmd, err)
			}
			sendPulse(0)
			if err := admit(cmd); err != nil {
				c.t.Errorf("%T with room: %v", cmd, err)
			}
		}
		sendPulse(1)
		if err := admit(&registry.Leave{}); err != nil {
			c.t.Errorf("a leave: %v", err)
		}
	})
}

func TestWaiterLearnsOfItsTurnWhileDisksAreFull(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		sleep(spaceSeen)
		contend := func(id string) (registry.Result, error) {
			return c.anyFollower().Do(c.t.Context(), &registry.Contend{Grant: registry.Grant{NS: "default", ID: id, Key: id, TTL: 600_000}, Limit: 1}, api.CommitOptions{})
		}
		if result, err := contend("job:a"); err != nil || result.Code != core.OK {
			c.t.Fatal(result.Code, err)
		}
		for _, r := range c.nodes {
			r.diskNearlyFull.Store(true)
		}
		sleep(spaceSeen)
		if _, err := contend("job:b"); !errors.Is(err, api.ErrDiskFull) {
			c.t.Errorf("a new contender: %v", err)
		}
		if result, err := contend("job:a"); err != nil || result.Code != core.Duplicate {
			c.t.Errorf("a repeated registration: %v, %v", result.Code, err)
		}
	})
}

// TestALeaderWithASlowDiskHandsOver: every proposal waits for the leader's disk, but
// only for the faster one of two followers. If all disks are slow, the leader stays.
func TestALeaderWithASlowDiskHandsOver(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		slow := c.awaitLeader()
		write := func(span time.Duration) {
			for began := time.Now(); time.Since(began) < span; sleep(100 * time.Millisecond) {
				_, _ = c.sendRequest(c.awaitLeader(), "PUT", "/v1/leases/a", wire.Registration{})
			}
		}
		write(10 * time.Second)
		slow.writeDelay.Store(int64(300 * time.Millisecond))
		write(30 * time.Second)
		next := c.awaitLeader()
		if next == slow {
			c.t.Fatalf("%s still leads, whose disk is slow", slow.name)
		}
		began := time.Now()
		c.grantLease(next, "b", time.Minute)
		if took := time.Since(began); took > 100*time.Millisecond {
			c.t.Errorf("a grant takes %v", took)
		}
		term := next.store.Term()
		for _, r := range c.nodes {
			r.writeDelay.Store(int64(300 * time.Millisecond))
		}
		write(2 * time.Minute)
		if now := c.awaitLeader(); now != next || now.store.Term() != term {
			c.t.Errorf("with all disks slow %s leads in term %d; it was %s in %d", now.name, now.store.Term(), next.name, term)
		}
		for _, r := range c.nodes {
			r.writeDelay.Store(0)
		}
	})
}

func TestStoppedVoterDoesNotCountAsFull(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.killNode(c.anyFollower())
		c.anyFollower().diskNearlyFull.Store(true)
		sleep(spaceSeen)
		for _, r := range c.nodes {
			c.grantLease(r, r.name, time.Minute)
		}
		c.awaitLeader().diskNearlyFull.Store(true)
		sleep(spaceSeen)
		c.mustRequest(c.awaitLeader(), "PUT", "/v1/leases/refused", nil, 503)
	})
}

func TestVerdictOfEveryNodeNamesAFullDiskToOperators(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(3)
		s.mustAdmin("PUT /v1/leases/web-1?ns=team", `{"service":"web","ttl_ms":3600000}`, nil)
		reader := s.createToken(wire.NewToken{Role: wire.RoleReader}).Token

		tight := c.anyFollower()
		for _, full := range []bool{true, false} {
			tight.diskNearlyFull.Store(full)
			sleep(spaceSeen)

			for _, r := range c.nodes {
				for token, well := range map[string]bool{s.adminToken: !full, reader: true} {
					// Only the default namespace has the incident.
					for _, request := range []string{"GET /v1/things?ns=team", "GET /v1/overview?ns=team&things=true"} {
						var got struct{ Verdict wire.Verdict }
						s.newClient(r.host, viaNetHTTP).send(token, request, "").decodeInto(c.t, &got)
						if v := got.Verdict; (v.Headline == "All is well") != well || (v.Details == "the cluster is low on space") == well {
							c.t.Errorf("%s of %s, by a reader: %v, with a full disk: %v: %+v", request, r.name, token == reader, full, v)
						}
					}
				}
			}
		}
	})
}
