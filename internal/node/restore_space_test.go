package node

import (
	"strings"
	"testing"
)

func TestARestoreMustFitEveryDisk(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader, small := c.awaitLeader(), c.anyFollower()
		tiny := c.takeBackup(leader)
		for range 5 {
			c.mustRequest(leader, "POST", "/v1/mailboxes/a/messages", largeMessage, 201)
		}
		large := c.takeBackup(leader)
		small.diskSize.Store(smallDiskSize)
		small.diskNearlyFull.Store(true)
		sleep(spaceSeen)
		for _, r := range c.nodes {
			if r == small {
				continue
			}
			got, err := c.uploadBackup(r.host, "", large)
			if err != nil || got.status != 503 || !strings.Contains(string(got.body), small.name+" can restore at most") {
				t.Errorf("restore on %s: %d %s, %v", r.name, got.status, got.body, err)
			}
			c.restoreBackup(r, "", tiny) // a nearly full disk alone is no obstacle
		}
		small.diskNearlyFull.Store(false)
		sleep(2 * spaceSeen)
		for _, r := range c.nodes {
			c.restoreBackup(r, "", large)
		}
	})
}
