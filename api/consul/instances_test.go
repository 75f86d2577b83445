package consul

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// serviceLists are the forms of catalog/services. The last two select nothing.
var serviceLists = []string{
	"catalog/services?stale", "catalog/services?filter=ServicePort!=1",
	"catalog/services?filter=ServicePort==1", "catalog/services?node-meta=rack:none",
}

// wantWake checks whether a change ends a blocking query and moves its index.
func (n *testNode) wantWake(path, name string, want bool, change func()) {
	n.t.Helper()
	before, ended := n.want("GET "+path, 200), n.block(path+"&wait=7s")
	change()
	if woke, index := ended(), n.want("GET "+path, 200); woke != want || (number(index) > number(before)) != want {
		n.t.Errorf("%s, %s: woke is %v, want %v; the index went from %s to %s", path, name, woke, want, before, index)
	}
	ended() // the wait runs out
}

func TestServiceListIndexFollowsInstances(t *testing.T) {
	for _, path := range serviceLists {
		runNode(t, func(n *testNode) {
			send := func(request string) func() { return func() { n.want(request, 200) } }
			n.grant("first", "web", 80)
			n.wantWake(path, "second instance", true, func() { n.grant("b", "web", 80) })
			n.wantWake(path, "new port", true, func() { n.grant("b", "web", 81) })
			n.wantWake(path, "drain", true, func() { n.setState("b", lease.Draining) })
			n.wantWake(path, "end", true, func() { n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "b"}) })

			n.wantWake(path, "registration", true, send(registerWeb))
			n.wantWake(path, "same registration", false, send(registerWeb))
			n.wantWake(path, "passing check", false, send(passWeb))
			n.wantWake(path, "operator's drain", true, func() { n.setState("a", lease.Draining) })
			n.wantWake(path, "end of the drain", true, func() { n.setState("a", lease.Alive) })
			n.wantWake(path, "failing check", false, send("PUT agent/check/fail/service:a"))

			n.want(`PUT catalog/register {"Node":"far","Address":"10.1.0.1","Service":{"Service":"web"},"Check":{"Name":"disk"}}`, 200)
			n.wantWake(path, "node's address", true, send(`PUT catalog/register {"Node":"far","Address":"10.1.0.2"}`))
			n.wantWake(path, "removed node check", true, send(`PUT catalog/deregister {"Node":"far","CheckID":"disk"}`))
		})
	}
}

func TestServiceListIndexFollowsMachines(t *testing.T) {
	for _, path := range serviceLists {
		runFedAgent(t, func(a *fedAgent) {
			feed := func(entries ...wire.CatalogEntry) func() { return func() { a.feed(false, entries...) } }
			a.feed(true, entriesOfAgent("m1")...)
			a.wantWake(path, "second machine", true, feed(entriesOfAgent("m2")...))
			alive, held := entriesOfAgent("m2")[1], entriesOfAgent("m2")[1]
			held.Lease.HeldReason = "mass expiry"
			a.wantWake(path, "hold", true, feed(machineEntry("m2", "mass expiry"), held))
			a.wantWake(path, "end of the hold", true, feed(machineEntry("m2", ""), alive))
			a.wantWake(path, "dead machine", true, feed(wire.CatalogEntry{ID: catalog.MachineID("m2")}))
		})
	}
}
