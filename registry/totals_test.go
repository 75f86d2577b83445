package registry

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/record"
)

// auditTotals compares the figures for monitoring with a recount.
func auditTotals(s *State) error {
	want, got := map[serviceName][4]int{}, map[serviceName][4]int{}
	s.leases.Each(func(slot uint32, _ *lease.Live) {
		if l := s.Leases().Copy(slot); l.Spec.IsInstance() {
			name := serviceName{l.NS, l.Spec.Service}
			alive, job := int(record.Bit(l.State == lease.Alive, 1)), int(record.Bit(l.Spec.Pinged && l.Spec.Address == "" && l.Spec.Port == 0, 1))
			want[name] = [4]int{want[name][0] + alive, want[name][1] + 1, want[name][2] + alive*job, want[name][3] + job}
		}
	})
	for _, t := range s.Query().LiveServices() {
		alive, all := s.Leases().Instances(t.NS, t.Service)
		aliveJobs, jobs := s.Leases().JobInstances(t.NS, t.Service)
		got[serviceName{t.NS, t.Service}] = [4]int{alive, all, aliveJobs, jobs}
	}
	if !maps.Equal(got, want) || s.Leases().CountLiveServices() != len(want) {
		return fmt.Errorf("instances of %d services: %v, a recount gives %v", s.Leases().CountLiveServices(), got, want)
	}
	return nil
}

func TestOnlyInstancesLeaveTraces(t *testing.T) {
	b := newBench(t)
	b.entry(&SetRules{Level: core.LatestRules, FirstRevision: 1})
	parent := lease.Parent{ID: "parent", Epoch: b.grant("parent")}
	var want []query.ServiceTrace
	for _, spec := range []lease.Spec{
		{},
		{Service: "web"},
		{Service: "app", Owner: "ann"},
		{Service: "room", Parent: parent},
		{Service: "room", Parent: parent, Owner: "ann", Meta: []lease.Pair{consulMarker}},
		{Service: "web", Parent: parent, Meta: []lease.Pair{consulMarker}},
	} {
		granted, _ := b.applyOne(&Grant{NS: "ns", ID: "a", TTL: 1000, Spec: spec})
		b.check()
		b.entry(&Leave{NS: "ns", ID: "a", Epoch: granted.Lease.Epoch})
		if spec.Service == "web" {
			want = append(want, query.ServiceTrace{NS: "ns", Service: "web", Epoch: granted.Lease.Epoch, Seen: b.wall, Expired: false, Failed: false, Job: false, Pinged: false})
		}
	}
	if got := b.r.Query().AppendEndedInstances(nil); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTalliesFollowTheMetaOfAChild(t *testing.T) {
	b := newBench(t)
	b.entry(&SetRules{Level: core.LatestRules, FirstRevision: 1})
	machine := lease.Parent{ID: "agent:n1", Epoch: b.grant("agent:n1")}
	granted, _ := b.applyOne(&Grant{NS: "ns", ID: "web@n1", Spec: lease.Spec{Service: "web", Parent: machine, Meta: []lease.Pair{consulMarker}}})
	for i, step := range []struct {
		patch      Patch
		alive, all int
	}{
		{Patch{}, 1, 1},
		{Patch{Merge: &lease.MetaMerge{Remove: []string{consulMarker.Key}}}, 0, 0},
		{Patch{Meta: &[]lease.Pair{consulMarker}, State: new(lease.Draining)}, 0, 1},
		{Patch{State: new(lease.Alive)}, 1, 1},
	} {
		step.patch.NS, step.patch.ID, step.patch.Epoch = "ns", "web@n1", granted.Lease.Epoch
		b.entry(&step.patch)
		b.check()
		if alive, all := b.r.Leases().Instances("ns", "web"); alive != step.alive || all != step.all {
			t.Errorf("step %d: %d of %d are alive, want %d of %d", i, alive, all, step.alive, step.all)
		}
	}
	b.entry(&Leave{NS: "ns", ID: machine.ID, Epoch: machine.Epoch})
	b.check()
}
