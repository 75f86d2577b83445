package registry_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestPingKeepsWhatItLeavesOut(t *testing.T) {
	b := testbed.NewPingBench(t)
	want := lease.Spec{Service: "cron", Address: "h", Port: 1, Tags: []string{"t"}, Meta: []lease.Pair{{Key: "a", Value: "1"}}, Pinged: true}
	step := func(name string, c Ping, events string, ttl uint32) *lease.Lease {
		t.Helper()
		r, got := b.Ping(c)
		if got != events || !r.Lease.Spec.Equal(&want) || r.Lease.TTL != ttl || r.RemainingMS != int64(ttl) || r.Created != (events == "[registered]") {
			t.Fatalf("%s: events %s, %+v, %+v", name, got, r, r.Lease)
		}
		b.Lead(time.Second)
		return r.Lease
	}
	all := Ping{Service: &want.Service, Address: &want.Address, Port: &want.Port, Tags: &want.Tags, Meta: lease.MetaMerge{Set: want.Meta}}
	first := step("first", all, "[registered]", 5000)
	step("the same", all, "[]", 5000)
	step("bare", Ping{}, "[]", 5000)
	want.Meta = []lease.Pair{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}}
	if l := step("changed", Ping{TTL: 9000, Meta: lease.MetaMerge{Set: want.Meta[1:]}}, "[updated]", 9000); l.Epoch != first.Epoch || l.Renewals != 3 {
		t.Errorf("after three renewals: %+v", l)
	}
	b.Commit(&Patch{NS: "ns", ID: "job", Epoch: first.Epoch, State: new(lease.Draining)})
	if l := step("drained", Ping{}, "[]", 9000); l.State != lease.Draining {
		t.Error("a ping undid a drain")
	}
	want.Service = "nightly"
	if l := step("moved", Ping{Service: &want.Service}, "[replaced]", 9000); l.State != lease.Draining {
		t.Error("a change of service undid a drain")
	}
	b.Commit(&Evict{NS: "ns", ID: "job"})
	step("after its end", Ping{}, "[registered]", 9000)

	b.Commit(&Grant{NS: "ns", ID: "job", TTL: 700, Spec: lease.Spec{Owner: "ann", Service: "web"}}, &Evict{NS: "ns", ID: "job"})
	want = lease.Spec{Pinged: true}
	step("after a lease with an epoch", Ping{}, "[registered]", 5000)
}

func TestEveryFailedPingMakesAnEvent(t *testing.T) {
	b := testbed.NewPingBench(t)
	fail := func(c Ping, want string) {
		t.Helper()
		c.Failed, c.Reason = true, "exit code 7"
		r, events := b.Ping(c)
		if end := r.EndRecord; events != want || !end.Died() || end.Reason != c.Reason || end.Service != "cron" || end.TTL != 9000 || b.R.Leases().HasPinged() {
			t.Fatalf("events %s, want %s; %+v", events, want, end)
		}
	}
	fail(Ping{Service: new("cron"), TTL: 9000}, "[registered left]")
	fail(Ping{}, "[registered left]")
	b.Ping(Ping{})
	fail(Ping{}, "[left]")

	b.Commit(&SetQuotas{policy.Quotas{Leases: 1}}, &Grant{NS: "ns", ID: "other", TTL: 1000})
	if r, _ := b.Ping(Ping{}); r.Code != core.OverQuota {
		t.Errorf("a new lease beyond the quota: code %d", r.Code)
	}
	fail(Ping{}, "[registered left]")
}

func TestEndRecordOfAJobIsKeptLonger(t *testing.T) {
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]time.Duration{day: 40 * day, 50 * day: 50 * day} {
		b := testbed.NewPingBench(t)
		b.Ping(Ping{Service: new("cron"), Failed: true})
		b.Disk.Flush(b.R.State)
		b.Restart()
		b.Commit(&Serve{Term: b.At.Term, ClusterID: "c", Retention: Retention{History: history.Limits{EndMS: uint64(age / time.Millisecond), EndMax: 2}}})
		for range 3 {
			b.Commit(&Grant{NS: "busy", ID: "a", TTL: 1000}, &Evict{NS: "busy", ID: "a"})
		}
		b.Follow(want - time.Minute)
		if end, kept := b.R.History().EndRecord("ns", "job"); !kept || b.R.LastPinged("ns", "job").Spec.Service != "cron" {
			t.Errorf("certificate-age %v: the job is forgotten before %v: %+v", age, want, end)
		}
		b.Follow(2 * time.Minute)
		if _, kept := b.R.History().EndRecord("ns", "job"); kept {
			t.Errorf("certificate-age %v: the job is kept after %v", age, want)
		}
	}
}

func TestPingsAndEpochsDoNotMix(t *testing.T) {
	b := testbed.NewPingBench(t)
	b.Commit(&Grant{NS: "ns", ID: "job", TTL: 1000})
	for _, c := range []Ping{{}, {Failed: true}, {Service: new("cron")}} {
		if r, events := b.Ping(c); r.Code != core.Taken || events != "[]" || r.Lease.Seq != 0 {
			t.Errorf("%+v on a lease with an epoch: %+v, events %s", c, r, events)
		}
	}
	b.Commit(&Evict{NS: "ns", ID: "job"})
	r, _ := b.Ping(Ping{})
	epoch := r.Lease.Epoch
	out := b.Commit(
		&RenewNamed{"ns", "job", epoch, 1},
		&Grant{NS: "ns", ID: "child", Spec: lease.Spec{Parent: lease.Parent{ID: "job", Epoch: epoch}}},
		&Hold{Term: b.At.Term, NS: "ns", MaxMS: 1000, Expirations: []expiry.Expiration{{Epoch: epoch}}},
	)
	if out.Results[0].Code != core.NeedsPing || out.Results[1].Code != core.BadParent || len(out.Events) > 0 {
		t.Errorf("a heartbeat, a child and a hold: %+v", out)
	}
}
