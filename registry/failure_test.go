package registry

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// failingCommands returns the life of a lease that turns critical and fails, in a new state.
func failingCommands() []Command {
	return []Command{
		&SetRules{Level: core.FailureRules},
		&Grant{NS: "ns", ID: "a", TTL: 500, Spec: lease.Spec{Pinged: true}},
		&Patch{NS: "ns", ID: "a", Epoch: 1, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: "disk full"}},
		&Leave{NS: "ns", ID: "a", Epoch: 1, Failed: true, Reason: "exit code 7"},
	}
}

// drawFailures returns commands that register an id, and may make it critical and let it fail.
// They take effect if they are the first after revision.
func drawFailures(t *rapid.T, revision uint64) []Command {
	ns, id, text := someNS.Draw(t, "ns"), someID.Draw(t, "id"), rapid.SampledFrom([]string{"", "down"}).Draw(t, "text")
	return []Command{
		&Grant{NS: ns, ID: id, TTL: 1000},
		&Patch{NS: ns, ID: id, Epoch: revision + 1, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: text}},
		&Leave{NS: ns, ID: id, Epoch: revision + 1, Failed: true, Reason: text},
	}[:rapid.IntRange(2, 3).Draw(t, "steps")]
}

// wantLogged checks that the event log has the events as Apply returned them.
func (b *bench) wantLogged(events []history.Event) {
	b.t.Helper()
	for _, want := range events {
		got, err := b.r.events.at(b.r.events.indexAfter(want.Revision - 1)).record.decode(want.Revision)
		for _, l := range []*lease.Lease{want.Lease, want.Before} {
			if l != nil {
				l.Slot = 0
			}
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			b.t.Errorf("the log has %+v, %v, want %+v", got, err, want)
		}
	}
}

func TestFailureReachesChildrenAndSurvivesRestart(t *testing.T) {
	b := newPresenceBench(t)
	parent := b.mustGrant(deviceOf("", "p"))
	b.mustGrant(childOf(parent, "c", "room"))
	events := b.wantEvents("left p, left c", &Leave{NS: "ns", ID: "p", Epoch: parent.Epoch, Failed: true, Reason: "exit code 7"})
	b.reload()
	b.wantLogged(events)
	for _, id := range []string{"p", "c"} {
		if c, _ := b.r.History().EndRecord("ns", id); c.Cause != lease.CauseLeft || !c.Died() || c.Reason != "exit code 7" {
			t.Errorf("the end record of %s is %+v", id, c)
		}
	}
	if again, ev := b.applyOne(&Leave{NS: "ns", ID: "p", Epoch: parent.Epoch}); ev != nil || again.Code != core.OK || *again.EndRecord != *events[0].EndRecord {
		t.Errorf("a repeated leave gets %+v", again)
	}
}

func TestFailuresFlapAsSoonAsExpiries(t *testing.T) {
	for _, failed := range []bool{false, true} {
		b := newPresenceBench(t)
		for range 3 {
			b.entry(&Leave{NS: "ns", ID: "a", Epoch: b.grant("a"), Failed: failed})
		}
		if got := b.r.History().Flapping("ns", "a", b.r.core.ClusterMS); got != failed {
			t.Errorf("failed = %t: flapping = %t after three leaves", failed, got)
		}
	}
}

func TestCheckLastsWhileTheLeaseDrains(t *testing.T) {
	b := newPresenceBench(t)
	epoch, critical := b.grant("a"), lease.CheckResult{Critical: true, Output: "disk full"}
	d := b.saved()
	reload := func() {
		d.flush(b.r.State)
		var err error
		if b.r, err = d.loaded(); err != nil {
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
		events := b.wantEvents(step.events, &Patch{NS: "ns", ID: "a", Epoch: epoch, State: step.state, Check: step.check})
		slot, _ := b.r.leases.FindEpoch(epoch)
		if got := b.r.leases.At(slot).Relations().Check; got != step.want {
			t.Errorf("step %d: the ties have the check %+v", i, got)
		}
		reload()
		b.wantLogged(events)
		if l, _ := b.r.Leases().Get("ns", "a"); l.Spec.Check != step.want {
			t.Errorf("step %d: the check is %+v", i, l.Spec.Check)
		}
	}
	b.wantEvents("evicted a", &Evict{NS: "ns", ID: "a"})
	reload()
	ended, _ := b.r.History().EndRecord("ns", "a")
	if spec, _ := ended.Spec(); spec.Check != critical {
		t.Errorf("the end record has the check %+v", spec.Check)
	}
}

func TestPingedIsStored(t *testing.T) {
	b := newBench(t)
	events := b.wantEvents("registered a, draining a, left a", failingCommands()...)
	b.mustGrant(&Grant{NS: "ns", ID: "b", TTL: 500, Spec: lease.Spec{Pinged: true}})
	b.reload()
	b.wantLogged(events)
	ended, _ := b.r.History().EndRecord("ns", "a")
	spec, _ := ended.Spec()
	if l, _ := b.r.Leases().Get("ns", "b"); !l.Spec.Pinged || !spec.Pinged {
		t.Errorf("the lease has %+v, the end record %+v", l.Spec, spec)
	}
}

func TestFailuresAndChecksNeedTheirRulesLevel(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: core.FailureRules - 1})
	critical := &Grant{NS: "ns", ID: "b", Draining: true, Spec: lease.Spec{Check: lease.CheckResult{Critical: true}}}
	for _, c := range append(failingCommands()[1:], critical, &Txn{Then: []Command{critical}}) {
		if r, _ := b.applyOne(c); r.Code != core.RulesTooOld {
			t.Errorf("%+v: code %d", c, r.Code)
		}
	}
}
