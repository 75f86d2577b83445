package registry_test

import (
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestATxnHasAllOfItsEffectsOrNone(t *testing.T) {
	b := testbed.NewTokenBench(t)
	epoch := b.Grant("a")
	steps := []Command{&Leave{NS: "ns", ID: "a", Epoch: epoch}, &Grant{NS: "ns", ID: "b", TTL: 1000, Draining: true}}
	b.WantCode(core.Superseded, &Txn{[]Condition{{"ns", "a", 0}}, steps}, &Txn{[]Condition{{"ns", "a", epoch}, {"ns", "b", epoch}}, steps})

	txn := &Txn{[]Condition{{"ns", "a", epoch}, {"ns", "b", 0}}, steps}
	b.WantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 1}})
	b.WantCode(core.OverQuota, txn)
	b.WantCode(core.OK, &SetQuotas{}, &RenewNamed{"ns", "a", epoch, 1}) // a renewal breaks no condition
	if events := b.Entry(txn).Events; len(events) != 2 || events[0].Type != history.EventLeft || events[1].Lease.State != lease.Draining {
		t.Fatalf("events: %+v", events)
	}
	b.WantCode(core.Superseded, txn)
	b.Check()
	testbed.NewBenchAt(t, &SetRules{Level: 1}).WantCode(core.RulesTooOld, txn)
}
