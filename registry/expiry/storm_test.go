package expiry_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// stormBench is a leader whose wall clock runs with its lease clock. It expires what is due, and notes when.
type stormBench struct {
	*testbed.TickingBench
	epochs  map[string]uint64
	seqs    map[string]uint64
	expired map[uint64]time.Duration // by epoch
	began   time.Duration            // the times of a script count from here
}

func newStormBench(t *testing.T) *stormBench {
	c := &stormBench{
		TickingBench: testbed.NewTickingBench(t),
		epochs:       map[string]uint64{},
		seqs:         map[string]uint64{},
		expired:      map[uint64]time.Duration{},
	}
	c.do(&SetRules{Level: core.LatestRules})
	return c
}

func (c *stormBench) do(command Command) Result {
	c.T.Helper()
	c.Wall = 1_000_000 + c.Mono.Milliseconds()
	result := c.Entry(command).Results[0]
	if result.Code != core.OK {
		c.T.Fatalf("%T: got code %v, want OK", command, result.Code)
	}
	return result
}

func (c *stormBench) add(id string, ttl time.Duration, spec lease.Spec) {
	c.T.Helper()
	c.epochs[id] = c.do(&Grant{NS: "ns", ID: id, TTL: uint32(ttl.Milliseconds()), Spec: spec}).Lease.Epoch
}

// addPeople registers the devices p0, p1 and so on, each with an owner of its own.
func (c *stormBench) addPeople(count int, ttl time.Duration) {
	for i := range count {
		c.add(fmt.Sprint("p", i), ttl, lease.Spec{Owner: fmt.Sprint("owner", i)})
	}
}

func (c *stormBench) childOf(id string) lease.Parent {
	return lease.Parent{ID: id, Epoch: c.epochs[id]}
}

func (c *stormBench) renew(ids ...string) {
	c.T.Helper()
	for _, id := range ids {
		c.seqs[id]++
		renewal := &Renew{Beats: Beats{}.Append(c.epochs[id], c.seqs[id])}
		if code := c.do(renewal).Beats[0].Code; code != core.OK {
			c.T.Fatalf("renewal of %s at %v: got code %v, want OK", id, c.Mono-c.began, code)
		}
	}
}

// runTo ticks until a time of the script.
func (c *stormBench) runTo(at time.Duration) {
	for c.Mono < c.began+at {
		due := c.Tick()
		if due == nil {
			continue
		}
		c.do(due)
		for _, b := range due.Expirations {
			c.expired[b.Epoch] = c.Mono
		}
	}
}

// changeLeader begins a new term, and starts the script's time anew.
func (c *stormBench) changeLeader() {
	c.At.Term++
	c.Serve()
	c.began = c.Mono
}

// loseFollower starts the script's time anew, too.
func (c *stormBench) loseFollower() {
	c.R.Expiry().ObserveCommits(c.Mono, expiry.Uncommitted{LostFollower: true})
	c.began = c.Mono
}

// trickle renews p0, p1 and so on once: the first at a time, and each further one a gap later.
func (c *stormBench) trickle(count int, first, gap time.Duration) {
	c.T.Helper()
	for i := range count {
		c.runTo(first + time.Duration(i)*gap)
		c.renew(fmt.Sprint("p", i))
	}
}

func (c *stormBench) checkExpiry(id string, want time.Duration) {
	c.T.Helper()
	c.runTo(want + slack)

	at, expired := c.expired[c.epochs[id]]
	if got := at - c.began; !expired || got < want || got > want+slack {
		c.T.Errorf("%s: got expiry %t at %v, want it at %v", id, expired, got, want)
	}
}

const (
	stormTTL = 10 * time.Second
	onTime   = stormTTL + 100*ms // when a silent lease expires without a storm
)

func TestDevicesWaitDuringAReconnectStorm(t *testing.T) {
	interruptions := map[string]func(*stormBench){
		"new leader":    (*stormBench).changeLeader,
		"lost follower": (*stormBench).loseFollower,
	}
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			c := newStormBench(t)
			c.addPeople(31, stormTTL)
			interrupt(c)

			c.trickle(30, time.Second, time.Second)

			c.checkExpiry("p0", time.Second+onTime) // it has returned, so its next silence counts in full
			c.checkExpiry("p30", 2*30*time.Second)
		})
	}
}

func TestDevicesWaitAtLeastOneTTLAfterALateReturn(t *testing.T) {
	c := newStormBench(t)
	c.addPeople(4, stormTTL)
	c.changeLeader()

	c.trickle(3, 6*time.Second, 0)

	c.checkExpiry("p3", 6*time.Second+stormTTL)
}

func TestOnlyUndeclaredDevicesWaitForAStorm(t *testing.T) {
	c := newStormBench(t)
	c.addPeople(20, stormTTL)
	c.add("instance", stormTTL, lease.Spec{Service: "web"})
	c.add("owned-server", stormTTL, lease.Spec{Owner: "team", Service: "web", Address: "10.0.0.1"})
	c.add("declared", stormTTL, lease.Spec{Owner: "declared"})
	c.add("job", stormTTL, lease.Spec{Owner: "ops", Pinged: true})
	for _, parent := range []string{"gateway", "laptop", "tab"} {
		c.add(parent, stormTTL, lease.Spec{Owner: parent})
	}
	c.add("valve", 0, lease.Spec{Parent: c.childOf("gateway")})
	c.add("preview", 0, lease.Spec{Parent: c.childOf("laptop"), Service: "web", Address: "10.0.0.2"})
	c.add("seat", 0, lease.Spec{Parent: c.childOf("tab"), Service: "lobby"})
	c.add("upload", stormTTL, lease.Spec{Parent: c.childOf("tab")})
	c.do(&WriteIncidents{Records: []tables.Record{testbed.Declaring("declared", "{}"), testbed.Declaring("valve", "{}")}})
	lock := Grant{NS: "ns", ID: "report:tab", TTL: uint32(stormTTL.Milliseconds()), Spec: lease.Spec{Owner: "tab"}}
	c.epochs[lock.ID] = c.do(&Contend{Grant: lock, Limit: 1}).Lease.Epoch
	c.changeLeader()

	c.trickle(20, time.Second, time.Second)

	for _, id := range []string{"instance", "owned-server", "declared", "gateway", "laptop", "upload", lock.ID} {
		c.checkExpiry(id, onTime)
	}
	if _, expired := c.expired[c.epochs["job"]]; !expired {
		t.Error("the job waits for the storm, want it expired")
	}
	c.checkExpiry("tab", 2*20*time.Second)
}

func TestStormCountsTowardsMassExpiryProtection(t *testing.T) {
	c := newStormBench(t)
	c.R.Expiry().Protect([]expiry.Protection{{NS: "ns", Threshold: 0.3, MinPopulation: 20, MaxHold: time.Minute, Window: time.Minute}})
	c.addPeople(20, stormTTL)
	c.add("instance", stormTTL, lease.Spec{Service: "web"})
	c.changeLeader()

	c.trickle(3, 6*time.Second, 0)

	c.runTo(onTime - expiry.TickEvery)
	c.Mono += 2 * expiry.TickEvery
	c.R.Expiry().Tick(c.Mono)

	expiry, holds := testbed.Decide(c.R, c.Mono, 100, c.Waiting)
	if expiry != nil || len(holds) != 1 || len(holds[0].Expirations) != 18 {
		t.Errorf("got expiry %+v and %d holds, want one hold of the instance and 17 devices", expiry, len(holds))
	}
}

func TestNobodyWaitsWithoutAStorm(t *testing.T) {
	scripts := map[string]func(c *stormBench){
		"everybody returns in time": func(c *stormBench) {
			c.changeLeader()
			c.trickle(5, stormTTL/2-4*expiry.TickEvery, expiry.TickEvery)
		},
		"two phones are late": func(c *stormBench) {
			c.changeLeader()
			c.trickle(2, 8*time.Second, time.Second)
		},
		"the tabs of one person are late": func(c *stormBench) {
			tabs := []string{"tab1", "tab2", "tab3", "tab4"}
			for _, id := range tabs {
				c.add(id, stormTTL, lease.Spec{Owner: "ann"})
			}
			c.changeLeader()
			c.runTo(9 * time.Second)
			c.renew(tabs...)
		},
		"instances are late": func(c *stormBench) {
			instances := []string{"web1", "web2", "web3", "web4"}
			for _, id := range instances {
				c.add(id, stormTTL, lease.Spec{Service: "web"})
			}
			c.changeLeader()
			c.runTo(9 * time.Second)
			c.renew(instances...)
		},
		"late phones of two terms": func(c *stormBench) {
			c.changeLeader()
			c.trickle(2, 6*time.Second, 0)
			c.renew("dead")
			c.changeLeader()
			c.runTo(7 * time.Second)
			c.renew("p2")
		},
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			c := newStormBench(t)
			c.addPeople(5, stormTTL)
			c.add("dead", stormTTL, lease.Spec{Owner: "gone"})

			script(c)

			c.checkExpiry("dead", onTime)
		})
	}
}

func TestLateDevicesAreNoStormWithoutAnInterruption(t *testing.T) {
	c := newStormBench(t)
	c.runTo(time.Second)
	c.began = c.Mono
	c.addPeople(6, stormTTL)

	c.trickle(5, 9*time.Second, 0)

	c.checkExpiry("p5", onTime)
}

func TestSensorsThatAlwaysReportLateAreNoStorm(t *testing.T) {
	const ttl, period = time.Minute, 50 * time.Second
	c := newStormBench(t)
	c.addPeople(5, ttl)
	for round := range 3 {
		c.trickle(5, time.Duration(round+1)*period, 0)
	}
	c.add("dead", ttl, lease.Spec{Owner: "gone"})
	c.changeLeader()

	c.trickle(5, period, time.Second)

	c.checkExpiry("dead", ttl+100*ms)
}

func TestStormDelaysExpiryForTwoMinutesAtMost(t *testing.T) {
	c := newStormBench(t)
	c.addPeople(120, stormTTL)
	c.add("slow", 5*time.Minute, lease.Spec{Owner: "slow"})
	c.changeLeader()

	c.trickle(119, time.Second, time.Second)

	c.checkExpiry("p119", 2*time.Minute)
	c.checkExpiry("slow", 5*time.Minute+100*ms)
}

func TestNewLeaderInheritsNoStorm(t *testing.T) {
	c := newStormBench(t)
	c.addPeople(3, time.Minute)
	c.changeLeader()
	c.trickle(3, 40*time.Second, 0) // devices would wait for another minute
	c.add("brief", stormTTL, lease.Spec{Owner: "brief"})

	c.changeLeader()

	c.checkExpiry("brief", onTime)
}
