package registry_test

import (
	"reflect"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

// wantLogged checks that the event log has the events as Apply returned them.
func wantLogged(b *testbed.Bench, events []history.Event) {
	b.T.Helper()
	for _, want := range events {
		got, kept := b.R.History().EventsAfter(want.Revision-1, 1)
		for _, l := range []*lease.Lease{want.Lease, want.Before} {
			if l != nil {
				l.Slot = 0
			}
		}
		if !kept || !reflect.DeepEqual(got, []history.Event{want}) {
			b.T.Errorf("the log has %+v, want %+v", got, want)
		}
	}
}

func TestFailureReachesChildrenAndSurvivesRestart(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	parent := b.MustGrant(testbed.DeviceOf("", "p"))
	b.MustGrant(testbed.ChildOf(parent, "c", "room"))
	events := b.WantEvents("left p, left c", &Leave{NS: "ns", ID: "p", Epoch: parent.Epoch, Failed: true, Reason: "exit code 7"})
	b.Reload()
	wantLogged(b, events)
	for _, id := range []string{"p", "c"} {
		if c, _ := b.R.History().EndRecord("ns", id); c.Cause != lease.CauseLeft || !c.Died() || c.Reason != "exit code 7" {
			t.Errorf("the end record of %s is %+v", id, c)
		}
	}
	if again, ev := b.ApplyOne(&Leave{NS: "ns", ID: "p", Epoch: parent.Epoch}); ev != nil || again.Code != core.OK || *again.EndRecord != *events[0].EndRecord {
		t.Errorf("a repeated leave gets %+v", again)
	}
}

func TestFailuresFlapAsSoonAsExpiries(t *testing.T) {
	for _, failed := range []bool{false, true} {
		b := testbed.NewPresenceBench(t)
		for range 3 {
			b.Entry(&Leave{NS: "ns", ID: "a", Epoch: b.Grant("a"), Failed: failed})
		}
		if got := b.R.History().Flapping("ns", "a", b.ClusterMS()); got != failed {
			t.Errorf("failed = %t: flapping = %t after three leaves", failed, got)
		}
	}
}

func TestCheckLastsWhileTheLeaseDrains(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	epoch, critical := b.Grant("a"), lease.CheckResult{Critical: true, Output: "disk full"}
	d := b.Saved()
	reload := func() {
		d.Flush(b.R.State)
		var err error
		if b.R, err = d.Loaded(); err != nil {
			t.Fatal(err)
		}
	}
	for i, step := range []struct {
		state  *lease.State
		check  *lease.CheckResult
		events string
		want   lease.CheckResult
	}{
		{nil, &critical, "", lease.CheckResult{}},
		{new(lease.Draining), &critical, "draining a", critical},
		{new(lease.Draining), nil, "", critical},
		{nil, &lease.CheckResult{Output: "fine"}, "updated a", lease.CheckResult{}},
		{nil, &critical, "updated a", critical},
		{new(lease.Alive), nil, "updated a", lease.CheckResult{}},
		{new(lease.Draining), &critical, "draining a", critical},
	} {
		events := b.WantEvents(step.events, &Patch{NS: "ns", ID: "a", Epoch: epoch, State: step.state, Check: step.check})
		slot, _ := b.R.Leases().FindEpoch(epoch)
		if got := b.R.Leases().At(slot).Relations().Check; got != step.want {
			t.Errorf("step %d: the relations have the check %+v", i, got)
		}
		reload()
		wantLogged(b, events)
		if l, _ := b.R.Leases().Get("ns", "a"); l.Spec.Check != step.want {
			t.Errorf("step %d: the check is %+v", i, l.Spec.Check)
		}
	}
	b.WantEvents("evicted a", &Evict{NS: "ns", ID: "a"})
	reload()
	ended, _ := b.R.History().EndRecord("ns", "a")
	if spec, _ := ended.Spec(); spec.Check != critical {
		t.Errorf("the end record has the check %+v", spec.Check)
	}
}

func TestPingedIsStored(t *testing.T) {
	b := testbed.NewBench(t)
	events := b.WantEvents("registered a, draining a, left a", testbed.FailingCommands()...)
	b.MustGrant(&Grant{NS: "ns", ID: "b", TTL: 500, Spec: lease.Spec{Pinged: true}})
	b.Reload()
	wantLogged(b, events)
	ended, _ := b.R.History().EndRecord("ns", "a")
	spec, _ := ended.Spec()
	if l, _ := b.R.Leases().Get("ns", "b"); !l.Spec.Pinged || !spec.Pinged {
		t.Errorf("the lease has %+v, the end record %+v", l.Spec, spec)
	}
}

func TestFailuresAndChecksNeedTheirRulesLevel(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.FailureRules - 1})
	critical := &Grant{NS: "ns", ID: "b", Draining: true, Spec: lease.Spec{Check: lease.CheckResult{Critical: true}}}
	for _, c := range append(testbed.FailingCommands()[1:], critical, &Txn{Then: []Command{critical}}) {
		if r, _ := b.ApplyOne(c); r.Code != core.RulesTooOld {
			t.Errorf("%+v: code %d", c, r.Code)
		}
	}
}
