package query_test

import (
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func TestOnlyInstancesLeaveTraces(t *testing.T) {
	b := testbed.NewBench(t)
	b.Entry(&SetRules{Level: core.LatestRules, FirstRevision: 1})
	parent := lease.Parent{ID: "parent", Epoch: b.Grant("parent")}
	var want []query.ServiceTrace
	for _, spec := range []lease.Spec{
		{},
		{Service: "web"},
		{Service: "app", Owner: "ann"},
		{Service: "room", Parent: parent},
		{Service: "room", Parent: parent, Owner: "ann", Meta: []lease.Pair{testbed.ConsulMarker}},
		{Service: "web", Parent: parent, Meta: []lease.Pair{testbed.ConsulMarker}},
	} {
		granted, _ := b.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 1000, Spec: spec})
		b.Check()
		b.Entry(&Leave{NS: "ns", ID: "a", Epoch: granted.Lease.Epoch})
		if spec.Service == "web" {
			want = append(want, query.ServiceTrace{NS: "ns", Service: "web", Epoch: granted.Lease.Epoch, Seen: b.Wall, Expired: false, Failed: false, Job: false, Pinged: false})
		}
	}
	if got := b.R.Query().AppendEndedInstances(nil); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTalliesFollowTheMetaOfAChild(t *testing.T) {
	b := testbed.NewBench(t)
	b.Entry(&SetRules{Level: core.LatestRules, FirstRevision: 1})
	machine := lease.Parent{ID: "agent:n1", Epoch: b.Grant("agent:n1")}
	granted, _ := b.ApplyOne(&Grant{NS: "ns", ID: "web@n1", Spec: lease.Spec{Service: "web", Parent: machine, Meta: []lease.Pair{testbed.ConsulMarker}}})
	for i, step := range []struct {
		patch      Patch
		alive, all int
	}{
		{Patch{}, 1, 1},
		{Patch{Merge: &lease.MetaMerge{Remove: []string{testbed.ConsulMarker.Key}}}, 0, 0},
		{Patch{Meta: &[]lease.Pair{testbed.ConsulMarker}, State: new(lease.Draining)}, 0, 1},
		{Patch{State: new(lease.Alive)}, 1, 1},
	} {
		step.patch.NS, step.patch.ID, step.patch.Epoch = "ns", "web@n1", granted.Lease.Epoch
		b.Entry(&step.patch)
		b.Check()
		if alive, all := b.R.Leases().Instances("ns", "web"); alive != step.alive || all != step.all {
			t.Errorf("step %d: %d of %d are alive, want %d of %d", i, alive, all, step.alive, step.all)
		}
	}
	b.Entry(&Leave{NS: "ns", ID: machine.ID, Epoch: machine.Epoch})
	b.Check()
}
