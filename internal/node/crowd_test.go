package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestDevicesOfALostFollowerKeepTheirLeasesInAQueue(t *testing.T) {
	const ttl, people = 10 * time.Second, 25
	faults := map[string]func(*cluster, *runningNode){
		"killed":   (*cluster).killNode,
		"isolated": (*cluster).isolateNode,
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				leader, follower := c.awaitLeader(), c.anyFollower()
				sleep(3 * time.Minute) // so that the election explains no silence

				var queue []wire.Grant
				for i := range people {
					id := fmt.Sprint("person", i)
					queue = append(queue, c.register(id, wire.Registration{Owner: id, TTLMS: ttl.Milliseconds()}))
				}
				instance := c.grantLease(follower, "instance", ttl)

				fault(c, follower)
				for _, device := range queue {
					sleep(time.Second)
					c.renewLease(leader, device.ID, device.Epoch, 1)
				}

				c.mustRequest(leader, "POST", "/v1/leases/instance/heartbeat", wire.Heartbeat{Epoch: instance.Epoch, Seq: 1}, 410)
			})
		})
	}
}
