package expiry_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

func TestContendersAreNeverHeld(t *testing.T) {
	b := testbed.NewLockBench(t)
	b.R.Expiry().Protect([]expiry.Protection{{NS: "ns", Window: time.Minute}})
	holder, plain := b.Contend(1, "a"), b.Grant("plain")
	for epoch, want := range map[uint64]bool{holder: false, plain: true} {
		slot, _ := b.R.Leases().FindEpoch(epoch)
		r, _ := b.ApplyOne(&Hold{Term: 1, NS: "ns", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: epoch}}})
		if b.R.Expiry().IsProtected(slot) != want || (r.Affected == 1) != want {
			t.Errorf("epoch %d: held %d, want %v", epoch, r.Affected, want)
		}
	}
	living, _ := b.R.Expiry().CountScope("ns", "")
	b.Entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: holder}}})
	if _, expired := b.R.Expiry().CountScope("ns", ""); living != 1 || expired != 0 {
		t.Errorf("the protection counts %d living and %d expired leases", living, expired)
	}
}

// fleet is a replica with many leases of service web in namespace ns, which have a TTL of
// 1 s. It renews them, and applies the decisions of the tracker at once.
type fleet struct {
	*testbed.TickingBench
	others []*Replica // that apply the same log
	epochs []uint64
	seqs   []uint64
	silent []bool
	limit  int
	last   time.Duration // of the last entry
	seen   []seenEvent
}

// seenEvent is one event, and when it was applied.
type seenEvent struct {
	at    time.Duration
	kind  history.EventType
	epoch uint64
}

// third protects service web: if more than 30 % fall silent, the others are held for at
// most 2 s.
var third = expiry.Protection{NS: "ns", Service: "web", Threshold: 0.3, MinPopulation: 20, MaxHold: 2 * time.Second, Window: time.Minute}

func newFleet(t *testing.T, n int, rules ...expiry.Protection) *fleet {
	t.Helper()
	f := &fleet{TickingBench: testbed.NewTickingBench(t), silent: make([]bool, n), seqs: make([]uint64, n), limit: 100}
	f.R.Expiry().Protect(rules)
	for i := range n {
		f.grantLease(i, "web")
	}
	return f
}

// grantLease grants lease i.
func (f *fleet) grantLease(i int, service string) {
	f.T.Helper()
	out := f.apply(&Grant{NS: "ns", ID: fmt.Sprintf("w%04d", i), TTL: 1000, Spec: lease.Spec{Service: service}})
	f.epochs = append(f.epochs, out.Results[0].Lease.Epoch)
}

// apply commits commands as one entry, now.
func (f *fleet) apply(commands ...Command) Outcome {
	f.T.Helper()
	f.At.Index++
	e := Entry{Wall: f.Mono.Milliseconds(), Advance: uint32((f.Mono - f.last) / ms), Proposer: f.R.Expiry().Node(), Commands: commands}
	f.last = f.Mono
	for _, r := range f.others {
		r.Apply(f.At, &e, f.Mono)
	}
	out := f.R.Apply(f.At, &e, f.Mono)
	for _, ev := range out.Events {
		f.seen = append(f.seen, seenEvent{f.Mono, ev.Type, ev.Epoch})
	}
	return out
}

// decide lets one tick pass and returns the tracker's decisions. Every 300 ms all leases
// that are not silent are renewed.
func (f *fleet) decide() (decisions []Command) {
	if f.Mono%(300*ms) == 0 {
		f.renew()
	}
	f.Mono += expiry.TickEvery
	for _, r := range f.others {
		r.Expiry().Tick(f.Mono)
	}
	f.R.Expiry().Tick(f.Mono)
	x, holds := testbed.Decide(f.R, f.Mono, f.limit, nil)
	if x != nil {
		decisions = append(decisions, x)
	}
	for _, h := range holds {
		decisions = append(decisions, h)
	}
	total := 0
	for _, c := range decisions {
		total += len(ExpirationsOf(c))
	}
	if total > f.limit {
		f.T.Fatalf("decided about %d at once", total)
	}
	return decisions
}

// runFor lets time pass, and applies the decisions of the tracker.
func (f *fleet) runFor(d time.Duration) {
	f.T.Helper()
	for end := f.Mono + d; f.Mono < end; {
		if x := f.decide(); x != nil {
			f.apply(x...)
		}
	}
	f.Check()
	for _, r := range f.others {
		if r.Digest() != f.R.Digest() {
			f.T.Fatal("replicas differ")
		}
	}
}

// nextDecision lets time pass until the tracker decides something, and returns the decisions.
func (f *fleet) nextDecision() []Command {
	f.T.Helper()
	for limit := f.Mono + 5*time.Second; f.Mono < limit; {
		if x := f.decide(); x != nil {
			return x
		}
	}
	f.T.Fatal("nothing is decided")
	return nil
}

func (f *fleet) renew() {
	var beats Beats
	for i, epoch := range f.epochs {
		if !f.silent[i] {
			f.seqs[i]++
			beats = beats.Append(epoch, f.seqs[i])
		}
	}
	f.apply(&Renew{Beats: beats})
}

// setSilent makes the leases from from to to silent, or ends their silence.
func (f *fleet) setSilent(from, to int, silent bool) {
	for i := from; i < to; i++ {
		f.silent[i] = silent
	}
}

// countEvents returns how many events of a type were applied.
func (f *fleet) countEvents(kind history.EventType) (n int) {
	for _, s := range f.seen {
		if s.kind == kind {
			n++
		}
	}
	return n
}

// checkCounts compares how many were held, expired and released so far.
func (f *fleet) checkCounts(held, expired, released int) {
	f.T.Helper()
	if h, b, r := f.countEvents(history.EventHeld), f.countEvents(history.EventExpired), f.countEvents(history.EventReleased); h != held || b != expired || r != released {
		f.T.Fatalf("at %v: %d held, %d expired, %d released, want %d, %d, %d (%+v)", f.Mono, h, b, r, held, expired, released, f.R.Leases().Holds(f.ClusterMS()))
	}
}

func TestProtectorHoldsBeyondTheThreshold(t *testing.T) {
	for _, tt := range []struct {
		name          string
		n, silent     int
		rules         []expiry.Protection
		held, expired int
	}{
		{"no rule", 100, 100, nil, 0, 100},
		{"a rule of others", 100, 100, []expiry.Protection{{NS: "ns", Service: "db", Threshold: 0.1, MinPopulation: 1, MaxHold: time.Hour, Window: time.Minute}}, 0, 100},
		{"at the threshold", 100, 30, []expiry.Protection{third}, 0, 30},
		{"beyond it", 100, 31, []expiry.Protection{third}, 31, 0},
		{"all", 100, 100, []expiry.Protection{third}, 100, 0},
		{"a small population", 19, 19, []expiry.Protection{third}, 0, 19},
		{"of the whole namespace", 100, 50, []expiry.Protection{{NS: "ns", Threshold: 0.3, MinPopulation: 20, MaxHold: 2 * time.Second, Window: time.Minute}}, 50, 0},
		{"more than one decision may expire", 1000, 600, []expiry.Protection{third}, 600, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFleet(t, tt.n, tt.rules...)
			f.setSilent(0, tt.silent, true)
			f.runFor(2 * time.Second)
			f.checkCounts(tt.held, tt.expired, 0)
		})
	}
}

func TestProtectorThatNeverTripsChangesNothing(t *testing.T) {
	careful := third
	careful.MinPopulation = 1000
	var seen [][]seenEvent
	for _, rules := range [][]expiry.Protection{nil, {careful}} {
		f := newFleet(t, 100, rules...)
		for i := range 100 {
			f.silent[i] = true
			f.runFor(40 * ms)
		}
		f.runFor(2 * time.Second)
		f.checkCounts(0, 100, 0)
		seen = append(seen, f.seen)
	}
	if !reflect.DeepEqual(seen[0], seen[1]) {
		t.Error("a protector that never trips delays expirations")
	}
}

func TestProtectorExpiresAsManyAsTheThresholdThenHolds(t *testing.T) {
	f := newFleet(t, 100, third)
	for i := range 40 {
		f.silent[i] = true
		f.runFor(300 * ms) // one after the other falls silent
	}
	f.runFor(time.Second)
	if expired := f.countEvents(history.EventExpired); expired < 30 {
		t.Fatalf("%d expired", expired)
	}
	first := slices.IndexFunc(f.seen, func(s seenEvent) bool { return s.kind == history.EventHeld })
	if before := len(slices.DeleteFunc(slices.Clone(f.seen[:first]), func(s seenEvent) bool { return s.kind != history.EventExpired })); before != 30 {
		t.Errorf("%d expired before the first was held", before)
	}
}

func TestProtectorForgetsWhoExpiredLongAgo(t *testing.T) {
	brief := third
	brief.Window = 5 * time.Second
	f := newFleet(t, 100, brief)
	f.setSilent(0, 25, true)
	f.runFor(2 * time.Second)
	f.checkCounts(0, 25, 0)
	f.runFor(5500 * ms)
	f.setSilent(25, 45, true) // 20 of 75 that live
	f.runFor(2 * time.Second)
	f.checkCounts(0, 45, 0)
}

func TestRenewedLeasesAreReleasedAndLeaveTheCount(t *testing.T) {
	long := third
	long.MaxHold = time.Hour
	f := newFleet(t, 100, long)
	f.setSilent(0, 40, true)
	f.runFor(1500 * ms)
	f.checkCounts(40, 0, 0)
	f.setSilent(0, 9, false)
	f.runFor(time.Second) // 31 of 100: still too many
	f.checkCounts(40, 0, 9)
	f.setSilent(9, 10, false)
	f.runFor(time.Second)
	f.checkCounts(40, 30, 10)
	if len(testbed.HoldsOf(f.R.State)) != 0 {
		t.Errorf("holds %+v", testbed.HoldsOf(f.R.State))
	}
}

func TestHoldEndsAfterItsLongest(t *testing.T) {
	f := newFleet(t, 100, third)
	f.setSilent(0, 40, true)
	f.runFor(1500 * ms)
	f.checkCounts(40, 0, 0)
	begun := f.seen[len(f.seen)-1].at
	f.runFor(begun + third.MaxHold - f.Mono - expiry.TickEvery)
	f.checkCounts(40, 0, 0)
	f.runFor(expiry.RepeatMS*ms + slack)
	f.checkCounts(40, 40, 0)
	// It rests: for two windows all expire, though more than 30 % are silent.
	f.setSilent(40, 60, true)
	f.runFor(2 * time.Second)
	f.checkCounts(40, 60, 0)
	f.runFor(2*third.Window + 2*time.Second)
	f.setSilent(60, 80, true)
	f.runFor(1500 * ms)
	f.checkCounts(60, 60, 0)
}

func TestHeldLeasesExpireAtTheRate(t *testing.T) {
	slow := third
	slow.Rate, slow.MaxHold = 5, time.Minute
	f := newFleet(t, 100, slow)
	f.setSilent(0, 1, true)
	f.runFor(30 * time.Second) // in which the rate saves up one second's worth at most
	f.checkCounts(0, 1, 0)
	f.setSilent(1, 61, true)
	f.runFor(1200 * ms)
	f.checkCounts(60, 1, 0)
	for second := 1; second <= 4; second++ {
		f.runFor(time.Second)
		if n := f.countEvents(history.EventExpired); n-1 < 5*(second-1) || n-1 > 5*(second+1) {
			t.Errorf("%d expired after %d s at 5 a second", n-1, second)
		}
	}
}

func TestNobodyWhoLeavesIsHeldBack(t *testing.T) {
	f := newFleet(t, 100, third)
	f.setSilent(0, 40, true)
	f.runFor(1500 * ms)
	f.apply(&Leave{NS: "ns", ID: "w0000", Epoch: f.epochs[0]}, &Evict{NS: "ns", ID: "w0001"}, &Grant{NS: "ns", ID: "w0002", TTL: 10_000})
	if f.countEvents(history.EventLeft) != 1 || f.countEvents(history.EventEvicted) != 1 || f.countEvents(history.EventReplaced) != 1 || f.R.Leases().CountHeld() != 37 {
		t.Errorf("%d held after %+v", f.R.Leases().CountHeld(), f.seen[len(f.seen)-3:])
	}
	f.runFor(100 * ms)
}

func TestLeasesOfAReleasedHoldExpireAsUsual(t *testing.T) {
	long := third
	long.MaxHold = time.Hour
	f := newFleet(t, 100, long)
	f.setSilent(0, 40, true)
	f.runFor(5 * time.Second)
	f.checkCounts(40, 0, 0)
	if r := f.apply(&Release{NS: "ns", Service: "web"}).Results[0]; r.Affected != 40 {
		t.Fatalf("released %d", r.Affected)
	}
	f.runFor(expiry.RepeatMS*ms + slack)
	f.checkCounts(40, 40, 0)
	f.setSilent(40, 50, true)
	f.runFor(2 * time.Second)
	f.checkCounts(40, 50, 0)
}

// A new leader continues a hold for the rest of its time.
func TestHoldOutlivesItsLeader(t *testing.T) {
	long := third
	long.MaxHold = 10 * time.Second
	f := newFleet(t, 100, long)
	f.setSilent(0, 40, true)
	next := NewReplica("n2")
	next.Expiry().Protect([]expiry.Protection{long})
	next.Expiry().Tick(f.Mono)
	d := &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(f.R.State)
	for name, value := range d.Records {
		if err := next.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
			t.Fatal(err)
		}
	}
	if err := next.Loaded(); err != nil {
		t.Fatal(err)
	}
	f.others = []*Replica{next}
	f.runFor(5 * time.Second)
	f.checkCounts(40, 0, 0)
	begun := f.seen[len(f.seen)-1].at

	f.R.Expiry().Depose()
	f.R, f.others, f.At.Term = next, []*Replica{f.R}, 2
	f.R.Expiry().Lead(2)
	f.apply(&Serve{Term: 2, ClusterID: "c"})
	f.runFor(begun + long.MaxHold - f.Mono - expiry.TickEvery)
	f.checkCounts(40, 0, 0)
	f.runFor(expiry.RepeatMS*ms + slack)
	f.checkCounts(40, 40, 0)
}

// A leader without rules expires held leases like others.
func TestNoRuleNoHold(t *testing.T) {
	long := third
	long.MaxHold = time.Hour
	f := newFleet(t, 100, long)
	f.setSilent(0, 40, true)
	f.runFor(2 * time.Second)
	f.checkCounts(40, 0, 0)
	f.R.Expiry().Protect(nil)
	f.runFor(expiry.RepeatMS*ms + slack)
	f.checkCounts(40, 40, 0)
}

// While a decision is not applied, the tracker decides about no other protected lease. A
// decision that got lost is made again.
func TestProtectorWaitsForItsDecision(t *testing.T) {
	f := newFleet(t, 100, third)
	f.setSilent(0, 20, true)
	f.runFor(320 * ms)
	f.setSilent(20, 40, true)
	first := f.nextDecision()
	if x, ok := first[0].(*Expire); !ok || len(x.Expirations) != 20 {
		t.Fatalf("decided %+v", first)
	}
	decided := f.Mono
	for f.Mono < decided+400*ms {
		if x := f.decide(); x != nil {
			t.Fatalf("decided %v after a decision that was not applied", f.Mono-decided)
		}
	}
	f.apply(first...)
	f.runFor(100 * ms)
	f.checkCounts(20, 20, 0) // 40 of 100, not 20 of 80

	lost := newFleet(t, 100, third)
	lost.setSilent(0, 20, true)
	lost.nextDecision()
	decided = lost.Mono
	lost.nextDecision()
	checkBetween(lost.TickingBench, lost.Mono-decided, expiry.RepeatMS*ms, slack)
}

func TestServiceWithItsOwnRuleIsNotCountedWithItsNamespace(t *testing.T) {
	whole := expiry.Protection{NS: "ns", Threshold: 0.3, MinPopulation: 20, MaxHold: time.Minute, Window: time.Minute}
	own := third
	own.MinPopulation = 1000
	f := newFleet(t, 100, whole, own)
	for i := range 40 {
		f.silent, f.seqs = append(f.silent, false), append(f.seqs, 0)
		f.grantLease(100+i, "db")
	}
	f.setSilent(100, 113, true) // 13 of 40 are beyond 30 %, of 140 they are not
	f.runFor(2 * time.Second)
	f.checkCounts(13, 0, 0)
	f.setSilent(0, 100, true) // all of web, whose rule does not trip
	f.runFor(2 * time.Second)
	f.checkCounts(13, 100, 0)
}
