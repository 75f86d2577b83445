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

// crowdBench is a leader whose wall clock runs with its lease clock. It expires what is due, and notes when.
type crowdBench struct {
	*testbed.TickingBench
	epochs  map[string]uint64
	seqs    map[string]uint64
	expired map[uint64]time.Duration // by epoch
	began   time.Duration            // the times of a script count from here
}

func newCrowdBench(t *testing.T) *crowdBench {
	c := &crowdBench{
		TickingBench: testbed.NewTickingBench(t),
		epochs:       map[string]uint64{},
		seqs:         map[string]uint64{},
		expired:      map[uint64]time.Duration{},
	}
	c.do(&SetRules{Level: core.LatestRules})
	return c
}

func (c *crowdBench) do(command Command) Result {
	c.T.Helper()
	c.Wall = 1_000_000 + c.Mono.Milliseconds()
	result := c.Entry(command).Results[0]
	if result.Code != core.OK {
		c.T.Fatalf("%T: got code %v, want OK", command, result.Code)
	}
	return result
}

func (c *crowdBench) add(id string, ttl time.Duration, spec lease.Spec) {
	c.T.Helper()
	c.epochs[id] = c.do(&Grant{NS: "ns", ID: id, TTL: uint32(ttl.Milliseconds()), Spec: spec}).Lease.Epoch
}

// addPeople registers the devices p0, p1 and so on, each with an owner of its own.
func (c *crowdBench) addPeople(count int, ttl time.Duration) {
	for i := range count {
		c.add(fmt.Sprint("p", i), ttl, lease.Spec{Owner: fmt.Sprint("owner", i)})
	}
}

func (c *crowdBench) childOf(id string) lease.Parent {
	return lease.Parent{ID: id, Epoch: c.epochs[id]}
}

func (c *crowdBench) renew(ids ...string) {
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
func (c *crowdBench) runTo(at time.Duration) {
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
func (c *crowdBench) changeLeader() {
	c.At.Term++
	c.Serve()
	c.began = c.Mono
}

// loseFollower starts the script's time anew, too.
func (c *crowdBench) loseFollower() {
	c.R.Expiry().ObserveCommits(c.Mono, expiry.Uncommitted{LostFollower: true})
	c.began = c.Mono
}

// trickle renews p0, p1 and so on once: the first at a time, and each further one a gap later.
func (c *crowdBench) trickle(count int, first, gap time.Duration) {
	c.T.Helper()
	for i := range count {
		c.runTo(first + time.Duration(i)*gap)
		c.renew(fmt.Sprint("p", i))
	}
}

func (c *crowdBench) checkExpiry(id string, want time.Duration) {
	c.T.Helper()
	c.runTo(want + slack)

	at, expired := c.expired[c.epochs[id]]
	if got := at - c.began; !expired || got < want || got > want+slack {
		c.T.Errorf("%s: got expiry %t at %v, want it at %v", id, expired, got, want)
	}
}

const (
	crowdTTL = 10 * time.Second
	onTime   = crowdTTL + 100*ms // when a silent lease expires without a crowd
)

func TestDevicesWaitWhileACrowdReturns(t *testing.T) {
	interruptions := map[string]func(*crowdBench){
		"new leader":    (*crowdBench).changeLeader,
		"lost follower": (*crowdBench).loseFollower,
	}
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			c := newCrowdBench(t)
			c.addPeople(31, crowdTTL)
			interrupt(c)

			c.trickle(30, time.Second, time.Second)

			c.checkExpiry("p0", time.Second+onTime) // it has returned, so its next silence counts in full
			c.checkExpiry("p30", 2*30*time.Second)
		})
	}
}

func TestDevicesWaitAtLeastOneTTLAfterALateReturn(t *testing.T) {
	c := newCrowdBench(t)
	c.addPeople(4, crowdTTL)
	c.changeLeader()

	c.trickle(3, 6*time.Second, 0)

	c.checkExpiry("p3", 6*time.Second+crowdTTL)
}

func TestOnlyUndeclaredDevicesWaitForACrowd(t *testing.T) {
	c := newCrowdBench(t)
	c.addPeople(20, crowdTTL)
	c.add("instance", crowdTTL, lease.Spec{Service: "web"})
	c.add("owned-server", crowdTTL, lease.Spec{Owner: "team", Service: "web", Address: "10.0.0.1"})
	c.add("declared", crowdTTL, lease.Spec{Owner: "declared"})
	c.add("job", crowdTTL, lease.Spec{Owner: "ops", Pinged: true})
	for _, parent := range []string{"gateway", "laptop", "tab"} {
		c.add(parent, crowdTTL, lease.Spec{Owner: parent})
	}
	c.add("valve", 0, lease.Spec{Parent: c.childOf("gateway")})
	c.add("preview", 0, lease.Spec{Parent: c.childOf("laptop"), Service: "web", Address: "10.0.0.2"})
	c.add("seat", 0, lease.Spec{Parent: c.childOf("tab"), Service: "lobby"})
	c.add("upload", crowdTTL, lease.Spec{Parent: c.childOf("tab")})
	c.do(&WriteIncidents{Records: []tables.Record{testbed.Declaring("declared", "{}"), testbed.Declaring("valve", "{}")}})
	lock := Grant{NS: "ns", ID: "report:tab", TTL: uint32(crowdTTL.Milliseconds()), Spec: lease.Spec{Owner: "tab"}}
	c.epochs[lock.ID] = c.do(&Contend{Grant: lock, Limit: 1}).Lease.Epoch
	c.changeLeader()

	c.trickle(20, time.Second, time.Second)

	for _, id := range []string{"instance", "owned-server", "declared", "gateway", "laptop", "upload", lock.ID} {
		c.checkExpiry(id, onTime)
	}
	if _, expired := c.expired[c.epochs["job"]]; !expired {
		t.Error("the job waits for the crowd, want it expired")
	}
	c.checkExpiry("tab", 2*20*time.Second)
}

func TestCrowdCountsTowardsMassExpiryProtection(t *testing.T) {
	c := newCrowdBench(t)
	c.R.Expiry().Protect([]expiry.Protection{{NS: "ns", Threshold: 0.3, MinPopulation: 20, MaxHold: time.Minute, Window: time.Minute}})
	c.addPeople(20, crowdTTL)
	c.add("instance", crowdTTL, lease.Spec{Service: "web"})
	c.changeLeader()

	c.trickle(3, 6*time.Second, 0)

	c.runTo(onTime - expiry.TickEvery)
	c.Mono += 2 * expiry.TickEvery
	c.R.Expiry().Tick(c.Mono)

	expiry, holds := testbed.Judge(c.R, c.Mono, 100, c.Waiting)
	if expiry != nil || len(holds) != 1 || len(holds[0].Expirations) != 18 {
		t.Errorf("got expiry %+v and %d holds, want one hold of the instance and 17 devices", expiry, len(holds))
	}
}

func TestNobodyWaitsWithoutACrowd(t *testing.T) {
	scripts := map[string]func(c *crowdBench){
		"everybody returns in time": func(c *crowdBench) {
			c.changeLeader()
			c.trickle(5, crowdTTL/2-4*expiry.TickEvery, expiry.TickEvery)
		},
		"two phones are late": func(c *crowdBench) {
			c.changeLeader()
			c.trickle(2, 8*time.Second, time.Second)
		},
		"the tabs of one person are late": func(c *crowdBench) {
			tabs := []string{"tab1", "tab2", "tab3", "tab4"}
			for _, id := range tabs {
				c.add(id, crowdTTL, lease.Spec{Owner: "ann"})
			}
			c.changeLeader()
			c.runTo(9 * time.Second)
			c.renew(tabs...)
		},
		"instances are late": func(c *crowdBench) {
			instances := []string{"web1", "web2", "web3", "web4"}
			for _, id := range instances {
				c.add(id, crowdTTL, lease.Spec{Service: "web"})
			}
			c.changeLeader()
			c.runTo(9 * time.Second)
			c.renew(instances...)
		},
		"late phones of two terms": func(c *crowdBench) {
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
			c := newCrowdBench(t)
			c.addPeople(5, crowdTTL)
			c.add("dead", crowdTTL, lease.Spec{Owner: "gone"})

			script(c)

			c.checkExpiry("dead", onTime)
		})
	}
}

func TestLateDevicesAreNoCrowdWithoutAnInterruption(t *testing.T) {
	c := newCrowdBench(t)
	c.runTo(time.Second)
	c.began = c.Mono
	c.addPeople(6, crowdTTL)

	c.trickle(5, 9*time.Second, 0)

	c.checkExpiry("p5", onTime)
}

func TestSensorsThatAlwaysReportLateAreNoCrowd(t *testing.T) {
	const ttl, period = time.Minute, 50 * time.Second
	c := newCrowdBench(t)
	c.addPeople(5, ttl)
	for round := range 3 {
		c.trickle(5, time.Duration(round+1)*period, 0)
	}
	c.add("dead", ttl, lease.Spec{Owner: "gone"})
	c.changeLeader()

	c.trickle(5, period, time.Second)

	c.checkExpiry("dead", ttl+100*ms)
}

func TestCrowdDelaysExpiryForTwoMinutesAtMost(t *testing.T) {
	c := newCrowdBench(t)
	c.addPeople(120, crowdTTL)
	c.add("slow", 5*time.Minute, lease.Spec{Owner: "slow"})
	c.changeLeader()

	c.trickle(119, time.Second, time.Second)

	c.checkExpiry("p119", 2*time.Minute)
	c.checkExpiry("slow", 5*time.Minute+100*ms)
}

func TestNewLeaderInheritsNoCrowd(t *testing.T) {
	c := newCrowdBench(t)
	c.addPeople(3, time.Minute)
	c.changeLeader()
	c.trickle(3, 40*time.Second, 0) // devices would wait for another minute
	c.add("brief", crowdTTL, lease.Spec{Owner: "brief"})

	c.changeLeader()

	c.checkExpiry("brief", onTime)
}
