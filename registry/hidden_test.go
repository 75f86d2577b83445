package registry

import "testing"

func TestAHiddenChildFollowsItsParentInTheServedNamespace(t *testing.T) {
	b := newPresenceBench(t)
	b.wantCode(OK, &LimitNamespaces{Max: 2})
	parent := b.mustGrant(&Grant{NS: "ns", ID: "p", TTL: 10_000})
	child := func(ns string) *Grant {
		c := childOf(parent, "c", "")
		c.NS = ns
		return c
	}
	b.wantCode(NoParent, child("other"), child("consul:other"))
	b.wantEvents("registered c, registered c", &Txn{Then: []Command{child("ns"), child("consul:ns")}})
	b.mustGrant(&Grant{NS: "second", ID: "p", TTL: 10_000}) // the hidden namespace does not count
	if page := b.r.List(Query{NS: "ns", Parent: "p", Limit: 10}); len(page.Leases) != 1 {
		t.Errorf("the namespace shows the children %+v", page.Leases)
	}
	b.wantEvents("held p, held c, held c", &Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Burials: []Burial{{Epoch: parent.Epoch}}})
	if l, _ := b.r.Lease("consul:ns", "c"); l.HeldReason != "why" {
		t.Errorf("the hidden child: %+v", l)
	}
	b.restart(b.saved(), Restoration{Revision: b.r.Revision() + 1, ClusterID: "c"})
	b.wantEvents("evicted p, evicted c, evicted c", &Evict{NS: "ns", ID: "p"})
}
