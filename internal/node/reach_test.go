package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func (c *cluster) reachOf(r *runningNode) map[string]wire.Reach {
	var seen wire.Cluster
	c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(c.t, &seen)

	byKind := map[string]wire.Reach{}
	for _, reach := range seen.History {
		byKind[reach.Kind] = reach
	}
	return byKind
}

func TestReachOfTheHistoryShowsTheBudget(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		r.diskSize.Store(smallDiskSize)
		c.register("tab", wire.Registration{Service: "lobby", Owner: "bob", TTLMS: 1000})
		sleep(time.Minute)

		for _, kind := range []string{wire.HistoryEvents, wire.HistoryEndRecords, wire.HistoryOfflineOwners} {
			if got := c.reachOf(r)[kind]; got.AgeMS < 50_000 || got.ByBudget {
				t.Errorf("got %+v, want about a minute of %s, and no limit of the budget", got, kind)
			}
		}

		meta := map[string]string{"a": strings.Repeat("a", 500), "b": strings.Repeat("b", 500), "c": strings.Repeat("c", 500)}
		for round := range 10 {
			for i := range 100 {
				c.register(fmt.Sprint("visit-", round, "-", i), wire.Registration{Owner: "guest", Meta: meta, TTLMS: 500})
				if i%20 == 19 {
					sleep(700 * time.Millisecond)
				}
			}
		}
		sleep(2 * time.Second)

		reach := c.reachOf(r)
		for _, kind := range []string{wire.HistoryEvents, wire.HistoryEndRecords} {
			if !reach[kind].ByBudget {
				t.Errorf("got %+v, want %s limited by the budget", reach[kind], kind)
			}
		}
		if got := reach[wire.HistoryOfflineOwners]; got.ByBudget {
			t.Errorf("got %+v, want two owners within the budget", got)
		}
	})
}
