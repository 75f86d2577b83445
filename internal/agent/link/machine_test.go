package link

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry/expiry"
)

func TestStopLeavesAndKillExpires(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a, b := c.startAgent("a", "web"), c.startAgent("b", "web")
		if s := a.Stats(); !s.Connected || !s.InSync || s.Failures != 0 || !b.sees("web@a") {
			t.Errorf("%+v; b sees a's service: %v", s, b.sees("web@a"))
		}
		a.stop()
		if err := <-a.ended; err != nil || c.state("web@a") != "" {
			t.Errorf("Run: %v; the service is %q", err, c.state("web@a"))
		}
		a.successor("web").start().awaitReady(time.Second)
		b.kill()
		c.awaitState("web@b", "alive", 0)
		c.awaitState("web@b", "", testTTL+time.Second)
	})
}

func TestStopDuringPartitionIsBounded(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		defer a.partition()()
		began := time.Now()
		if a.stop(); time.Since(began) > leaveLimit {
			t.Errorf("the stop took %v", time.Since(began))
		}
	})
}

func TestRestartContinuesTheEpoch(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web", "old")
		epoch := c.epoch("web@a")
		must(admin.New(c.admin).Drain(t.Context(), "web@a", epoch))
		a.kill()
		sleep(testTTL * 5 / 6) // less than the interval of heartbeats is left
		a.successor("web").start().awaitReady(time.Second)
		sleep(2 * testTTL)
		if c.epoch("web@a") != epoch || c.state("web@a") != "draining" || c.state("old@a") != "" {
			t.Errorf("web is %q with epoch %d, was %d; old is %q", c.state("web@a"), c.epoch("web@a"), epoch, c.state("old@a"))
		}
	})
}

func TestRestartWithAClockThatWentBack(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "old")
		a.kill()
		ahead := wire.NodeUpdate{Epoch: c.epoch("agent:a"), Seq: uint64(time.Now().Add(time.Hour).UnixMilli())}
		if _, _, err := c.admin.Do(t.Context(), http.MethodPut, wire.PathCatalogNodes+"/a", nil, ahead, nil); err != nil {
			t.Fatal(err)
		}
		a.successor("web").start().awaitReady(time.Second)
		c.awaitState("web@a", "alive", 0)
	})
}

func TestSecondAgentIsRefused(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		first := c.startAgent("a", "web")
		epoch := c.epoch("web@a")
		stranger, clone := c.newAgent("a"), c.newAgent("a")
		if err := os.CopyFS(clone.config.Dir, os.DirFS(first.config.Dir)); err != nil {
			t.Fatal(err)
		}
		for _, second := range []*agent{stranger, clone} {
			second.start().awaitError(`another agent has this name (at "10.0.1.1"): stop that one, or choose another name with --node`)
		}
		if c.epoch("web@a") != epoch || !first.Stats().InSync {
			t.Errorf("the first agent was disturbed: %+v", first.Stats())
		}
		c.grant("agent:b")
		c.newAgent("b").start().awaitError("belongs to another program")
	})
}

func TestPerfectClonesDoNotShareAName(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		first := c.startAgent("a", "web")
		sleep(time.Second)

		// Real clones have a disk each. These share the seed's file, so the first must write it last.
		first.intercept(func(r request) error {
			if r.isCopy() {
				sleep(100 * time.Millisecond)
			}
			return nil
		})
		first.successor("api").start().awaitReady(time.Second)
		first.awaitError("a copy of this agent's data directory")
		first.successor("web").start().awaitError("another agent has this name")
		c.awaitState("api@a", "alive", 0)
		c.awaitState("web@a", "", 0)
	})
}

func TestAgentWithoutDirOutwaitsItsPredecessor(t *testing.T) {
	hold := []expiry.Protection{{NS: wire.DefaultNS, Threshold: 0.1, MinPopulation: 2, MaxHold: time.Hour, Window: time.Minute}}
	for name, cfg := range map[string]config.Config{"expired": {}, "held": {Protection: hold}} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, cfg, func(t *testing.T, c *cluster) {
				a, b := c.startAgent("a", "old"), c.startAgent("b")
				a.kill()
				b.kill()
				c.newAgent("a", "web").start().awaitReady(testTTL + 2*time.Second)
				c.awaitState("web@a", "alive", 0)
				c.awaitState("old@a", "", 0)
			})
		})
	}
}

func TestRefusalsAtTheStartSayWhatToDo(t *testing.T) {
	inCluster(t, 1, config.Config{Consul: config.Consul{Node: "Shared"}}, func(t *testing.T, c *cluster) {
		const create = "rollcall token create --role service --ns default --id agent:a"
		for _, tc := range []struct {
			want   string
			filter func(request) error
		}{
			{create, refuse(wire.CodeUnauthenticated, anyRequest)},
			{create, refuse(wire.CodeForbidden, func(r request) bool { return r.method == "PUT" })},
			{create, refuse(wire.CodeForbidden, request.isCopy)},
			{"by the test", refuse(wire.CodeInvalidRequest, request.isCopy)},
		} {
			a := c.newAgent("a")
			a.intercept(tc.filter)
			a.start().awaitError(tc.want)
			c.awaitState("agent:a", "", 0)
		}
		c.newAgent("shared").start().awaitError("--node")
		a := c.newAgent("a")
		a.config.Datacenter = "west"
		a.start().awaitError("--consul-datacenter dc1")
	})
}

func TestAgentComesBack(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a", "web")
		heal := a.partition()
		a.start()
		sleep(50 * time.Second)
		if _, _, known := a.Contact(); known || strings.Count(a.logged(), "WARN") != 1 {
			t.Errorf("known: %v; want one warning", known)
		}
		heal()
		a.awaitReady(testTTL)

		t.Log("after an eviction")
		must(admin.New(c.admin).Evict(t.Context(), "agent:a"))
		c.awaitState("web@a", "alive", 3*time.Second)

		t.Log("after a partition")
		heal = a.partition()
		a.set("api", "passing")
		c.awaitState("web@a", "", testTTL+time.Second)
		heal()
		c.awaitState("web@a", "alive", testTTL)
		c.awaitState("api@a", "alive", 0)

		t.Log("after its token was refused")
		a.intercept(refuse(wire.CodeUnauthenticated, anyRequest))
		sleep(2 * testTTL)
		a.intercept(nil)
		c.awaitState("web@a", "alive", testTTL)

		t.Log("not if another agent has the name")
		heal = a.partition()
		c.newAgent("a", "other").start().awaitReady(2 * testTTL)
		heal()
		a.awaitError("another agent has this name")
		c.awaitState("other@a", "alive", 0)
	})
}

func TestAgentComesBackAfterARestore(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "old")
		backup, _, err := c.admin.Do(t.Context(), http.MethodGet, wire.PathCluster+"/snapshot", nil, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		a.stop()
		a = a.successor("web").start().awaitReady(time.Second)
		must(c.nodes[0].Restore(t.Context(), bytes.NewReader(backup), true))
		c.awaitState("old@a", "alive", 0)
		c.awaitState("web@a", "alive", time.Minute)
		eventually(t, time.Second, "the agent sees its service only", func() bool { return a.sees("web@a") && !a.sees("old@a") })
	})
}

func TestLateHeartbeatOfThePredecessorIsNoOtherAgent(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "old")
		a.kill()
		next := a.successor("web")
		next.config.Address = "192.0.2.7"
		next.start()
		sleep(testTTL / 2)
		late := wire.Heartbeat{Epoch: c.epoch("agent:a"), Seq: 1}
		if _, _, err := c.admin.Do(t.Context(), http.MethodPost, wire.PathLeases+"/agent:a/heartbeat", nil, late, nil); err != nil {
			t.Fatal(err)
		}
		next.awaitReady(testTTL + time.Second)
	})
}

func TestRestartWithAnotherTTL(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a", "web")
		a.config.TTL = time.Hour
		a.start().awaitReady(time.Second)
		a.kill()
		a = a.successor("web").start().awaitReady(time.Second)
		sleep(2 * testTTL)
		c.awaitState("web@a", "alive", 0)
		a.kill()
		c.awaitState("web@a", "", testTTL+time.Second)
	})
}

func TestAgentWaitsForANodeThatServesNoAgents(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a", "web")
		a.intercept(refuse(wire.CodeNotFound, anyRequest))
		a.start()
		sleep(2 * testTTL)

		a.intercept(refuse(wire.CodeNotFound, request.isCopy))
		sleep(2 * testTTL)

		a.intercept(nil)
		a.awaitReady(testTTL)
	})
}

func TestLeaseOutlastsANewAddressAndARestart(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		epoch := c.epoch("agent:a")
		a.SetAddress("192.0.2.7")
		sleep(time.Second)
		a.kill()
		next := a.successor("web")
		next.config.Address = "192.0.2.7"
		next.start().awaitReady(time.Second)
		if l, err := c.admin.Lease(t.Context(), "agent:a"); err != nil || l.Epoch != epoch || l.Meta[metaAddress] != "192.0.2.7" {
			t.Errorf("the lease is %+v, %v; want the epoch %d at the new address", l, err, epoch)
		}
	})
}

func TestOnlyTheSameBootContinuesTheEpoch(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		epoch := c.epoch("agent:a")
		a.kill()

		next := a.successor("web")
		next.config.Boot = "another"
		next.start().awaitReady(testTTL + 2*time.Second)
		if c.epoch("agent:a") == epoch {
			t.Error("the agent has continued the lease of another boot")
		}
	})
}
