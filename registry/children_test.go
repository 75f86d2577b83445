package registry_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestChildrenEndForTheCauseOfTheirParent(t *testing.T) {
	for want, end := range map[string]func(*lease.Lease) Command{
		"left p, left c":       func(p *lease.Lease) Command { return &Leave{NS: "ns", ID: "p", Epoch: p.Epoch} },
		"evicted p, evicted c": func(*lease.Lease) Command { return &Evict{NS: "ns", ID: "p"} },
		"expired p, expired c": func(p *lease.Lease) Command {
			return &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: p.Epoch}}}
		},
		"replaced p, left c": func(*lease.Lease) Command { return testbed.DeviceOf("", "p") },
	} {
		b := testbed.NewPresenceBench(t)
		parent := b.MustGrant(testbed.DeviceOf("", "p"))
		c := testbed.ChildOf(parent, "c", "room")
		c.Spec.Address, c.Spec.Tags, c.Spec.Meta = "10.0.0.1", []string{"t"}, []lease.Pair{{Key: "k", Value: "v"}}
		granted := b.MustGrant(c)
		b.WantEvents(want, end(parent))
		b.Reload()
		ended, _ := b.R.History().EndRecord("ns", "c")
		if spec, _ := ended.Spec(); !ended.WithParent || !reflect.DeepEqual(spec, granted.Spec) {
			t.Errorf("%s: the end record is %+v with %+v", want, ended, spec)
		}
	}
}

func TestCascadeSurvivesALoadAndSparesAChildThatWasRegisteredAgain(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	old, batch := b.MustGrant(testbed.DeviceOf("", "gateway")), new(GrantBatch)
	for i := range 2*CascadeStep + 2 {
		batch.Grants = append(batch.Grants, *testbed.ChildOf(old, fmt.Sprint("d", i), "sensors"))
	}
	b.Entry(batch)
	fresh := b.MustGrant(testbed.DeviceOf("", "gateway"))
	if got := b.R.Presence().Count("ns", "sensors").Leases; got != CascadeStep+2 || !b.R.NeedsEntry(0) {
		t.Fatalf("%d children after one step", got)
	}
	b.Reload()
	again := b.MustGrant(testbed.ChildOf(fresh, batch.Grants[2*CascadeStep+1].ID, "sensors"))
	b.WantEvents(fmt.Sprint("left d", 2*CascadeStep), &Check{})
	if left := slices.Collect(b.R.Leases().Children(fresh.Epoch)); len(left) != 1 || left[0].Epoch != again.Epoch || b.R.Leases().Len() != 2 || b.R.Cascading() {
		t.Errorf("%d leases, and the children %+v", b.R.Leases().Len(), left)
	}
}

func TestParentsEndRecordOutlastsItsChildren(t *testing.T) {
	limits := map[string]Retention{"count": {History: history.Limits{EndMax: 1}}, "age": {History: history.Limits{EndMS: 1}}}
	for level, want := range map[uint32]history.EventType{core.OrphanRules - 1: history.EventLeft, core.OrphanRules: history.EventExpired} {
		for name, retention := range limits {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				b := testbed.NewBenchAt(t, &SetRules{Level: level})
				b.Entry(&Serve{Term: 1, ClusterID: "c", Retention: retention})
				parent, batch := b.MustGrant(testbed.DeviceOf("", "gateway")), new(GrantBatch)
				for i := range 3*CascadeStep + 1 {
					batch.Grants = append(batch.Grants, *testbed.ChildOf(parent, fmt.Sprint("d", i), "sensors"))
				}
				b.Entry(batch)
				b.Entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
				CoreOf(b.R.State).ClusterMS += 10
				b.Entry(testbed.DeviceOf("", "other"), &Evict{NS: "ns", ID: "other"})
				b.Entry()
				b.Reload()
				b.WantEvents(fmt.Sprint(want, " d", 3*CascadeStep), &Check{})
				if _, kept := b.R.History().EndRecordOf(parent.Epoch); kept {
					t.Error("the parent's end record is kept after its last child has ended")
				}
			})
		}
	}
}

func TestGrantsWithRelationsThatAreRefused(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	parent := b.MustGrant(testbed.DeviceOf("ann", "p"))
	child := b.MustGrant(testbed.ChildOf(parent, "c", ""))
	limited := func(id string) *Grant { c := testbed.ChildOf(parent, id, ""); c.OwnerLimit = 2; return c }
	foreign := testbed.ChildOf(parent, "x", "")
	foreign.NS = "other"
	for i, c := range []struct {
		grant *Grant
		want  core.Code
	}{
		{testbed.ChildOf(child, "x", ""), core.BadParent},
		{testbed.ChildOf(parent, "p", ""), core.BadParent},
		{testbed.ChildOf(&lease.Lease{ID: "p", Epoch: child.Epoch}, "x", ""), core.NoParent},
		{foreign, core.NoParent},
		{limited("x"), core.OverOwnerLimit},
		{limited("c"), core.OK},
	} {
		if r := b.Entry(c.grant).Results[0]; r.Code != c.want {
			t.Errorf("grant %d: code %d, want %d", i, r.Code, c.want)
		}
	}
	b.Entry(&SetQuotas{policy.Quotas{Leases: 2}})
	if r := b.Entry(testbed.ChildOf(parent, "x", "")).Results[0]; r.Code != core.OverQuota {
		t.Errorf("beyond the quota: code %d", r.Code)
	}
	old := testbed.NewBenchAt(t, &SetRules{Level: core.PresenceRules - 1})
	for _, c := range []Command{testbed.DeviceOf("ann", "a"), &Txn{Then: []Command{testbed.DeviceOf("ann", "a")}}, &Patch{Merge: &lease.MetaMerge{}}} {
		if r := old.Entry(c).Results[0]; r.Code != core.RulesTooOld {
			t.Errorf("%T below the rules level: code %d", c, r.Code)
		}
	}
}

func BenchmarkCascade(b *testing.B) {
	const children = 5000
	for b.Loop() {
		b.StopTimer()
		r, batch := testbed.NewPresenceBench(b), new(GrantBatch)
		parent := r.MustGrant(testbed.DeviceOf("", "gateway"))
		for i := range children {
			batch.Grants = append(batch.Grants, *testbed.ChildOf(parent, fmt.Sprint("d", i), "sensors"))
		}
		r.Entry(batch)
		b.StartTimer()
		for r.Entry(&Leave{NS: "ns", ID: "gateway", Epoch: parent.Epoch}); r.R.Leases().Len() > 0; {
			r.Entry()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*children/CascadeStep), "µs/step")
}
