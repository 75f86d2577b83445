package node

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestEveryNodeCountsTheMissingVoters(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.awaitVoters(3)
		for missing := range 3 { // two elections, of which the last finds no leader
			want := wire.Voters{Total: 3, Missing: missing}
			seen := make(map[string]bool)
			for range 100 {
				sleep(200 * time.Millisecond)
				for _, r := range c.nodes {
					got := r.countMissingVoters()
					if got.Missing > missing || seen[r.name] && got != want {
						c.t.Fatalf("%s counts %+v, want %+v", r.name, got, want)
					}
					seen[r.name] = got == want
				}
			}
			for _, r := range c.nodes {
				var o wire.Overview
				if err := json.Unmarshal(c.mustRequest(r, "GET", wire.PathOverview, nil, 200).body, &o); err != nil || o.Voters != want {
					c.t.Fatalf("%s reports %+v, want %+v: %v", r.name, o.Voters, want, err)
				}
			}
			if missing < 2 {
				c.killNode(c.awaitLeader())
			}
		}
	})
}
