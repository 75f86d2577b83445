package dns

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestRoomsChangeNoAnswer(t *testing.T) {
	f := startServer(t, Config{Unready: UnreadyLast})
	// The rooms in capitals are more than maxSpellings, and sort before the service Shop.
	for _, room := range []string{"SHOP", "SHOp", "SHoP", "SHop", "ShOP", "ShOp", "ShoP", "Shop", "Pay", "v2.shop", "a.b"} {
		spec := lease.Spec{Service: room, Address: "192.0.2.66", Port: 80, Tags: []string{"v3", "x.y"}, Owner: "eve"}
		f.apply(&registry.Grant{NS: "default", ID: wire.TicketPrefix("eve") + room, Spec: spec, TTL: 10_000})
	}
	f.register("default", "doc:1.b", "192.0.2.66") // a gateway's room
	f.register("default", "sHOP", "10.0.0.1", "v2")
	f.expect("shop.service.rollcall A", "10.0.0.1")
	f.expect("v2.shop.service.rollcall A", "10.0.0.1")
	for _, name := range []string{"pay", "a.b", "b", "v3.shop", "y.shop", "doc:1.b"} {
		f.expect(name+".service.rollcall A", "NXDOMAIN")
	}

	f.register("default", "Pay", "10.0.0.2") // the room was there first
	f.expect("pay.service.rollcall A", "10.0.0.2")
	f.register("default", "a.b", "10.0.0.3")
	f.expect("b.service.rollcall A", "NODATA")
	f.apply(&registry.Evict{NS: "default", ID: "a.b@10.0.0.3"})
	f.expect("b.service.rollcall A", "NXDOMAIN")
}
