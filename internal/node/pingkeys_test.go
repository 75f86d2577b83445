package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestPingKeysAndTheirRevocationsSurviveARestore(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		create := func() (key wire.PingKey) {
			c.mustRequest(c.awaitLeader(), "POST", wire.PathPingKeys, wire.NewPingKey{Jobs: []string{"job"}}, 201).decodeInto(c.t, &key)
			c.mustRequest(c.anyFollower(), "GET", "/ping/"+key.Key+"/job", nil, 200)
			return key
		}
		older, revoked := create(), create()
		backup := c.takeBackup(c.awaitLeader())
		newer := create()
		c.mustRequest(c.anyFollower(), "DELETE", wire.PathPingKeys+"/"+revoked.ID, nil, 200)
		c.restoreBackup(c.awaitLeader(), "", backup)
		sleep(5 * time.Second)
		for _, r := range c.nodes {
			for key, status := range map[string]int{older.Key: 200, newer.Key: 200, revoked.Key: 404} {
				c.mustRequest(r, "GET", "/ping/"+key+"/job", nil, status)
			}
		}
	})
}
