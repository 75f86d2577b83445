package registry

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

const ms = time.Millisecond

// tickingBench is a bench with a clock that ticks.
type tickingBench struct {
	*bench
	waiting func(epoch, seq uint64) bool
}

// judge lists the suspects, marks those that have a waiting renewal, and returns the
// decisions about them.
func judge(r *Replica, mono time.Duration, limit int, waiting func(epoch, seq uint64) bool) (*Expire, []*Hold) {
	suspects := r.Expiry().ListOverdue(mono, limit)
	for i := range suspects {
		s := &suspects[i]
		s.Heard = waiting != nil && waiting(s.Epoch, s.Seq)
	}
	return r.Decide(mono, limit, suspects)
}

// newTickingBench returns a replica that serves in term 1.
func newTickingBench(t *testing.T) *tickingBench {
	c := &tickingBench{bench: newBench(t)}
	c.r.Expiry().Tick(0)
	c.serve()
	return c
}

func (c *tickingBench) serve() {
	c.r.Expiry().Lead(c.at.Term)
	c.applyOne(&Serve{Term: c.at.Term, ClusterID: "c"})
}

func (c *tickingBench) hold(id string, ttl uint32) uint64 {
	c.t.Helper()
	r, _ := c.applyOne(&Grant{NS: "ns", ID: id, TTL: ttl})
	return r.Lease.Epoch
}

// tick lets one tick pass and returns the leases that the judge would bury.
func (c *tickingBench) tick() *Expire {
	c.mono += expiry.TickEvery
	c.r.Expiry().Tick(c.mono)
	x, holds := judge(c.r, c.mono, 100, c.waiting)
	if len(holds) > 0 {
		c.t.Fatalf("at %v held: %+v", c.mono, holds[0])
	}
	return x
}

// runFor ticks for some time, in which no lease may be due.
func (c *tickingBench) runFor(d time.Duration) {
	c.t.Helper()
	for range d / expiry.TickEvery {
		if x := c.tick(); x != nil {
			c.t.Fatalf("at %v due: %+v", c.mono, x.Expirations)
		}
	}
}

// runUntilDue ticks until a lease is due, and returns the time.
func (c *tickingBench) runUntilDue(limit time.Duration) (time.Duration, *Expire) {
	c.t.Helper()
	for start := c.mono; c.mono-start < limit; {
		if x := c.tick(); x != nil {
			return c.mono, x
		}
	}
	c.t.Fatalf("nobody is due by %v", c.mono)
	return 0, nil
}

// checkBetween fails unless got is within [from, from+slack].
func (c *tickingBench) checkBetween(got, from, slack time.Duration) {
	c.t.Helper()
	if got < from || got > from+slack {
		c.t.Errorf("due at %v, want %v to %v", got, from, from+slack)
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
		c := newTickingBench(t)
		epoch := c.hold("a", tt.ttl)
		whole := time.Duration(tt.ttl) * ms
		at, x := c.runUntilDue(whole + time.Second)
		c.checkBetween(at, whole+tt.margin, slack)
		if x.Term != 1 || x.StallMS != 0 || len(x.Expirations) != 1 || x.Expirations[0].Epoch != epoch || x.Expirations[0].Seq != 0 {
			t.Errorf("due: %+v", x)
		}
		late := uint32((at - whole) / ms)
		if b := x.Expirations[0]; b.AgeMS != tt.ttl+late || b.OverdueMS != late {
			t.Errorf("age %d, overdue %d, want %d, %d", b.AgeMS, b.OverdueMS, tt.ttl+late, late)
		}
		r, ev := c.applyOne(x)
		if r.Affected != 1 || ev.Type != history.EventExpired || ev.EndRecord.OverdueMS != uint64(late) || ev.EndRecord.Cause != lease.CauseExpired {
			t.Errorf("burial: %+v, %+v", r, ev)
		}
		if expiry.Audit(c.r.expiry).Scheduled != 0 {
			t.Error("the buried lease is still in the wheel")
		}
	}
}

func TestRenewalMovesTheDeadlineAndARepeatedOneDoesNot(t *testing.T) {
	c := newTickingBench(t)
	epoch := c.hold("a", 1000)
	c.runFor(600 * ms)
	if b := c.beat(epoch, 5); b.Code != core.OK || b.RemainingMS != 1000 {
		t.Fatalf("renewal: %+v", b)
	}
	c.runFor(600 * ms)
	if b := c.beat(epoch, 5); b.Code != core.Duplicate || b.RemainingMS != 400 {
		t.Fatalf("the same again: %+v", b)
	}
	if b := c.beat(epoch, 4); b.Code != core.StaleSequence || b.Current != 5 || b.RemainingMS != 400 {
		t.Fatalf("a lower one: %+v", b)
	}
	at, x := c.runUntilDue(time.Second)
	c.checkBetween(at, 1700*ms, slack)
	if x.Expirations[0].Seq != 5 {
		t.Errorf("buried at seq %d", x.Expirations[0].Seq)
	}
	l, _ := c.r.Leases().Get("ns", "a")
	if got, want := c.r.Expiry().Remaining(l.Slot, c.mono), int64((1600*ms-at)/ms); got != want {
		t.Errorf("remaining %d, want %d", got, want)
	}
}

func TestDueIsProposedAgainIfNothingCameOfIt(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 1000)
	first, _ := c.runUntilDue(2 * time.Second)
	again, _ := c.runUntilDue(2 * time.Second)
	c.checkBetween(again-first, repeatMS*ms, slack)
}

func TestDueIsBounded(t *testing.T) {
	c := newTickingBench(t)
	for i := range 7 {
		c.hold(string(rune('a'+i)), 1000)
	}
	c.mono += expiry.TickEvery
	for range 60 {
		c.mono += expiry.TickEvery
		c.r.Expiry().Tick(c.mono)
	}
	for _, want := range []int{3, 3, 1} {
		if x, _ := judge(c.r, c.mono, 3, nil); x == nil || len(x.Expirations) != want {
			t.Fatalf("due %+v, want %d", x, want)
		}
	}
	if x, _ := judge(c.r, c.mono, 3, nil); x != nil {
		t.Fatalf("due once more: %+v", x)
	}
}

func TestNewLeaderGivesThreeQuarters(t *testing.T) {
	c := newTickingBench(t)
	c.r.Expiry().Depose()
	short, long := c.hold("short", 1000), c.hold("long", 8000)
	c.runFor(3 * time.Second) // nobody judges
	c.at.Term = 2
	c.r.Expiry().Lead(2)
	c.runFor(500 * ms) // led, but its Serve has not been applied
	if _, ok := c.r.Expiry().Serving(); ok {
		t.Fatal("serves before its Serve")
	}
	began := c.mono
	c.serve()
	if term, ok := c.r.Expiry().Serving(); !ok || term != 2 {
		t.Fatalf("serving in %d, %v", term, ok)
	}
	at, x := c.runUntilDue(2 * time.Second)
	c.checkBetween(at, began+750*ms, slack)
	if x.Expirations[0].Epoch != short || x.Term != 2 {
		t.Fatalf("due: %+v", x)
	}
	c.applyOne(x)
	at, x = c.runUntilDue(10 * time.Second)
	c.checkBetween(at, began+6000*ms, slack) // deadline at 8.1 s has not the last word: 3.5 + 6 s has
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
			b := newBench(t)
			b.r.Expiry().Lead(tt.led)
			b.node, b.at.Term = tt.proposer, tt.raft
			b.applyOne(&Serve{Term: tt.term, ClusterID: "c"})
			if _, ok := b.r.Expiry().Serving(); ok != tt.serving {
				t.Errorf("serving: %v", ok)
			}
		})
	}
}

func TestStallIsNotBelieved(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 1000)
	c.runFor(900 * ms)
	c.mono += 420*ms - expiry.TickEvery
	if x, _ := judge(c.r, c.mono, 10, nil); x != nil {
		t.Fatal("judged before the late tick came")
	}
	c.mono += expiry.TickEvery
	if stall := c.r.Expiry().Tick(c.mono); stall != 400*ms {
		t.Fatalf("stall %v, want 400ms", stall)
	}
	end := c.mono
	at, x := c.runUntilDue(2 * time.Second)
	c.checkBetween(at, end+500*ms, slack)
	if x.StallMS != 400 {
		t.Errorf("StallMS %d", x.StallMS)
	}
}

func TestNoBurialUntilTicksAreOnTimeAgain(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 500)
	c.runFor(500 * ms)
	c.mono += time.Second
	c.r.Expiry().Tick(c.mono)
	for range 10 { // late ones, but no stalls
		c.mono += 150 * ms
		stall := c.r.Expiry().Tick(c.mono)
		if x, _ := judge(c.r, c.mono, 10, nil); stall != 0 || x != nil {
			t.Fatal("a judge whose ticks are late judged")
		}
	}
	for range 2 {
		if x := c.tick(); x != nil {
			t.Fatal("judged after too few ticks on time")
		}
	}
	if c.tick() == nil {
		t.Fatal("not due after three ticks on time")
	}
}

// A process that has too little processor time for punctual ticks still judges.
func TestJudgeWhoseTicksAreAlwaysLateBuries(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 1000)
	for n := range 1000 {
		c.mono += 200 * ms
		if n%60 == 5 {
			c.mono += 400 * ms // a stall now and then
		}
		c.r.Expiry().Tick(c.mono)
		if x, _ := judge(c.r, c.mono, 10, nil); x != nil {
			return
		}
	}
	t.Errorf("nobody is due after %v", c.mono)
}

func TestSuspendDoesNotCount(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 10_000)
	c.runFor(5 * time.Second)
	c.mono += time.Hour
	c.r.Expiry().Tick(c.mono)
	l, _ := c.r.Leases().Get("ns", "a")
	if got := c.r.Expiry().Remaining(l.Slot, c.mono); got != 4880 {
		t.Errorf("remaining %d, want 5000 less the cap of one tick", got)
	}
	if got := c.r.Expiry().Clock(c.mono); got != 5120 {
		t.Errorf("the lease clock is at %d", got)
	}
	at, _ := c.runUntilDue(20 * time.Second)
	c.checkBetween(at, 5*time.Second+time.Hour+5*time.Second, slack) // the stall's floor: T/2
}

// obstructFor obstructs the judge for some time, in which no lease may be due.
func (c *tickingBench) obstructFor(d time.Duration) {
	c.t.Helper()
	c.r.Expiry().SetCommitStall(c.mono, true)
	c.runFor(d)
	c.r.Expiry().SetCommitStall(c.mono, false)
}

func TestObstructionCountsAgainstNobody(t *testing.T) {
	for _, tt := range []struct {
		name         string
		before, want time.Duration // the obstruction; when it is due, that not counted
	}{
		{"early", 100 * ms, 1100 * ms},
		{"late", 900 * ms, 1400 * ms}, // a grace of T/2 after it
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newTickingBench(t)
			c.hold("a", 1000)
			c.runFor(tt.before)
			c.obstructFor(3 * time.Second)
			at, x := c.runUntilDue(2 * time.Second)
			c.checkBetween(at, tt.want+3*time.Second, slack)
			if x.StallMS != 3000 {
				t.Errorf("StallMS %d", x.StallMS)
			}
			if age := time.Duration(x.Expirations[0].AgeMS) * ms; age != at {
				t.Errorf("age %v at %v: the obstruction belongs to it", age, at)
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
	for name, stall := range map[string]func(c *tickingBench){
		"obstructions": func(c *tickingBench) { c.obstructFor(each) },
		"pauses":       func(c *tickingBench) { c.mono += each; c.r.Expiry().Tick(c.mono) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newTickingBench(t)
			c.hold("a", uint32(ttl/ms))
			for c.mono < 3*ttl {
				for end := c.mono + every; c.mono < end; {
					if x := c.tick(); x != nil {
						if c.mono > ttl+ttl/2+4*each+slack {
							t.Errorf("due %v after the grant", c.mono)
						}
						return
					}
				}
				stall(c)
			}
			t.Errorf("not due %v after the grant", c.mono)
		})
	}
}

func TestWaitingRenewalIsASignOfLife(t *testing.T) {
	c := newTickingBench(t)
	epoch := c.hold("a", 1000)
	asked := time.Duration(0)
	c.waiting = func(e, seq uint64) bool {
		if e != epoch || seq != 0 {
			t.Errorf("asked for epoch %d beyond seq %d", e, seq)
		}
		first := asked == 0
		if first {
			asked = c.mono
		}
		return first
	}
	at, x := c.runUntilDue(3 * time.Second)
	c.checkBetween(asked, 1100*ms, slack)
	c.checkBetween(at, asked+500*ms, slack)
	if x.Expirations[0].AgeMS < 1600 {
		t.Errorf("age %d is not that of the last renewal", x.Expirations[0].AgeMS)
	}
}

func TestUsedSlotInheritsNothing(t *testing.T) {
	c := newTickingBench(t)
	first := c.hold("a", 1000)
	c.runFor(800 * ms)
	c.applyOne(&Leave{NS: "ns", ID: "a", Epoch: first})
	began := c.mono
	second := c.hold("b", 1000)
	at, x := c.runUntilDue(3 * time.Second)
	c.checkBetween(at, began+1100*ms, slack)
	if len(x.Expirations) != 1 || x.Expirations[0].Epoch != second {
		t.Errorf("due: %+v", x)
	}
}

func TestLoadedLeasesHaveAFreshTTL(t *testing.T) {
	c := newTickingBench(t)
	c.hold("a", 1000)
	d := &disk{records: make(map[string][]byte)}
	d.flush(c.r.State)
	again, err := d.load()
	if err != nil {
		t.Fatal(err)
	}
	c.r, c.mono = again, 7*time.Hour
	c.r.Expiry().Tick(c.mono)
	c.at.Term = 2
	c.serve()
	at, _ := c.runUntilDue(3 * time.Second)
	c.checkBetween(at, 7*time.Hour+1100*ms, slack+expiry.TickCap)
}

// Many leases that are due at the same tick are handled in steps. There are more of them
// here than one Tick or Due may touch.
func TestManyEndAtOnceInSteps(t *testing.T) {
	const n = tickWork + 1
	c := newTickingBench(t)
	populate(t, c.r, n, 1000)
	c.at.Index = c.r.Index()
	due, calls := 0, 0
	for c.mono < 5*time.Second && due < n {
		c.mono += expiry.TickEvery
		c.r.Expiry().Tick(c.mono)
		if x, _ := judge(c.r, c.mono, 5000, nil); x != nil {
			if len(x.Expirations) > 5000 {
				t.Fatalf("%d at once", len(x.Expirations))
			}
			due += c.entry(x).Results[0].Affected
			calls++
		}
	}
	if due != n || c.r.Leases().Len() != 0 {
		t.Errorf("buried %d of %d in %d calls", due, n, calls)
	}
}
