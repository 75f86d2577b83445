package link

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

func (a *agent) disconnect() (heal func()) {
	a.intercept(func(request) error { return errors.New("connection refused") })
	for _, host := range a.c.hosts {
		a.c.peers.Reset(a.host, host)
	}
	return func() { a.intercept(nil) }
}

// kindsOfCuts cut an agent off, and return what heals that.
var kindsOfCuts = map[string]func(a *agent) func(){
	"silent":  (*agent).partition,
	"refused": (*agent).disconnect,
	"compacted": func(a *agent) func() {
		a.disconnect()
		var once sync.Once
		return func() {
			a.intercept(func(r request) (err error) {
				if isPoll(r) {
					once.Do(func() { err = wire.NewProblem(wire.CodeCompacted, "by the test") })
				}
				return err
			})
		}
	},
}

// grantWeb registers an instance that nobody renews.
func (c *cluster) grantWeb(id string, ttl time.Duration) {
	must(c.admin.Grant(c.t.Context(), id, wire.Registration{Service: "web", Address: "192.0.2.1", TTLMS: ttl.Milliseconds()}, clientsdk.GrantOptions{}))
}

func eachCut(t *testing.T, f func(t *testing.T, c *cluster, cut func(*agent) func(), keep time.Duration)) {
	t.Parallel()
	for name, cut := range kindsOfCuts {
		for _, keep := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(name, keep), func(t *testing.T) {
				inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) { f(t, c, cut, keep) })
			})
		}
	}
}

func TestCutsChangeNoList(t *testing.T) {
	eachCut(t, func(t *testing.T, c *cluster, cut func(*agent) func(), keep time.Duration) {
		b, a := c.newAgent("m2", "b").serve(keep), c.newAgent("m1", "a").serve(keep)
		a.want(time.Second, "", "a b")
		onA, onB := a.watch(), b.watch()
		for _, length := range []time.Duration{testTTL * 2 / 3, testTTL * 5 / 6, 2 * testTTL, 8 * testTTL} {
			healA, healB := cut(a.agent), cut(b.agent)
			sleep(length)
			healA()
			sleep(time.Second)
			healB()
			sleep(2 * testTTL)
		}
		a.wantLists(onA, "a b")
		b.wantLists(onB, "a b")
	})
}

func TestOnlyExpiriesWaitAfterACut(t *testing.T) {
	eachCut(t, func(t *testing.T, c *cluster, cut func(*agent) func(), keep time.Duration) {
		dies, lives := c.newAgent("m2", "dies").serve(keep), c.newAgent("m3", "fails", "goes").serve(keep)
		c.grantWeb("native", testTTL)
		a := c.newAgent("m1").serve(keep)
		heal := cut(a.agent)
		dies.kill()
		sleep(pollWait + time.Second) // a poll that is under way would show it
		c.grantWeb("unseen", testTTL)
		lives.set("fails", catalog.Critical)
		lives.put(catalog.ServiceKey("m3", "goes"), nil)
		a.want(2*testTTL, "passing", "dies fails goes native")
		heal()
		eventually(t, testTTL, "contact", a.hasLeader)
		a.want(testTTL/2, "passing", "dies native")

		t.Log("a second cut begins before the TTL is over")
		heal = cut(a.agent)
		a.want(3*testTTL, "passing", "dies native")
		heal()
		eventually(t, testTTL, "contact", func() bool { return a.hasLeader() && a.Stats().InSync })
		a.want(0, "passing", "dies native")
		a.want(testTTL+time.Second, "passing", "")

		t.Log("without a cut, an expiry does not wait")
		lives.set("fails", catalog.Passing)
		a.want(time.Second, "passing", "fails")
		lives.kill()
		a.want(testTTL+time.Second, "passing", "")
	})
}

func TestOwnServicesWinOverTheView(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1", "a", "b", "drained").serve(0)
		must(admin.New(c.admin).Patch(t.Context(), "drained@m1", wire.Patch{Epoch: c.epoch("drained@m1"), State: new("draining")}))
		sleep(time.Second)
		watched, heal := a.watch(), a.partition()
		for _, step := range []func(){
			func() { a.set("a", catalog.Critical) }, func() { a.set("c", catalog.Passing) }, func() { a.put(catalog.ServiceKey("m1", "b"), nil) }, heal,
		} {
			step()
			sleep(2 * testTTL)
		}
		a.wantLists(watched, "a b drained:critical", "a:critical b drained:critical", "a:critical b c drained:critical", "a:critical c drained:critical")
	})
}

func TestHeldInstancesAreServedWhenNoneIsAlive(t *testing.T) {
	for fallback, want := range map[bool][3]string{
		true:  {"b d", "b c:critical d", "a b:critical c:critical d:critical"},
		false: {"", "b:warning c:warning:critical d:warning", "a b:warning c:warning:critical d:warning"},
	} {
		rule := config.Protection{Service: catalog.AgentService, Threshold: 0.1, MinPopulation: 2, Fallback: fallback}
		t.Run(fmt.Sprint(fallback), func(t *testing.T) {
			inCluster(t, 1, config.Config{Protection: []config.Protection{rule}}, func(t *testing.T, c *cluster) {
				a, b := c.newAgent("m1", "a").serve(0), c.newAgent("m2", "b", "d").serve(0)
				b.set("c", catalog.Critical)
				b.flush()
				b.partition()
				c.awaitState("b@m2", "held", 2*testTTL)
				a.want(time.Second, "passing", "a")
				a.want(0, "", want[2])
				a.want(0, "passing&filter=Node.Node==m2", want[0])
				a.put(catalog.ServiceKey("m1", "a"), nil)
				a.want(time.Second, "passing", want[0])
				a.want(0, "", want[1])
			})
		})
	}
}

func TestAStoppingAgentFailsBlockedQueries(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1", "a").serve(0)
		watched := a.watch()
		a.kill()
		sleep(time.Second)
		if got := watched(); len(got) != 2 || !strings.HasPrefix(got[1], "Shutting down") {
			t.Errorf("the watcher got %q", got)
		}
	})
}

func TestAShortCutDelaysNoLongTTL(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1").serve(0)
		c.grantWeb("n", time.Minute)
		a.want(45*time.Second, "", "n")
		heal := a.disconnect()
		sleep(testTTL)
		heal()
		a.want(10*time.Second, "", "")
	})
}

func TestAnIndexFromBeforeARestartHidesNoChange(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1", "a").serve(0)
		a.disconnect()
		for i := range 12 {
			a.set("a", catalog.Statuses[i%3])
			sleep(time.Millisecond)
		}
		index := a.index("health/service/web")
		a.kill()
		a = a.successor("a").serve(0)
		for i := range 20 {
			c.grant(fmt.Sprint("other", i))
		}
		began := time.Now()
		if a.want(time.Second, "index="+index, "a"); time.Since(began) > testTTL {
			t.Errorf("the query blocked for %v", time.Since(began))
		}
	})
}

func TestAnAgentNeverServesItsDrainedService(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1", "d").serve(time.Hour)
		must(admin.New(c.admin).Patch(t.Context(), "d@m1", wire.Patch{Epoch: c.epoch("d@m1"), State: new("draining")}))
		sleep(time.Second)
		a.stop()
		next := a.successor("d")
		next.intercept(func(r request) error {
			if r.isCopy() {
				sleep(20 * time.Millisecond)
			}
			return nil
		})
		a = next.serve(time.Hour)
		a.want(0, "passing", "")
		sleep(time.Second)
		watched := a.watch()
		a.send(t.Context(), "PUT", "catalog/deregister", `{"Node":"m1"}`)
		sleep(2 * testTTL)
		a.wantLists(watched, "d:critical")
	})
}

func TestListsOfChecksFallBackOnHeldInstances(t *testing.T) {
	rule := config.Protection{Service: "web", Threshold: 0.1, MinPopulation: 2, Fallback: true}
	inCluster(t, 1, config.Config{Protection: []config.Protection{rule}}, func(t *testing.T, c *cluster) {
		a := c.newAgent("m1").serve(0)
		c.grantWeb("x", testTTL)
		c.grantWeb("y", 2*testTTL)
		for _, warnings := range []int{1, 0} {
			sleep(testTTL + time.Second)
			for _, path := range []string{"health/state/any", "health/checks/web"} {
				if body := a.send(t.Context(), "GET", path, "").Body.String(); strings.Count(body, `"warning"`) != warnings {
					t.Errorf("%s: %s, want %d warnings", path, body, warnings)
				}
			}
		}
		a.want(0, "passing", "x y")
	})
}

func TestTheEndOfAHoldReachesAgents(t *testing.T) {
	rule := config.Protection{Service: catalog.AgentService, Threshold: 0.1, MinPopulation: 2}
	inCluster(t, 1, config.Config{Protection: []config.Protection{rule}}, func(t *testing.T, c *cluster) {
		a, b := c.startAgent("m1"), c.startAgent("m2", "b")
		isHeld := func() bool { return locked(a, func() bool { return a.leases["b@m2"].HeldReason != "" }) }
		heal := b.partition()
		eventually(t, 2*testTTL, "the hold", isHeld)
		heal()
		eventually(t, testTTL, "its end", func() bool { return !isHeld() })
	})
}

func TestDrainsOutlastACut(t *testing.T) {
	eachCut(t, func(t *testing.T, c *cluster, cut func(*agent) func(), keep time.Duration) {
		machine, service := c.newAgent("m1", "a").serve(keep), c.newAgent("m2", "b", "c").serve(keep)
		sleep(time.Second)
		for _, id := range []string{"agent:m1", "b@m2"} {
			must(admin.New(c.admin).Drain(c.t.Context(), id, c.epoch(id)))
		}
		for range 2 {
			healMachine, healService := cut(machine.agent), cut(service.agent)
			c.awaitState("a@m1", "", 2*testTTL)
			c.awaitState("b@m2", "", 2*testTTL)
			healMachine()
			healService()
			sleep(2 * testTTL)
			for id, want := range map[string]string{"agent:m1": "draining", "a@m1": "draining", "b@m2": "draining", "c@m2": "alive"} {
				c.awaitState(id, want, time.Second)
			}
		}
	})
}

func TestEachRunOfAContainerGetsItsOwnLease(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a, key := c.startAgent("m1"), catalog.ServiceKey("m1", "web")
		for _, r := range []catalog.Record{{Run: 1}, {Run: 2, Checks: []catalog.Check{{ID: "up", Status: catalog.Critical}}}, {Run: 2, Failure: "exit code 3"}} {
			r.Service = &catalog.Service{ID: "web", Service: "web"}
			a.put(key, &r)
			a.flush()
		}
		var history []string
		for _, e := range must(admin.New(c.admin).History(c.t.Context(), "web@m1", 0, clientsdk.Linearizable)) {
			if history = append(history, e.Type); e.Certificate != nil && e.Certificate.Failed {
				history = append(history, e.Certificate.Reason)
			}
		}
		if got, want := strings.Join(history, ", "), "left, exit code 3, registered, left, registered"; got != want {
			t.Errorf("the history, newest first, is %q, want %q", got, want)
		}
	})
}

func TestDrainEndsWithTheRunOfAContainer(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("m1")
		put := func(started time.Time) {
			a.put(catalog.ServiceKey("m1", "web"), &catalog.Record{Service: &catalog.Service{ID: "web", Service: "web"}, Run: started.UnixNano()})
		}
		drain := func() { must(admin.New(c.admin).Drain(t.Context(), "web@m1", c.epoch("web@m1"))) }
		put(time.Now())
		a.flush()

		t.Log("the cluster misses the stop between two runs")
		drain()
		sleep(time.Second)
		put(time.Now())
		a.flush()
		c.awaitState("web@m1", "alive", 0)

		t.Log("the same run returns after a cut")
		drain()
		heal := a.partition()
		c.awaitState("web@m1", "", 2*testTTL)
		heal()
		c.awaitState("web@m1", "draining", 2*testTTL)

		t.Log("a later run does")
		heal = a.partition()
		c.awaitState("web@m1", "", 2*testTTL)
		sleep(time.Second)
		put(time.Now())
		heal()
		c.awaitState("web@m1", "alive", 2*testTTL)
	})
}
