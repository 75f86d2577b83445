package registry_test

import (
	"fmt"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func TestAHiddenChildFollowsItsParentInTheServedNamespace(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	b.WantCode(core.OK, &LimitNamespaces{Max: 2})
	parent := b.MustGrant(&Grant{NS: "ns", ID: "p", TTL: 10_000})
	child := func(ns string) *Grant {
		c := testbed.ChildOf(parent, "c", "")
		c.NS = ns
		return c
	}
	b.WantCode(core.NoParent, child("other"), child("consul:other"))
	b.WantEvents("registered c, registered c", &Txn{Then: []Command{child("ns"), child("consul:ns")}})
	b.MustGrant(&Grant{NS: "second", ID: "p", TTL: 10_000}) // the hidden namespace does not count
	if page := b.R.Query().List(query.Query{NS: "ns", Parent: "p", Limit: 10}); len(page.Leases) != 1 {
		t.Errorf("the namespace shows the children %+v", page.Leases)
	}
	b.WantEvents("held p, held c, held c", &Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
	if l, _ := b.R.Leases().Get("consul:ns", "c"); l.HeldReason != "why" {
		t.Errorf("the hidden child: %+v", l)
	}
	b.Restart(b.Saved(), Restoration{Revision: b.R.Revision() + 1, ClusterID: "c"})
	b.WantEvents("evicted p, evicted c, evicted c", &Evict{NS: "ns", ID: "p"})
}

func TestReplicasAgreeOnACascadeOfHiddenChildrenAcrossLoads(t *testing.T) {
	steady, loaded := testbed.NewPresenceBench(t), testbed.NewPresenceBench(t)
	saved := &testbed.Disk{Records: make(map[string][]byte)}
	apply := func(c Command) {
		t.Helper()
		for first := true; first || steady.R.Cascading(); first, c = false, new(Check) {
			steady.Entry(c)
			loaded.Entry(c)
			saved.Flush(loaded.R.State)
			saved.Renewals = loaded.R.Renewals()
			var err error
			if loaded.R, err = saved.Loaded(); err != nil {
				t.Fatal(err)
			}
			if steady.R.Digest() != loaded.R.Digest() || steady.R.Cascading() != loaded.R.Cascading() {
				t.Fatalf("the replicas differ after %T", c)
			}
			loaded.Check()
		}
	}
	apply(testbed.DeviceOf("", "p"))
	parent, _ := steady.R.Leases().Get("ns", "p")
	txn := new(Txn)
	for i := range CascadeStep + 2 {
		c := testbed.ChildOf(&parent, fmt.Sprint("c", i), "")
		c.NS = HiddenPrefix + "ns"
		txn.Then = append(txn.Then, c)
	}
	apply(txn)
	apply(&Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
	if held := loaded.R.Query().List(query.Query{NS: HiddenPrefix + "ns", States: []lease.State{lease.Held}, Limit: 2 * CascadeStep}).Leases; len(held) != len(txn.Then) {
		t.Errorf("%d of %d children are held", len(held), len(txn.Then))
	}
	apply(&Leave{NS: "ns", ID: "p", Epoch: parent.Epoch})
	if end, _ := loaded.R.History().EndRecord(HiddenPrefix+"ns", "c0"); loaded.R.Leases().Len() != 0 || !end.WithParent {
		t.Errorf("%d leases are left, and a child has the end record %+v", loaded.R.Leases().Len(), end)
	}
}

func TestAHiddenParentNeedsAnchorRules(t *testing.T) {
	for rules, want := range map[uint32]core.Code{core.AnchorRules - 1: core.NoParent, core.AnchorRules: core.OK} {
		b := testbed.NewPresenceBench(t)
		CoreOf(b.R.State).Rules = rules
		child := testbed.ChildOf(b.MustGrant(&Grant{NS: "consul:ns", ID: "p", TTL: 10_000}), "c", "")
		child.NS = "ns"
		b.WantCode(core.NoParent, child)
		child.NS = "consul:ns"
		b.WantCode(want, child)
	}
}
