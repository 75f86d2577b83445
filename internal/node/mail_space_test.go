package node

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// smallDiskSize has a capacity of about 2.5 MB.
const smallDiskSize = 18 << 20

var largeMessage = map[string]any{"body": strings.Repeat("x", 50_000)}

// sendUntilRefused sends messages from many clients at once, and returns the accepted bytes.
func (c *cluster) sendUntilRefused(r *runningNode) int64 {
	var accepted atomic.Int64
	var senders sync.WaitGroup
	for i := range 100 {
		senders.Go(func() {
			for range 3 {
				if got, err := c.sendRequest(r, "POST", fmt.Sprintf("/v1/mailboxes/box%d/messages", i), largeMessage); err == nil && got.status == 201 {
					accepted.Add(50_000)
				}
			}
		})
	}
	senders.Wait()
	for c.acceptsMail(r, "/v1/mailboxes/box0/messages") && accepted.Add(50_000) < smallDiskSize {
		sleep(time.Second)
	}
	return accepted.Load()
}

func (c *cluster) acceptsMail(r *runningNode, path string) bool {
	got, err := c.sendRequest(r, "POST", path, largeMessage)
	if err != nil || got.status != 201 && (got.status != 503 || !strings.Contains(string(got.body), "messages are refused")) {
		c.t.Fatalf("%s on %s: %d %s, %v", path, r.name, got.status, got.body, err)
	}
	return got.status == 201
}

func (c *cluster) mailBlockers(r *runningNode) (names []string) {
	var seen wire.Cluster
	c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(c.t, &seen)
	for _, node := range seen.Nodes {
		if node.BlocksMail {
			names = append(names, node.ID)
		}
	}
	return names
}

func TestTheSmallestDiskLimitsMailButNotLeases(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		small, via := c.anyFollower(), c.awaitLeader()
		for _, r := range c.nodes {
			if r != small && r != c.awaitLeader() {
				via = r // knows of the small disk only through the leader
			}
		}
		small.diskSize.Store(smallDiskSize)
		c.register("laptop", wire.Registration{Service: "web", Owner: "bob", TTLMS: 600_000})
		sleep(spaceSeen)
		if accepted := c.sendUntilRefused(via); accepted < smallDiskSize/9 || accepted > smallDiskSize/4 {
			t.Fatalf("%d bytes of mail were accepted for a disk of %d", accepted, smallDiskSize)
		}
		sleep(spaceSeen)
		c.sendUntilRefused(via) // the estimate of unwritten changes has become exact
		sleep(spaceSeen)
		paths := []string{"/v1/mailboxes/laptop/messages", wire.PathOwners + "/bob/messages", wire.PathServices + "/web/messages"}
		for _, r := range c.nodes {
			for _, path := range paths {
				if c.acceptsMail(r, path) {
					t.Errorf("%s accepts %s", r.name, path)
				}
			}
			c.renewLease(r, r.name, c.grantLease(r, r.name, time.Minute).Epoch, 1)
			if got := c.mailBlockers(r); len(got) != 1 || got[0] != small.name {
				t.Errorf("%s says that %v block mail", r.name, got)
			}
		}
		for i := range 100 {
			var box wire.Mailbox
			c.mustRequest(via, "GET", fmt.Sprint("/v1/mailboxes/box", i), nil, 200).decodeInto(t, &box)
			if box.Pending > 0 {
				c.mustRequest(via, "POST", fmt.Sprintf("/v1/mailboxes/box%d/ack", i), map[string]any{"up_to": box.LastOffset}, 200)
			}
		}
		sleep(spaceSeen)
		for _, r := range c.nodes {
			if !c.acceptsMail(r, paths[0]) || len(c.mailBlockers(r)) != 0 {
				t.Errorf("%s refuses mail after the acks", r.name)
			}
		}
	})
}

func TestADiskThatOtherFilesFillStopsOnlyABacklog(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		full, leader := c.anyFollower(), c.awaitLeader()
		full.diskSize.Store(smallDiskSize)
		full.diskNearlyFull.Store(true)
		sleep(spaceSeen)
		if accepted := c.sendUntilRefused(leader); accepted < 1<<20-50_000 || accepted > 1<<20+100_000 {
			t.Errorf("%d bytes of mail were accepted", accepted)
		}
		c.killNode(full)
		sleep(2 * spaceSeen)
		for _, r := range c.nodes {
			if !c.acceptsMail(r, "/v1/mailboxes/a/messages") {
				t.Errorf("%s refuses mail for the sake of a stopped node", r.name)
			}
		}
	})
}
