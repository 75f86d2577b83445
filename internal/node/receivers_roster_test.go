package node

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident/receivers"
)

func TestEveryNodeNamesTheReceiversOfTheLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.start(3, "n1", "n2", "n3")
		c.awaitReady()
		leader := c.awaitLeader()

		configure := func(specs ...receivers.Spec) {
			if err := leader.SetReceivers(specs); err != nil {
				c.t.Fatal(err)
			}
		}
		expect := func(ns, want string) {
			c.t.Helper()
			sleep(2 * time.Second)
			for name, n := range c.nodes {
				if got, _ := json.Marshal(n.incidents.Snapshot().ReceiversOf(ns)); string(got) != want {
					c.t.Errorf("%s says of %s: %s, want %s", name, ns, got, want)
				}
			}
		}
		expect("shop", `{"receivers":[{"name":"webhook","format":"webhook"}]}`)

		configure(receivers.Spec{{"ping", "http://ping/hush"}},
			receivers.Spec{{"slack", "http://slack/hush"}, {"name", "ops"}, {"namespace", "default"}, {"severity", "critical"}},
			receivers.Spec{{"ntfy", "http://ntfy/hush"}, {"namespace", "shop"}, {"tag", "secret"}})
		expect("shop", `{"receivers":[{"name":"ntfy","format":"ntfy","filtered":true}]}`)
		expect("other", `{"receivers":[]}`)

		p.respond("slack", http.StatusBadGateway)
		c.grantLease(leader, "web-1", time.Second)
		sleep(2 * time.Minute) // the grace of the outage, and then that of the receiver
		expect("default", `{"receivers":[{"name":"ops","format":"slack","severity":"critical","failing":true}]}`)

		configure()
		expect("default", `{"receivers":[]}`)

		c.killNode(leader)
		delete(c.nodes, leader.name)
		sleep(10 * time.Second)
		expect("default", `{"receivers":[{"name":"webhook","format":"webhook"}]}`)
	})
}
