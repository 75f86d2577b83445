package testbed

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/record"
)

// auditOwnerLists checks that the lists of owners agree with their presence.
func auditOwnerLists(s *registry.State) error {
	for _, ns := range []string{"ns", "a", "b"} {
		for _, online := range []bool{true, false} {
			listed := s.Presence().Owners(presence.OwnerQuery{NS: ns, Online: online, Offline: !online, Limit: 1 << 20})
			for _, name := range append([]string{"ann", "bob"}, listed...) {
				_, found := slices.BinarySearch(listed, name)
				if p := s.Presence().Of(ns, name); found != (p.Online == online && p != presence.Presence{}) {
					return fmt.Errorf("%s has the presence %+v, and the list with online=%v is %v", name, p, online, listed)
				}
			}
		}
	}
	return nil
}

type ServiceName struct{ NS, Service string }

// Audit checks the invariants of a replica, and compares its lists and totals with a recount.
func Audit(r *registry.Replica) error {
	if err := registry.Audit(r.State); err != nil {
		return err
	}
	if err := auditTotals(r); err != nil {
		return err
	}
	return auditOwnerLists(r.State)
}

// HoldsOf returns the holds by scope.
func HoldsOf(s *registry.State) map[ServiceName]*lease.Hold {
	byScope := make(map[ServiceName]*lease.Hold)
	for _, h := range lease.AllHolds(s.Leases()) {
		byScope[ServiceName{h.NS, h.Service}] = h
	}
	return byScope
}

// auditTotals compares the figures for monitoring with a recount.
func auditTotals(s *registry.Replica) error {
	want, got := map[ServiceName][4]int{}, map[ServiceName][4]int{}
	s.Leases().Each(func(slot uint32, _ *lease.Live) {
		if l := s.Leases().Copy(slot); l.Spec.IsInstance() {
			name := ServiceName{l.NS, l.Spec.Service}
			alive, job := int(record.Bit(l.State == lease.Alive, 1)), int(record.Bit(l.Spec.Pinged && l.Spec.Address == "" && l.Spec.Port == 0, 1))
			want[name] = [4]int{want[name][0] + alive, want[name][1] + 1, want[name][2] + alive*job, want[name][3] + job}
		}
	})
	for _, t := range s.Query().LiveServices() {
		alive, all := s.Leases().Instances(t.NS, t.Service)
		aliveJobs, jobs := s.Leases().JobInstances(t.NS, t.Service)
		got[ServiceName{t.NS, t.Service}] = [4]int{alive, all, aliveJobs, jobs}
	}
	if !maps.Equal(got, want) || s.Leases().CountLiveServices() != len(want) {
		return fmt.Errorf("instances of %d services: %v, a recount gives %v", s.Leases().CountLiveServices(), got, want)
	}
	return nil
}
