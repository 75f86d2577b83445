package node

import (
	"strings"
	"testing"
	"time"
)

func TestAReceiverThatCanHearNothingIsFailingUntilItIsCorrected(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "ping", "slack")
		p.specs[2] = append(p.specs[2], [2]string{"service", "postgres, redis"})
		p.start(3, "n1", "n2", "n3")
		c.awaitReady()

		p.expect(20*time.Second, "rollcall warning: receiver slack keeps failing")
		p.take("ping")
		p.expect(5*time.Minute, "rollcall critical: receiver slack keeps failing")
		if pings := p.take("ping"); len(pings) != 0 {
			c.t.Errorf("got %d pings, want none", len(pings))
		}

		for _, n := range c.nodes {
			if tasks := n.failing.List(); len(tasks) != 1 || tasks[0].Minor || strings.Contains(tasks[0].Cause, "postgres") {
				c.t.Errorf("got the failing tasks %+v, want one that is not minor, and quotes no value", tasks)
			}
		}

		if err := c.awaitLeader().Transfer(c.t.Context(), ""); err != nil {
			c.t.Fatal(err)
		}
		p.expect(10 * time.Minute)

		p.specs[2][1][1] = "postgres"
		for _, n := range c.nodes {
			if err := n.SetReceivers(p.specs); err != nil {
				c.t.Fatal(err)
			}
		}
		p.expect(20*time.Second, "receiver slack has stopped failing")
		if pings, tasks := p.take("ping"), c.awaitLeader().failing.List(); len(pings) != 1 || len(tasks) != 0 {
			c.t.Errorf("got %d pings and the failing tasks %+v, want one ping and no task", len(pings), tasks)
		}
	})
}
