package registry_test

import (
	"math"
	"reflect"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func TestGrantMakesALease(t *testing.T) {
	b := testbed.NewBench(t)
	spec := lease.Spec{Service: "web", Address: "10.0.0.5", Port: 8080, Tags: []string{"v2"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}}}
	r, ev := b.ApplyOne(&Grant{NS: "ns", ID: "web-1", Spec: spec, TTL: 10_000})
	want := lease.Lease{
		NS: "ns", ID: "web-1", Spec: spec, State: lease.Alive, Epoch: 1, TTL: 10_000,
		GrantedAt: b.Wall, RenewedAt: b.Wall, Revision: 1,
	}
	if !r.Created || r.Revision != 1 || r.RemainingMS != 10_000 || !reflect.DeepEqual(*r.Lease, want) {
		t.Errorf("result %+v\nlease %+v", r, r.Lease)
	}
	wantEvent := history.Event{Revision: 1, Type: history.EventRegistered, NS: "ns", ID: "web-1", Service: "web", Epoch: 1, At: b.Wall, Lease: r.Lease}
	if !reflect.DeepEqual(*ev, wantEvent) {
		t.Errorf("event %+v", ev)
	}
	if got := b.R.Query().Services("ns", "", 1000); !reflect.DeepEqual(got, []query.ServiceCount{{Service: "web", Alive: 1, Revision: 1}}) {
		t.Errorf("services %+v", got)
	}
	b.Check()
}

func TestTakeOverIsOneEventWithBoth(t *testing.T) {
	b := testbed.NewBench(t)
	old := b.Grant("a")
	b.Beat(old, 4)
	r, ev := b.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 5000, Spec: lease.Spec{Service: "web"}})
	if r.Code != core.OK || r.Created || r.ReplacedEpoch != old || r.Lease.Epoch != 2 {
		t.Errorf("result %+v", r)
	}
	want := lease.EndRecord{
		NS: "ns", ID: "a", Epoch: old, Cause: lease.CauseReplaced, At: b.Wall, Revision: 2, Leader: "n1", Term: 1,
		LastSeq: 4, LastRenewalAgeMS: 1000, TTL: 10_000, Missed: 3,
	}
	if ev.Type != history.EventReplaced || ev.Lease.Epoch != 2 || ev.Epoch != 2 || ev.Service != "web" || *ev.EndRecord != want {
		t.Errorf("event %+v, end record %+v", ev, ev.EndRecord)
	}
	if got := b.Beat(old, 5); got.Code != core.Superseded || got.Current != 2 {
		t.Errorf("a beat of the old epoch: %+v", got)
	}
	b.Check()
}

func TestIfAbsentMeetsTheHolder(t *testing.T) {
	b := testbed.NewBench(t)
	epoch := b.Grant("a")
	r, ev := b.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 1, IfAbsent: true})
	if r.Code != core.Taken || ev != nil || r.Lease.Epoch != epoch || r.RemainingMS != 10_000 {
		t.Errorf("result %+v", r)
	}
	if r, _ := b.ApplyOne(&Grant{NS: "other", ID: "a", TTL: 1, IfAbsent: true}); r.Code != core.OK {
		t.Errorf("in another namespace: %+v", r)
	}
}

func TestIdempotencyKey(t *testing.T) {
	keyed := func(key string) *Grant { return &Grant{NS: "ns", ID: "a", TTL: 1000, Key: key, IfAbsent: true} }
	b := testbed.NewBench(t)
	first, _ := b.ApplyOne(keyed("k"))
	epoch := first.Lease.Epoch

	if r, ev := b.ApplyOne(keyed("k")); r.Code != core.Duplicate || ev != nil || r.Lease.Epoch != epoch || r.Created {
		t.Errorf("while it lives: %+v", r)
	}
	if r, _ := b.ApplyOne(&Grant{NS: "ns", ID: "other", TTL: 1000, Key: "k"}); r.Code != core.OK {
		t.Errorf("another id: %+v", r)
	}
	newer := b.Grant("a")
	if r, _ := b.ApplyOne(keyed("k")); r.Code != core.Superseded || r.CurrentEpoch != newer {
		t.Errorf("replaced since: %+v", r)
	}
	b.ApplyOne(&Evict{NS: "ns", ID: "a"})
	if r, _ := b.ApplyOne(keyed("k")); r.Code != core.Ended || r.EndRecord.Epoch != epoch || r.EndRecord.Cause != lease.CauseReplaced {
		t.Errorf("ended: %+v", r)
	}
	b.ApplyOne(&Serve{Term: 1, ClusterID: "c", Retention: Retention{History: history.Limits{EndMS: 1}}})
	b.Entry()
	if r, _ := b.ApplyOne(keyed("k")); r.Code != core.OK || !r.Created {
		t.Errorf("its end record forgotten: %+v", r)
	}
}

func TestRepeatedGrantHasTheSameResult(t *testing.T) {
	for _, tt := range []struct {
		name string
		old  bool // the id is alive before
	}{{"a new lease", false}, {"a take-over", true}} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			if tt.old {
				b.Grant("a")
			}
			keyed := &Grant{NS: "ns", ID: "a", TTL: 1000, Key: "k", Spec: lease.Spec{Address: "here", Tags: []string{"t"}}}
			first, _ := b.ApplyOne(keyed)
			if (first.ReplacedEpoch != 0) != tt.old || first.Revision != first.Lease.Epoch {
				t.Fatalf("first: %+v", first)
			}
			b.Grant("other")
			b.ApplyOne(&Patch{NS: "ns", ID: "a", Epoch: first.Lease.Epoch, Port: new(uint16(80))})
			again, ev := b.ApplyOne(keyed)
			if again.Code != core.Duplicate || ev != nil || again.Revision != first.Revision || again.ReplacedEpoch != first.ReplacedEpoch {
				t.Errorf("again: %+v, first %+v", again, first)
			}
			if spec := again.Lease.Spec; spec.Address != "here" || spec.Port != 80 || !slices.Equal(spec.Tags, []string{"t"}) {
				t.Errorf("what the lease says of itself: %+v", spec)
			}
		})
	}
}

func TestRenewal(t *testing.T) {
	for _, tt := range []struct {
		name string
		seqs []uint64 // accepted before
		seq  uint64
		want BeatResult
		miss uint64
	}{
		{"first", nil, 1, BeatResult{TTL: 10_000, RemainingMS: 10_000}, 0},
		{"next", []uint64{1}, 2, BeatResult{TTL: 10_000, RemainingMS: 10_000}, 0},
		{"gap", []uint64{1}, 5, BeatResult{TTL: 10_000, RemainingMS: 10_000}, 3},
		{"again", []uint64{1, 5}, 5, BeatResult{Code: core.Duplicate, TTL: 10_000, RemainingMS: 10_000}, 3},
		{"lower", []uint64{5}, 4, BeatResult{Code: core.StaleSequence, TTL: 10_000, RemainingMS: 10_000, Current: 5}, 4},
		{"zero first", nil, 0, BeatResult{Code: core.StaleSequence, TTL: 10_000, RemainingMS: 10_000}, 0},
		{"largest jump", []uint64{3}, MaxJump + 3, BeatResult{TTL: 10_000, RemainingMS: 10_000}, 2 + MaxJump - 1},
		{"too far", []uint64{3}, MaxJump + 4, BeatResult{Code: core.Jump, TTL: 10_000, RemainingMS: 10_000, Current: 3}, 2},
		{"beyond everything", []uint64{3}, math.MaxUint64, BeatResult{Code: core.Jump, TTL: 10_000, RemainingMS: 10_000, Current: 3}, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			epoch := b.Grant("a")
			for _, seq := range tt.seqs {
				b.Beat(epoch, seq)
			}
			before := b.R.Revision()
			if got := b.Beat(epoch, tt.seq); got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
			l, _ := b.R.Leases().Get("ns", "a")
			if l.Missed != tt.miss || b.R.Revision() != before || l.Seq != l.Renewals+l.Missed {
				t.Errorf("missed %d of seq %d, revision %d", l.Missed, l.Seq, b.R.Revision())
			}
			b.Check()
		})
	}
}

func TestNamedRenewalOfAnotherEpoch(t *testing.T) {
	b := testbed.NewBench(t)
	old := b.Grant("a")
	now := b.Grant("a")
	other := b.Grant("b")
	for _, tt := range []struct {
		name  string
		epoch uint64
		want  core.Code
	}{
		{"the holder's", now, core.OK},
		{"an old one", old, core.Superseded},
		{"one of another id, newer", other, core.NotFound},
		{"one never given", 99, core.NotFound},
	} {
		if r, _ := b.ApplyOne(&RenewNamed{"ns", "a", tt.epoch, 1}); r.Code != tt.want || r.Beats[0].Code != tt.want {
			t.Errorf("%s: %+v", tt.name, r)
		}
	}
	b.ApplyOne(&Leave{NS: "ns", ID: "a", Epoch: now})
	if r, _ := b.ApplyOne(&RenewNamed{"ns", "a", now, 2}); r.Code != core.Ended || r.EndRecord.Epoch != now {
		t.Errorf("after the end: %+v", r)
	}
	if r, _ := b.ApplyOne(&RenewNamed{"ns", "b", now, 2}); r.Code != core.Superseded && r.Code != core.NotFound {
		t.Errorf("an ended epoch of another id: %+v", r)
	}
	if r, _ := b.ApplyOne(&RenewNamed{"ns", "b", other, MaxJump + 1}); r.Code != core.Jump || r.CurrentSeq != 0 {
		t.Errorf("too far: %+v", r)
	}
}

func TestLeaveAndEvictHaveTheSameResultAgain(t *testing.T) {
	b := testbed.NewBench(t)
	epoch := b.Grant("a")
	left, ev := b.ApplyOne(&Leave{NS: "ns", ID: "a", Epoch: epoch})
	if left.Code != core.OK || left.EndRecord.Cause != lease.CauseLeft || ev.Type != history.EventLeft || ev.Lease != nil || ev.Epoch != epoch {
		t.Errorf("leave: %+v, event %+v", left, ev)
	}
	again := func(c Command, want Result) {
		t.Helper()
		if r, ev := b.ApplyOne(c); !reflect.DeepEqual(r, want) || ev != nil {
			t.Errorf("%T again: %+v, want %+v", c, r, want)
		}
	}
	again(&Leave{NS: "ns", ID: "a", Epoch: epoch}, left)
	again(&Evict{NS: "ns", ID: "a"}, Result{Code: core.Ended, Revision: 2, EndRecord: left.EndRecord})
	newer := b.Grant("a")
	again(&Leave{NS: "ns", ID: "a", Epoch: epoch}, left)
	evicted, ev := b.ApplyOne(&Evict{NS: "ns", ID: "a"})
	if evicted.EndRecord.Cause != lease.CauseEvicted || ev.Type != history.EventEvicted {
		t.Errorf("evict: %+v", evicted)
	}
	again(&Evict{NS: "ns", ID: "a"}, evicted)
	again(&Leave{NS: "ns", ID: "a", Epoch: newer}, Result{Code: core.Ended, Revision: b.R.Revision(), EndRecord: evicted.EndRecord})
	again(&Evict{NS: "ns", ID: "nobody"}, Result{Code: core.NotFound, Revision: b.R.Revision()})
	b.Check()
}

func TestPatch(t *testing.T) {
	draining, alive, held := lease.Draining, lease.Alive, lease.Held
	address := "10.0.0.9"
	for _, tt := range []struct {
		name  string
		patch Patch
		event history.EventType // 0 for none
	}{
		{"drain", Patch{State: &draining}, history.EventDraining},
		{"drain and move", Patch{State: &draining, Address: &address}, history.EventDraining},
		{"move", Patch{Address: &address}, history.EventUpdated},
		{"stays alive", Patch{State: &alive}, 0},
		{"not the holder's to choose", Patch{State: &held}, 0},
		{"the same tags", Patch{Tags: &[]string{"v1"}}, 0},
		{"no tags", Patch{Tags: &[]string{}}, history.EventUpdated},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := testbed.NewBench(t)
			b.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 1000, Spec: lease.Spec{Service: "web", Tags: []string{"v1"}}})
			p := tt.patch
			p.NS, p.ID, p.Epoch = "ns", "a", 1
			r, ev := b.ApplyOne(&p)
			if r.Code != core.OK || r.Lease == nil || (ev == nil) != (tt.event == 0) || ev != nil && ev.Type != tt.event {
				t.Fatalf("result %+v, event %+v", r, ev)
			}
			if ev != nil && (r.Lease.Revision != 2 || r.Revision != 2) || ev == nil && r.Revision != 1 {
				t.Errorf("revision %d, the lease's %d", r.Revision, r.Lease.Revision)
			}
			if again, ev := b.ApplyOne(&p); again.Code != core.OK || ev != nil {
				t.Errorf("the same again: %+v", ev)
			}
			b.Check()
		})
	}
}

func TestAliveTakesDrainingBack(t *testing.T) {
	b := testbed.NewBench(t)
	b.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 1000, Spec: lease.Spec{Service: "web"}})
	b.ApplyOne(&Patch{NS: "ns", ID: "a", Epoch: 1, State: new(lease.Draining)})
	if got := b.R.Query().Services("ns", "", 1000)[0]; got.Alive != 0 || got.Draining != 1 || got.Revision != 2 {
		t.Errorf("draining: %+v", got)
	}
	if _, ev := b.ApplyOne(&Patch{NS: "ns", ID: "a", Epoch: 1, State: new(lease.Alive)}); ev.Type != history.EventUpdated || ev.Lease.State != lease.Alive {
		t.Errorf("event %+v", ev)
	}
}

func TestExpirationIsConditional(t *testing.T) {
	b := testbed.NewBench(t)
	silent, renewed, left := b.Grant("silent"), b.Grant("renewed"), b.Grant("left")
	b.Beat(silent, 2)
	b.Beat(renewed, 1)
	x := &Expire{Term: 1, StallMS: 450, Expirations: []expiry.Expiration{{Epoch: silent, Seq: 2, AgeMS: 10_300, OverdueMS: 300}, {Epoch: renewed, Seq: 1, AgeMS: 10_300, OverdueMS: 300}, {Epoch: left, Seq: 0, AgeMS: 1, OverdueMS: 1}, {Epoch: 99, Seq: 0, AgeMS: 1, OverdueMS: 1}}}
	b.Beat(renewed, 2)
	b.ApplyOne(&Leave{NS: "ns", ID: "left", Epoch: left})
	b.At.Term = 2
	if r, ev := b.ApplyOne(x); r.Code != core.WrongTerm || ev != nil {
		t.Fatalf("in another term: %+v", r)
	}
	b.At.Term = 1
	r, ev := b.ApplyOne(x)
	want := lease.EndRecord{
		NS: "ns", ID: "silent", Epoch: silent, Cause: lease.CauseExpired, At: b.Wall, Revision: 5, Leader: "n1", Term: 1,
		LastSeq: 2, LastRenewalAgeMS: 10_300, TTL: 10_000, OverdueMS: 300, Missed: 1, LeaderStallMS: 450,
	}
	if r.Affected != 1 || *ev.EndRecord != want {
		t.Errorf("expired %d: %+v", r.Affected, ev.EndRecord)
	}
	if r, ev := b.ApplyOne(x); r.Affected != 0 || ev != nil {
		t.Errorf("the same again: %+v", r)
	}
	b.Check()
}

func TestServeBootstrapsOnce(t *testing.T) {
	b := testbed.NewBench(t)
	for _, tt := range []struct {
		serve Serve
		want  core.Code
	}{
		{Serve{Term: 2, ClusterID: "c"}, core.WrongTerm},
		{Serve{Term: 1, ClusterID: "c"}, core.OK},
		{Serve{Term: 1, ClusterID: "d"}, core.ForeignCluster},
		{Serve{Term: 1, ClusterID: "c"}, core.OK},
	} {
		if r, _ := b.ApplyOne(&tt.serve); r.Code != tt.want {
			t.Errorf("%+v: code %d", tt.serve, r.Code)
		}
	}
	if b.R.ClusterID() != "c" {
		t.Errorf("cluster id %q", b.R.ClusterID())
	}
}

func TestTimeOnlyGrows(t *testing.T) {
	s := NewReplica("n1")
	term := uint64(1)
	step := func(wall int64, advance uint32) (uint64, int64) {
		s.Apply(Position{Index: s.Index() + 1, Term: term}, &Entry{Wall: wall, Advance: advance}, 0)
		return s.Now()
	}
	if cluster, _ := step(0, 1000); cluster != 0 {
		t.Errorf("the first entry of a term advances the cluster time to %d", cluster)
	}
	step(5000, 20)
	if cluster, wall := step(4000, 5); cluster != 25 || wall != 5000 {
		t.Errorf("cluster time %d, wall %d", cluster, wall)
	}
	if cluster, _ := step(4000, math.MaxUint32); cluster != 25+testbed.AdvanceMax {
		t.Errorf("one entry advanced the cluster time to %d", cluster)
	}
	term = 2
	if cluster, _ := step(4000, 1000); cluster != 25+testbed.AdvanceMax {
		t.Errorf("the first entry of another term advances it to %d", cluster)
	}
	CoreOf(s.State).ClusterMS = math.MaxUint64 - 1
	if cluster, _ := step(0, 10); cluster != math.MaxUint64 {
		t.Errorf("the cluster time went round to %d", cluster)
	}
}

func TestCheckNotesTheDigest(t *testing.T) {
	b := testbed.NewBench(t)
	b.Grant("a")
	b.ApplyOne(&Check{})
	index, digest := b.R.LastCheck()
	if index != 2 || digest != b.R.Digest() {
		t.Errorf("check at %d, %x", index, digest)
	}
	b.Beat(1, 1)
	if b.R.Digest() == digest {
		t.Error("a renewal does not show in the digest")
	}
}

func TestLeaveIdleSparesARenewedLease(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	c := testbed.DeviceOf("", "tab")
	c.Spec.OnClose = lease.OnClose{Leaves: true, GraceMS: 3000}
	tab, plain := b.MustGrant(c), b.Grant("plain")
	b.Beat(tab.Epoch, 2)
	b.WantEvents("", &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch}, Seq: 1}, &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: plain}, Seq: 2}, &LeaveIdle{Leave: Leave{NS: "ns", ID: "plain", Epoch: plain}, Seq: 0})
	b.WantEvents("left tab", &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch}, Seq: 2})
}
