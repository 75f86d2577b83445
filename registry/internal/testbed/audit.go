package testbed

import (
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

// auditOwnerLists checks that the lists of owners agree with their presence.
func auditOwnerLists(s *registry.State) error {
	for _, ns := range []string{"ns", "a", "b"} {
		for _, online := range []bool{true, false} {
			var listed []string
			for _, o := range s.Presence().Owners(presence.OwnerQuery{NS: ns, Online: online, Offline: !online, Limit: 1 << 20}) {
				listed = append(listed, o.Name)
			}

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

// Audit checks the invariants of a replica, and compares its lists with a recount.
func Audit(r *registry.Replica) error {
	if err := registry.Audit(r.State); err != nil {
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
