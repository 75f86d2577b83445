package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// responseLoss resets the connections of a node during one of its Raft writes. The request
// takes effect, and the leader never gets the response.
type responseLoss struct {
	c         *cluster
	node      string
	peers     []string     // hosts
	countdown atomic.Int32 // writes until the loss
	snapshots atomic.Int32 // received so far
}

const (
	lossWindow   = 3   // the lost response belongs to one of so many writes
	maxSnapshots = 10  // a node that receives more is in a loop
	longLog      = 600 // more entries than a snapshot leaves in the log
)

func (l *responseLoss) beforeDiskCall(r *runningNode, op string) {
	if l == nil || r.name != l.node {
		return
	}
	switch op {
	case "install snapshot", "log append", "log cut":
		if l.countdown.Add(-1) == 0 {
			for _, host := range l.peers {
				l.c.peers.Reset(host, r.host)
			}
		}
	case "receive snapshot":
		if l.snapshots.Add(1) > maxSnapshots {
			sleep(10 * time.Second) // or virtual time would stand still, and the test never fail
		}
	}
}

// catchUp is a way to make a node fall behind. It calls arm just before the node returns.
type catchUp struct {
	name      string
	snapshots int32 // how many the node needs
	run       func(s *faultInjector, arm func())
}

var catchUps = []catchUp{
	{"snapshot", 1, func(s *faultInjector, arm func()) { s.fallBehind(0, longLog, arm) }},
	{"truncation", 0, func(s *faultInjector, arm func()) { s.fallBehind(5, 2, arm) }},
	{"snapshot over a longer log", 1, func(s *faultInjector, arm func()) { s.fallBehind(2*longLog, longLog, arm) }},
	{"membership change", 1, func(s *faultInjector, arm func()) {
		s.c.growLog(longLog)
		s.c.killNode(s.nodeNamed(s.target))
		arm()
		s.startWithEmptyDisk()
	}},
}

// responseFaults lose one random response during each of the catchUps. They need three voters.
var responseFaults = func() (list []fault) {
	for _, how := range catchUps {
		list = append(list, fault{"lost response at " + how.name, func(s *faultInjector) { s.loseResponse(how, 1+s.rnd.Int32N(lossWindow)) }})
	}
	return list
}()

// loseResponse loses the response to the nth write of a node that catches up, and checks
// that the node catches up all the same. It returns how many snapshots the node received.
func (s *faultInjector) loseResponse(how catchUp, nth int32) int32 {
	c := s.c
	c.awaitReady()
	loss := &responseLoss{c: c}
	loss.countdown.Store(nth)
	for _, r := range c.nodes {
		loss.peers = append(loss.peers, r.host)
	}
	defer c.responseLoss.Store(nil)
	how.run(s, func() {
		loss.node = s.target
		c.responseLoss.Store(loss)
	})
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Duration(s.pace)*30*time.Second)
	defer cancel()
	store := s.nodeNamed(s.target).store
	for lost := false; !lost; {
		lost = loss.countdown.Load() <= 0
		index := c.commitCheck(ctx).Index
		if err := store.AwaitIndex(ctx, index); err != nil || loss.snapshots.Load() > maxSnapshots {
			c.t.Fatalf("%s, response %d lost: %s has applied %d of %d entries after %d snapshots",
				how.name, nth, s.target, store.Applied(), index, loss.snapshots.Load())
		}
	}
	return loss.snapshots.Load()
}

// fallBehind stops the target while the others commit entries and take a snapshot. If it is
// to have uncommitted entries, the target is the leader.
func (s *faultInjector) fallBehind(uncommitted, committed int, arm func()) {
	if uncommitted > 0 {
		leader := s.c.awaitLeader()
		s.target = leader.name
		s.disconnectNode(leader)
		leader.proposeEmpty(uncommitted)
		s.disconnectNode(leader) // drops the entries that are on their way
		s.c.peers.Heal(clientHost, leader.host)
	}
	s.c.killNode(s.nodeNamed(s.target))
	s.c.growLog(committed)
	arm()
	s.start(s.target)
}

// growLog commits entries, compacts all logs, and transfers the leadership. The old leader
// would repeat its last request to a node that returns, which may spare it the snapshot.
func (c *cluster) growLog(entries int) {
	leader := c.awaitLeader()
	leader.proposeEmpty(entries)
	sleep(time.Second)
	for _, r := range c.nodes {
		_ = r.store.Snapshot() // fails if the store is taking the same snapshot
	}
	_, _ = c.sendRequest(leader, "POST", "/v1/cluster/transfer", nil)
	sleep(time.Second)
}

// proposeEmpty proposes entries without commands, and waits until they succeed or fail.
func (r *runningNode) proposeEmpty(entries int) {
	var last *raftstore.Proposal
	for range entries {
		last = r.store.Propose((&registry.Entry{Wall: time.Now().UnixMilli(), Proposer: r.name}).Append(nil))
	}
	<-last.Done()
}

// TestFollowerCatchesUpAfterALostResponse also checks that the follower can then form a
// majority without the leader, and that its data directory opens.
func TestFollowerCatchesUpAfterALostResponse(t *testing.T) {
	window := int32(lossWindow)
	if !testenv.Full() {
		window = 1
	}
	for _, how := range catchUps {
		for nth := int32(1); nth <= window; nth++ {
			t.Run(fmt.Sprintf("%s, response %d", how.name, nth), func(t *testing.T) {
				runInBubble(t, func(c *cluster) {
					c.startThreeNodes()
					s := &faultInjector{c: c, pace: 1, target: c.anyFollower().name}
					s.start = func(name string) { c.startNode(int(name[1]-'0'), 3) }
					if n := s.loseResponse(how, nth); n != how.snapshots {
						c.t.Errorf("%d snapshots were received, want %d", n, how.snapshots)
					}
					c.awaitReady()
					if leader := c.awaitLeader(); leader.name != s.target {
						c.killNode(leader)
					}
					c.checkReplicasEqual()
					c.killNode(s.nodeNamed(s.target))
					s.start(s.target)
					c.checkReplicasEqual()
				})
			})
		}
	}
}
