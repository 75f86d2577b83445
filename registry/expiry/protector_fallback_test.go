package expiry_test

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func TestFallbackMarksHeldLeasesAndTheirChildren(t *testing.T) {
	for _, service := range []string{"web", strings.Repeat("s", lease.MaxHoldReason-30)} {
		for _, fallback := range []bool{false, true} {
			rule := third
			rule.Service, rule.MinPopulation, rule.Fallback = service, 2, fallback
			f := newFleet(t, 0, rule)
			f.apply(&SetRules{Level: core.LatestRules})
			f.silent = []bool{true, true}
			f.grantLease(0, service)
			f.grantLease(1, service)
			f.apply(&Grant{NS: "ns", ID: "child", Spec: lease.Spec{Service: "db", Parent: lease.Parent{ID: "w0000", Epoch: f.epochs[0]}}})
			f.runFor(2000 * ms)
			leases := f.R.Query().List(query.Query{NS: "ns", Limit: 10}).Leases
			if len(leases) != 3 {
				t.Fatalf("%d leases are left, want 3", len(leases))
			}
			for _, l := range leases {
				if l.State != lease.Held || wire.IsFallback(l.HeldReason) != fallback {
					t.Errorf("fallback=%t: %s is %v: %q", fallback, l.ID, l.State, l.HeldReason)
				}
			}
		}
	}
}
