package expiry_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

// stallAge lets one commit take some time, and returns the age at which it became a stall, or 0.
func stallAge(c *testbed.TickingBench, took time.Duration) (first time.Duration) {
	for age := expiry.TickEvery; age <= took; age += expiry.TickEvery {
		c.Tick()
		if c.R.Expiry().ObserveCommits(c.Mono, expiry.Uncommitted{InFlight: age}) && first == 0 {
			first = age
		}
	}
	c.R.Expiry().ObserveCommits(c.Mono, expiry.Uncommitted{})
	return first
}

func TestStallLimitFollowsRecentCommits(t *testing.T) {
	c := testbed.NewTickingBench(t)
	for i, step := range []struct {
		times      int
		took, want time.Duration
	}{
		{1, 380 * ms, 0},
		{1, time.Second, expiry.StallAfter},
		{100, time.Second, 0},
		{1, 8 * time.Second, 2 * time.Second},
		{1, 12 * time.Second, expiry.MaxCommitTime},
		{301, 100 * ms, 0},
		{1, time.Second, expiry.StallAfter},
	} {
		for range step.times {
			if got := stallAge(c, step.took); got != step.want {
				t.Fatalf("step %d: a commit of %v stalls after %v, want %v", i, step.took, got, step.want)
			}
		}
	}
}

func TestStallsBeforeARenewalAreNotReported(t *testing.T) {
	c := testbed.NewTickingBench(t)
	for i := range 2 * expiry.StallsKept {
		if i == 2*expiry.StallsKept-100 {
			hold(c, "a", 10_000)
		}
		runFor(c, expiry.TickEvery)
		stallCommitsFor(c, expiry.TickEvery)
	}
	if _, x := runUntilDue(c, time.Minute); x.StallMS != 2000 {
		t.Errorf("StallMS is %d after 100 stalls of 20 ms", x.StallMS)
	}
}

// Until a decision is applied, its leases count neither as due nor as expired. Further
// decisions in that time could expire a whole service without reaching the threshold.
func TestProtectionWaitsForASlowCommit(t *testing.T) {
	f := newFleet(t, 0, third)
	stallAge(f.TickingBench, 2*time.Second)
	stallAge(f.TickingBench, expiry.DelayTicks*expiry.TickEvery)
	f.grantLease(0, "web")
	runUntilDue(f.TickingBench, 2*time.Second)
	runFor(f.TickingBench, 4*time.Second)
	runUntilDue(f.TickingBench, 3*time.Second) // the decision was lost
}

func TestBacklogStallsFromOneSlowCommitToTheNext(t *testing.T) {
	const commit, slowFor = time.Second, 5 * time.Second
	r := NewReplica("n1")
	for now := time.Duration(0); now < 2*slowFor; now += 20 * time.Millisecond {
		u := expiry.Uncommitted{Backlog: true}
		if now < slowFor {
			u.InFlight = now % commit
		}
		r.Expiry().Tick(now)
		stalled := r.Expiry().ObserveCommits(now, u)
		if !stalled && now >= expiry.StallAfter && now < slowFor || stalled && now > slowFor+commit {
			t.Fatalf("at %v: stalled %v", now, stalled)
		}
	}
}

func TestRetriedHeartbeatGivesAChildNoDeadline(t *testing.T) {
	c := testbed.NewTickingBench(t)
	c.ApplyOne(&SetRules{Level: core.PresenceRules})
	parent := lease.Parent{ID: "parent", Epoch: hold(c, "parent", 1000)}
	r, _ := c.ApplyOne(&Grant{NS: "ns", ID: "child", Spec: lease.Spec{Parent: parent}})
	c.Beat(r.Lease.Epoch, 1)
	c.R.Expiry().ObserveCommits(c.Mono, expiry.Uncommitted{Oldest: time.Second})
	if code := c.Beat(r.Lease.Epoch, 1).Code; code != core.Duplicate {
		t.Fatalf("the retry has the code %v, want Duplicate", code)
	}
	for seq := range uint64(20) {
		c.Beat(parent.Epoch, seq+1)
		for range 500 * ms / expiry.TickEvery {
			if x := c.Tick(); x != nil {
				t.Fatalf("at %v, while the parent renews, %+v is due; the child has the epoch %d", c.Mono, x.Expirations, r.Lease.Epoch)
			}
		}
	}
	if _, x := runUntilDue(c, time.Minute); len(x.Expirations) != 1 || x.Expirations[0].Epoch != parent.Epoch {
		t.Errorf("after the parent fell silent, %+v is due, want only its epoch %d", x.Expirations, parent.Epoch)
	}
}
