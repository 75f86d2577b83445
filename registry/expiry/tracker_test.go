package expiry_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

const ms = time.Millisecond

func hold(c *testbed.TickingBench, id string, ttl uint32) uint64 {
	c.T.Helper()
	r, _ := c.ApplyOne(&Grant{NS: "ns", ID: id, TTL: ttl})
	return r.Lease.Epoch
}

// runFor ticks for some time, in which no lease may be due.
func runFor(c *testbed.TickingBench, d time.Duration) {
	c.T.Helper()
	for range d / expiry.TickEvery {
		if x := c.Tick(); x != nil {
			c.T.Fatalf("at %v due: %+v", c.Mono, x.Expirations)
		}
	}
}

// runUntilDue ticks until a lease is due, and returns the time.
func runUntilDue(c *testbed.TickingBench, limit time.Duration) (time.Duration, *Expire) {
	c.T.Helper()
	for start := c.Mono; c.Mono-start < limit; {
		if x := c.Tick(); x != nil {
			return c.Mono, x
		}
	}
	c.T.Fatalf("nobody is due by %v", c.Mono)
	return 0, nil
}

// checkBetween fails unless got is within [from, from+slack].
func checkBetween(c *testbed.TickingBench, got, from, slack time.Duration) {
	c.T.Helper()
	if got < from || got > from+slack {
		c.T.Errorf("due at %v, want %v to %v", got, from, from+slack)
	}
}

// slack is how much later than exactly a lease may be due: two ticks of the clock and one
// of the wheel.
const slack = 60 * ms

func TestSilentLeaseIsDueAfterItsTTLAndMargin(t *testing.T) {
	for _, tt := range []struct {
		ttl    uint32
		margin time.Duration
	}{{500, 50 * ms}, {900, 90 * ms}, {1000, 100 * ms}, {30_000, 100 * ms}, {24 * 3600 * 1000, 100 * ms}} {
		c := testbed.NewTickingBench(t)
		epoch := hold(c, "a", tt.ttl)
		whole := time.Duration(tt.ttl) * ms
		at, x := runUntilDue(c, whole+time.Second)
		checkBetween(c, at, whole+tt.margin, slack)
		if x.Term != 1 || x.StallMS != 0 || len(x.Expirations) != 1 || x.Expirations[0].Epoch != epoch || x.Expirations[0].Seq != 0 {
			t.Errorf("due: %+v", x)
		}
		late := uint32((at - whole) / ms)
		if b := x.Expirations[0]; b.AgeMS != tt.ttl+late || b.OverdueMS != late {
			t.Errorf("age %d, overdue %d, want %d, %d", b.AgeMS, b.OverdueMS, tt.ttl+late, late)
		}
		r, ev := c.ApplyOne(x)
		if r.Affected != 1 || ev.Type != history.EventExpired || ev.EndRecord.OverdueMS != uint64(late) || ev.EndRecord.Cause != lease.CauseExpired {
			t.Errorf("expiration: %+v, %+v", r, ev)
		}
		if c.R.Expiry().CountScheduled() != 0 {
			t.Error("the expired lease is still in the wheel")
		}
	}
}

func TestRenewalMovesTheDeadlineAndARepeatedOneDoesNot(t *testing.T) {
	c := testbed.NewTickingBench(t)
	epoch := hold(c, "a", 1000)
	runFor(c, 600*ms)
	if b := c.Beat(epoch, 5); b.Code != core.OK || b.RemainingMS != 1000 {
		t.Fatalf("renewal: %+v", b)
	}
	runFor(c, 600*ms)
	if b := c.Beat(epoch, 5); b.Code != core.Duplicate || b.RemainingMS != 400 {
		t.Fatalf("the same again: %+v", b)
	}
	if b := c.Beat(epoch, 4); b.Code != core.StaleSequence || b.Current != 5 || b.RemainingMS != 400 {
		t.Fatalf("a lower one: %+v", b)
	}
	at, x := runUntilDue(c, time.Second)
	checkBetween(c, at, 1700*ms, slack)
	if x.Expirations[0].Seq != 5 {
		t.Errorf("expired at seq %d", x.Expirations[0].Seq)
	}
	l, _ := c.R.Leases().Get("ns", "a")
	if got, want := c.R.Expiry().Remaining(l.Slot, c.Mono), int64((1600*ms-at)/ms); got != want {
		t.Errorf("remaining %d, want %d", got, want)
	}
}

func TestDueIsProposedAgainIfNothingCameOfIt(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 1000)
	first, _ := runUntilDue(c, 2*time.Second)
	again, _ := runUntilDue(c, 2*time.Second)
	checkBetween(c, again-first, expiry.RepeatMS*ms, slack)
}

func TestDueIsBounded(t *testing.T) {
	c := testbed.NewTickingBench(t)
	for i := range 7 {
		hold(c, string(rune('a'+i)), 1000)
	}
	c.Mono += expiry.TickEvery
	for range 60 {
		c.Mono += expiry.TickEvery
		c.R.Expiry().Tick(c.Mono)
	}
	for _, want := range []int{3, 3, 1} {
		if x, _ := testbed.Decide(c.R, c.Mono, 3, nil); x == nil || len(x.Expirations) != want {
			t.Fatalf("due %+v, want %d", x, want)
		}
	}
	if x, _ := testbed.Decide(c.R, c.Mono, 3, nil); x != nil {
		t.Fatalf("due once more: %+v", x)
	}
}

func TestNewLeaderGivesThreeQuarters(t *testing.T) {
	c := testbed.NewTickingBench(t)
	c.R.Expiry().Depose()
	short, long := hold(c, "short", 1000), hold(c, "long", 8000)
	runFor(c, 3*time.Second) // nobody decides
	c.At.Term = 2
	c.R.Expiry().Lead(2)
	runFor(c, 500*ms) // led, but its Serve has not been applied
	if _, ok := c.R.Expiry().Serving(); ok {
		t.Fatal("serves before its Serve")
	}
	began := c.Mono
	c.Serve()
	if term, ok := c.R.Expiry().Serving(); !ok || term != 2 {
		t.Fatalf("serving in %d, %v", term, ok)
	}
	at, x := runUntilDue(c, 2*time.Second)
	checkBetween(c, at, began+750*ms, slack)
	if x.Expirations[0].Epoch != short || x.Term != 2 {
		t.Fatalf("due: %+v", x)
	}
	c.ApplyOne(x)
	at, x = runUntilDue(c, 10*time.Second)
	checkBetween(c, at, began+6000*ms, slack) // deadline at 8.1 s has not the last word: 3.5 + 6 s has
	if x.Expirations[0].Epoch != long {
		t.Fatalf("due: %+v", x)
	}
}

func TestServeOpensOnlyTheOwnOffice(t *testing.T) {
	for _, tt := range []struct {
		name     string
		led      uint64
		proposer string
		term     uint64
		raft     uint64
		serving  bool
	}{
		{"own", 3, "n1", 3, 3, true},
		{"of another node", 3, "n2", 3, 3, false},
		{"of an older term of its own", 4, "n1", 3, 3, false},
		{"proposed in one term, appended in the next", 4, "n1", 3, 4, false},
		{"nothing led", 0, "n1", 3, 3, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.R.Expiry().Lead(tt.led)
			b.Node, b.At.Term = tt.proposer, tt.raft
			b.ApplyOne(&Serve{Term: tt.term, ClusterID: "c"})
			if _, ok := b.R.Expiry().Serving(); ok != tt.serving {
				t.Errorf("serving: %v", ok)
			}
		})
	}
}

func TestStallIsNotBelieved(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 1000)
	runFor(c, 900*ms)
	c.Mono += 420*ms - expiry.TickEvery
	if x, _ := testbed.Decide(c.R, c.Mono, 10, nil); x != nil {
		t.Fatal("decided before the late tick came")
	}
	c.Mono += expiry.TickEvery
	if stall := c.R.Expiry().Tick(c.Mono); stall != 400*ms {
		t.Fatalf("stall %v, want 400ms", stall)
	}
	end := c.Mono
	at, x := runUntilDue(c, 2*time.Second)
	checkBetween(c, at, end+500*ms, slack)
	if x.StallMS != 400 {
		t.Errorf("StallMS %d", x.StallMS)
	}
}

func TestNoExpiryUntilTicksAreOnTimeAgain(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 500)
	runFor(c, 500*ms)
	c.Mono += time.Second
	c.R.Expiry().Tick(c.Mono)
	for range 10 { // late ones, but no stalls
		c.Mono += 150 * ms
		stall := c.R.Expiry().Tick(c.Mono)
		if x, _ := testbed.Decide(c.R, c.Mono, 10, nil); stall != 0 || x != nil {
			t.Fatal("a tracker whose ticks are late decided")
		}
	}
	for range 2 {
		if x := c.Tick(); x != nil {
			t.Fatal("decided after too few ticks on time")
		}
	}
	if c.Tick() == nil {
		t.Fatal("not due after three ticks on time")
	}
}

// A process that has too little processor time for punctual ticks still decides.
func TestTrackerWhoseTicksAreAlwaysLateExpiresLeases(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 1000)
	for n := range 1000 {
		c.Mono += 200 * ms
		if n%60 == 5 {
			c.Mono += 400 * ms // a stall now and then
		}
		c.R.Expiry().Tick(c.Mono)
		if x, _ := testbed.Decide(c.R, c.Mono, 10, nil); x != nil {
			return
		}
	}
	t.Errorf("nobody is due after %v", c.Mono)
}

func TestSuspendDoesNotCount(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 10_000)
	runFor(c, 5*time.Second)
	c.Mono += time.Hour
	c.R.Expiry().Tick(c.Mono)
	l, _ := c.R.Leases().Get("ns", "a")
	if got := c.R.Expiry().Remaining(l.Slot, c.Mono); got != 4880 {
		t.Errorf("remaining %d, want 5000 less the cap of one tick", got)
	}
	if got := c.R.Expiry().Clock(c.Mono); got != 5120 {
		t.Errorf("the lease clock is at %d", got)
	}
	at, _ := runUntilDue(c, 20*time.Second)
	checkBetween(c, at, 5*time.Second+time.Hour+5*time.Second, slack) // the stall's floor: T/2
}

// stallCommitsFor stalls the commits for some time, in which no lease may be due.
func stallCommitsFor(c *testbed.TickingBench, d time.Duration) {
	c.T.Helper()
	c.R.Expiry().SetCommitStall(c.Mono, true)
	runFor(c, d)
	c.R.Expiry().SetCommitStall(c.Mono, false)
}

func TestCommitStallCountsAgainstNobody(t *testing.T) {
	for _, tt := range []struct {
		name         string
		before, want time.Duration // the commit stall; when it is due, that not counted
	}{
		{"early", 100 * ms, 1100 * ms},
		{"late", 900 * ms, 1400 * ms}, // a grace of T/2 after it
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := testbed.NewTickingBench(t)
			hold(c, "a", 1000)
			runFor(c, tt.before)
			stallCommitsFor(c, 3*time.Second)
			at, x := runUntilDue(c, 2*time.Second)
			checkBetween(c, at, tt.want+3*time.Second, slack)
			if x.StallMS != 3000 {
				t.Errorf("StallMS %d", x.StallMS)
			}
			if age := time.Duration(x.Expirations[0].AgeMS) * ms; age != at {
				t.Errorf("age %v at %v: the commit stall belongs to it", age, at)
			}
		})
	}
}

// Each stall gives a silent lease more time, so that a renewal can arrive. That time is
// bounded, else a stall in every T/2 would keep the lease for ever.
func TestStallsDoNotKeepASilentLease(t *testing.T) {
	const (
		ttl   = 10 * time.Minute
		each  = 600 * ms
		every = 4 * time.Minute
	)
	for name, stall := range map[string]func(c *testbed.TickingBench){
		"commit stalls": func(c *testbed.TickingBench) { stallCommitsFor(c, each) },
		"pauses":        func(c *testbed.TickingBench) { c.Mono += each; c.R.Expiry().Tick(c.Mono) },
	} {
		t.Run(name, func(t *testing.T) {
			c := testbed.NewTickingBench(t)
			hold(c, "a", uint32(ttl/ms))
			for c.Mono < 3*ttl {
				for end := c.Mono + every; c.Mono < end; {
					if x := c.Tick(); x != nil {
						if c.Mono > ttl+ttl/2+4*each+slack {
							t.Errorf("due %v after the grant", c.Mono)
						}
						return
					}
				}
				stall(c)
			}
			t.Errorf("not due %v after the grant", c.Mono)
		})
	}
}

func TestWaitingRenewalIsASignOfLife(t *testing.T) {
	c := testbed.NewTickingBench(t)
	epoch := hold(c, "a", 1000)
	asked := time.Duration(0)
	c.Waiting = func(e, seq uint64) bool {
		if e != epoch || seq != 0 {
			t.Errorf("asked for epoch %d beyond seq %d", e, seq)
		}
		first := asked == 0
		if first {
			asked = c.Mono
		}
		return first
	}
	at, x := runUntilDue(c, 3*time.Second)
	checkBetween(c, asked, 1100*ms, slack)
	checkBetween(c, at, asked+500*ms, slack)
	if x.Expirations[0].AgeMS < 1600 {
		t.Errorf("age %d is not that of the last renewal", x.Expirations[0].AgeMS)
	}
}

func TestUsedSlotInheritsNothing(t *testing.T) {
	c := testbed.NewTickingBench(t)
	first := hold(c, "a", 1000)
	runFor(c, 800*ms)
	c.ApplyOne(&Leave{NS: "ns", ID: "a", Epoch: first})
	began := c.Mono
	second := hold(c, "b", 1000)
	at, x := runUntilDue(c, 3*time.Second)
	checkBetween(c, at, began+1100*ms, slack)
	if len(x.Expirations) != 1 || x.Expirations[0].Epoch != second {
		t.Errorf("due: %+v", x)
	}
}

func TestLoadedLeasesHaveAFreshTTL(t *testing.T) {
	c := testbed.NewTickingBench(t)
	hold(c, "a", 1000)
	d := &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(c.R.State)
	again, err := d.Load()
	if err != nil {
		t.Fatal(err)
	}
	c.R, c.Mono = again, 7*time.Hour
	c.R.Expiry().Tick(c.Mono)
	c.At.Term = 2
	c.Serve()
	at, _ := runUntilDue(c, 3*time.Second)
	checkBetween(c, at, 7*time.Hour+1100*ms, slack+expiry.TickCap)
}

// Many leases that are due at the same tick are handled in steps. There are more of them
// here than one Tick or Due may touch.
func TestManyEndAtOnceInSteps(t *testing.T) {
	const n = expiry.TickWork + 1
	c := testbed.NewTickingBench(t)
	testbed.Populate(t, c.R, n, 1000)
	c.At.Index = c.R.Index()
	due, calls := 0, 0
	for c.Mono < 5*time.Second && due < n {
		c.Mono += expiry.TickEvery
		c.R.Expiry().Tick(c.Mono)
		if x, _ := testbed.Decide(c.R, c.Mono, 5000, nil); x != nil {
			if len(x.Expirations) > 5000 {
				t.Fatalf("%d at once", len(x.Expirations))
			}
			due += c.Entry(x).Results[0].Affected
			calls++
		}
	}
	if due != n || c.R.Leases().Len() != 0 {
		t.Errorf("expired %d of %d in %d calls", due, n, calls)
	}
}

// An expiration or a hold that was decided before the restore has no effect after it, even if
// epoch, seq and term are the same.
func TestRestartVoidsTheDecisions(t *testing.T) {
	b := testbed.NewBench(t)
	b.ApplyOne(&Serve{Term: 1, ClusterID: "c"})
	epoch := b.Grant("a")
	disk := b.Saved()
	b.Restart(disk, Restoration{ClusterID: "c"})
	disk.Flush(b.R.State)
	disk.Renewals = b.R.Renewals()
	expire := &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: epoch}}}
	for range 2 { // after the entry, and after another start of the process
		if r, _ := b.ApplyOne(expire); r.Code != core.WrongTerm || b.R.Leases().Len() != 1 {
			t.Fatalf("an old decision: %+v", r)
		}
		if r, _ := b.ApplyOne(&Hold{Term: 1, NS: "ns", MaxMS: 1, RestMS: 1, Expirations: expire.Expirations}); r.Code != core.WrongTerm {
			t.Fatalf("an old hold: %+v", r)
		}
		var err error
		if b.R, err = disk.Load(); err != nil {
			t.Fatal(err)
		}
	}
	b.ApplyOne(&Serve{Term: 1, ClusterID: "c"})
	if r, _ := b.ApplyOne(expire); r.Affected != 1 {
		t.Fatalf("a new decision: %+v", r)
	}
}
