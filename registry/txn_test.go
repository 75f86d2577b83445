package registry

import (
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestATxnHasAllOfItsEffectsOrNone(t *testing.T) {
	b := newTokenBench(t)
	epoch := b.grant("a")
	steps := []Command{&Leave{NS: "ns", ID: "a", Epoch: epoch}, &Grant{NS: "ns", ID: "b", TTL: 1000, Draining: true}}
	b.wantCode(core.Superseded, &Txn{[]Condition{{"ns", "a", 0}}, steps}, &Txn{[]Condition{{"ns", "a", epoch}, {"ns", "b", epoch}}, steps})

	txn := &Txn{[]Condition{{"ns", "a", epoch}, {"ns", "b", 0}}, steps}
	b.wantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 1}})
	b.wantCode(core.OverQuota, txn)
	b.wantCode(core.OK, &SetQuotas{}, &RenewNamed{"ns", "a", epoch, 1}) // a renewal breaks no condition
	if events := b.entry(txn).Events; len(events) != 2 || events[0].Type != history.EventLeft || events[1].Lease.State != lease.Draining {
		t.Fatalf("events: %+v", events)
	}
	b.wantCode(core.Superseded, txn)
	b.check()
	newBenchAt(t, &SetRules{Level: 1}).wantCode(core.RulesTooOld, txn)
}

func TestATxnDecodesOnlyWithGrantsPatchesAndLeaves(t *testing.T) {
	txn := &Txn{[]Condition{{"ns", "a", 7}}, []Command{&Grant{ID: "b", Draining: true}, &Patch{ID: "c", State: new(lease.Alive)}, &Leave{}}}
	r := newReader(txn.encode(nil))
	if got := r.command(); r.err() != nil || !reflect.DeepEqual(got, txn) {
		t.Errorf("decoded %+v: %v", got, r.err())
	}
	r = newReader((&Txn{Then: []Command{txn}}).encode(nil))
	if got := r.command(); got != nil {
		t.Errorf("decoded a nested transaction: %+v", got)
	}
}
