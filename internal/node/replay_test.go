package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// crashAfterWrites crashes a follower that has just served the lease "a" with seq 5, which its
// state.db lacks. The follower stays cut off.
func (c *cluster) crashAfterWrites() *runningNode {
	c.startVoters(3, nil)
	sleep(2 * time.Second)
	r, faults, saved := c.anyFollower(), &faultInjector{c: c}, filepath.Join(c.dir, "saved")
	c.renewLease(r, "a", c.grantLease(r, "a", time.Minute).Epoch, 5)
	c.mustRequest(r, "GET", "/v1/leases/a?consistency=leader", nil, 200)
	faults.copyDirectories(saved, []string{r.name})
	c.killNode(r)
	faults.replaceDirectory(saved, r.name)
	c.isolateNode(r)
	c.client.CloseIdleConnections()
	return r
}

func TestACrashedNodeServesWhatItServedBefore(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.crashAfterWrites()
		r = c.startNodeAt(r.name, r.host, config.Config{})
		for i := range 100 {
			if l := c.readLease(r, "a"); l.Seq != 5 {
				c.t.Fatalf("read %d has seq %d", i, l.Seq)
			}
			if sleep(50 * time.Millisecond); i == 10 {
				c.reconnectNode(r)
			}
		}
		c.awaitReady()
	})
}

func TestAfterAPowerFailureReadsWaitForALeaderButNotForever(t *testing.T) {
	for _, quorum := range []bool{true, false} {
		runInBubble(t, func(c *cluster) {
			r := c.crashAfterWrites()
			os.RemoveAll(filepath.Join(r.cfg.DataDir, "applied")) // it is never synced
			r = c.startNodeAt(r.name, r.host, config.Config{})
			c.mustRequest(r, "GET", "/v1/services", nil, 503)
			if r.Status().CheckDiscovery(false) == nil {
				c.t.Error("DNS and the Consul API may respond")
			}
			if quorum {
				c.reconnectNode(r)
				c.awaitReady()
			} else {
				sleep(3100 * time.Millisecond)
			}
			c.mustRequest(r, "GET", "/v1/services", nil, 200)
		})
	}
}
