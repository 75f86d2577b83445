package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/recovery"
)

// TestANonVoterIsRecovered: the majority is lost, and a spare or an edge continues with its
// state. One voter that still runs is no majority, since the node adds no vote to it.
func TestANonVoterIsRecovered(t *testing.T) {
	for name, cfg := range map[string]config.Config{"spare": {BootstrapExpect: 3}, "edge": {BootstrapExpect: 3, Edge: true}} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				survivor := c.startNodeAt(name, "10.0.0.8", cfg)
				c.awaitReady()
				g := c.grantLease(survivor, "web-1", time.Hour)
				sleep(5 * time.Second)
				survivor.stopAndCheck(t)
				delete(c.nodes, name)
				c.killNode(c.nodes["n1"])
				if _, err := c.openRecovery(name); !errors.Is(err, recovery.ErrNotRecovered) || !strings.Contains(err.Error(), "n2, n3; they are a majority") {
					t.Fatalf("with two voters of three: %v", err)
				}
				c.killNode(c.nodes["n2"])

				survivor = c.startNodeAt(name, "10.0.0.8", cfg)
				sleep(5 * time.Second)
				if b, err := survivor.Backup(); err != nil || b.Close() != nil {
					t.Errorf("a backup after a restart without a quorum: %v", err)
				}
				c.killNode(survivor)

				r, err := c.openRecovery(name)
				if err != nil {
					t.Fatal(err)
				}
				if r.Votes || len(r.Voters) != 3 || len(r.Answers) != 1 {
					t.Errorf("votes: %v, voters %v, answers %v", r.Votes, r.Voters, r.Answers)
				}
				_, err = r.Commit()
				if err := errors.Join(err, r.Close()); err != nil {
					t.Fatal(err)
				}
				c.killNode(c.nodes["n3"])
				survivor = c.startNodeAt(name, "10.0.0.8", cfg) // serves even if --edge was left in place
				c.awaitReady()
				sleep(time.Minute)
				c.renewLease(survivor, "web-1", g.Epoch, 1)
				c.mustRequest(survivor, "GET", wire.PathSnapshot, nil, 200)
			})
		})
	}
}
