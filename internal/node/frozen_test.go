package node

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

func TestSoleVoterServesReadsWhileItsDiskIsFrozen(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const ttl = 6 * time.Second
		voter := c.startNode(1, 1)
		c.awaitReady()
		edge := c.startNodeAt(testNodeID(2), testHost(2), config.Config{Edge: true})
		c.awaitReady()

		held := c.grantLease(voter, "held", ttl)
		c.grantLease(voter, "silent", ttl)
		seq := uint64(0)
		renew := func() answer {
			seq++
			a, err := c.sendRequest(voter, "POST", "/v1/leases/held/heartbeat", wire.Heartbeat{Epoch: held.Epoch, Seq: seq})
			if err != nil {
				t.Fatal(err)
			}
			return a
		}

		voter.disk.close()
		for began := time.Now(); time.Since(began) < 90*time.Second; sleep(ttl / 3) {
			if a := renew(); a.status != 503 {
				t.Fatalf("renewal: got %d %s, want 503", a.status, a.body)
			}
			for _, r := range []*runningNode{voter, edge} {
				for _, path := range []string{"/healthz", "/readyz", "/v1/leases/silent", "/v1/alive?consistency=leader"} {
					c.mustRequest(r, "GET", path, nil, 200)
				}
			}
		}

		var refusal wire.Problem
		c.mustRequest(voter, "PUT", "/v1/leases/late", wire.Registration{TTLMS: 60_000}, 503).decodeInto(t, &refusal)
		if refusal.Code != wire.CodeNoLeader || !strings.HasPrefix(refusal.Detail, "the disk of the only voter") {
			t.Errorf("got %+v, want no_leader that names the disk", refusal)
		}
		if a := c.mustRequest(voter, "GET", wire.PathOverview+"?things=true", nil, 200); !strings.Contains(string(a.body), `"headline":"The disk of the only voter`) {
			t.Errorf("got %s, want a headline that names the disk", a.body)
		}
		if !probeReturns(voter) {
			t.Error("got a blocked probe, want it to pass")
		}

		renew()
		voter.disk.open()
		for range 10 {
			sleep(ttl / 3)
			if a := renew(); a.status != 200 {
				t.Fatalf("renewal after the thaw: got %d %s, want 200", a.status, a.body)
			}
		}
		c.mustRequest(voter, "GET", "/v1/leases/late", nil, 404)
		if got := c.readLease(voter, "silent").State; got != "expired" {
			t.Errorf("the silent lease: got %s, want expired", got)
		}
	})
}
