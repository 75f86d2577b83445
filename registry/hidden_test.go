package registry

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func TestAHiddenChildFollowsItsParentInTheServedNamespace(t *testing.T) {
	b := newPresenceBench(t)
	b.wantCode(core.OK, &LimitNamespaces{Max: 2})
	parent := b.mustGrant(&Grant{NS: "ns", ID: "p", TTL: 10_000})
	child := func(ns string) *Grant {
		c := childOf(parent, "c", "")
		c.NS = ns
		return c
	}
	b.wantCode(core.NoParent, child("other"), child("consul:other"))
	b.wantEvents("registered c, registered c", &Txn{Then: []Command{child("ns"), child("consul:ns")}})
	b.mustGrant(&Grant{NS: "second", ID: "p", TTL: 10_000}) // the hidden namespace does not count
	if page := b.r.Query().List(query.Query{NS: "ns", Parent: "p", Limit: 10}); len(page.Leases) != 1 {
		t.Errorf("the namespace shows the children %+v", page.Leases)
	}
	b.wantEvents("held p, held c, held c", &Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
	if l, _ := b.r.Leases().Get("consul:ns", "c"); l.HeldReason != "why" {
		t.Errorf("the hidden child: %+v", l)
	}
	b.restart(b.saved(), Restoration{Revision: b.r.Revision() + 1, ClusterID: "c"})
	b.wantEvents("evicted p, evicted c, evicted c", &Evict{NS: "ns", ID: "p"})
}

func TestReplicasAgreeOnACascadeOfHiddenChildrenAcrossLoads(t *testing.T) {
	steady, loaded := newPresenceBench(t), newPresenceBench(t)
	saved := &disk{records: make(map[string][]byte)}
	apply := func(c Command) {
		t.Helper()
		for first := true; first || steady.r.Cascading(); first, c = false, new(Check) {
			steady.entry(c)
			loaded.entry(c)
			saved.flush(loaded.r.State)
			saved.renewals = loaded.r.Renewals()
			var err error
			if loaded.r, err = saved.loaded(); err != nil {
				t.Fatal(err)
			}
			if steady.r.Digest() != loaded.r.Digest() || steady.r.Cascading() != loaded.r.Cascading() {
				t.Fatalf("the replicas differ after %T", c)
			}
			loaded.check()
		}
	}
	apply(deviceOf("", "p"))
	parent, _ := steady.r.Leases().Get("ns", "p")
	txn := new(Txn)
	for i := range cascadeStep + 2 {
		c := childOf(&parent, fmt.Sprint("c", i), "")
		c.NS = hiddenPrefix + "ns"
		txn.Then = append(txn.Then, c)
	}
	apply(txn)
	apply(&Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
	if held := loaded.r.Query().List(query.Query{NS: hiddenPrefix + "ns", States: []lease.State{lease.Held}, Limit: 2 * cascadeStep}).Leases; len(held) != len(txn.Then) {
		t.Errorf("%d of %d children are held", len(held), len(txn.Then))
	}
	apply(&Leave{NS: "ns", ID: "p", Epoch: parent.Epoch})
	if end, _ := loaded.r.History().EndRecord(hiddenPrefix+"ns", "c0"); loaded.r.Leases().Len() != 0 || !end.WithParent {
		t.Errorf("%d leases are left, and a child has the end record %+v", loaded.r.Leases().Len(), end)
	}
}

func TestAHiddenParentNeedsAnchorRules(t *testing.T) {
	for rules, want := range map[uint32]core.Code{core.AnchorRules - 1: core.NoParent, core.AnchorRules: core.OK} {
		b := newPresenceBench(t)
		b.r.core.Rules = rules
		child := childOf(b.mustGrant(&Grant{NS: "consul:ns", ID: "p", TTL: 10_000}), "c", "")
		child.NS = "ns"
		b.wantCode(core.NoParent, child)
		child.NS = "consul:ns"
		b.wantCode(want, child)
	}
}
